using System.Text;

namespace Sorcha.PeerNetwork;

/// <summary>Waits for the holders of stored transactions by their ids, so that no body is sent again.</summary>
internal sealed class HolderQuery(Connection connection, string parameters, TimeSpan wait)
{
    /// <summary>Returns null if the transactions must be submitted, because one has no receipt yet or this peer cannot tell.</summary>
    public async Task<Submitted[]?> AskAsync(List<SubmissionState> items, CancellationToken cancellation)
    {
        List<Receipt> receipts = [.. items.Select(item => item.Receipt).OfType<Receipt>()];
        try
        {
            var counts = receipts.Count < items.Count ? null : await CountAsync(receipts, cancellation).ConfigureAwait(false);
            return counts?.Length == items.Count ? [.. receipts.Zip(counts, Combine)] : null;
        }
        catch (RefusedException)
        {
            return null;
        }
    }

    private static Submitted Combine(Receipt receipt, HolderCount count) =>
        new(receipt.Id, receipt.Private, receipt.Duplicate, count.Holders, count.Pending, Warning: null, OtherRegister: null, OtherBody: false);

    private async Task<HolderCount[]> CountAsync(List<Receipt> receipts, CancellationToken cancellation)
    {
        var ids = string.Join(',', receipts.Select(receipt => $"\"{receipt.Id}\""));
        var body = new Source(new MemoryStream(Encoding.UTF8.GetBytes($"{{\"ids\":[{ids}]}}")), "application/json");
        var request = new Request(HttpMethod.Post, $"/v1/holders?{parameters}", wait, body);
        return (await connection.CallAsync(request, Answers.Default.HolderCounts, cancellation).ConfigureAwait(false)).Results;
    }
}
