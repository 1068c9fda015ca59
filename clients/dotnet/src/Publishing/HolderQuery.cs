using System.Text;

namespace Sorcha.PeerNetwork;

/// <summary>Waits for the holders of stored transactions by their ids, so that no body is sent again.</summary>
internal sealed class HolderQuery(Connection connection, SubmitManyOptions options, string parameters, TimeSpan wait)
{
    private const string HoldersRoute = "/v1/holders";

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
        if (receipts.Count > 1)
        {
            await CheckRouteAsync(cancellation).ConfigureAwait(false);
        }
        var ids = string.Join(',', receipts.Select(receipt => $"\"{receipt.Id}\""));
        var body = new Source(new MemoryStream(Encoding.UTF8.GetBytes($"{{\"ids\":[{ids}]}}")), "application/json");
        try
        {
            var request = new Request(HttpMethod.Post, $"{HoldersRoute}?{parameters}", wait, body);
            return (await connection.CallAsync(request, Answers.Default.HolderCounts, cancellation).ConfigureAwait(false)).Results;
        }
        catch (RefusedException refused) when (refused is { Status: 404, Field: null } && receipts.Count == 1 && options.AckOutside is null)
        {
            // A peer before 0.4.0 counts the holders of one transaction, if the application may read it.
            var wanted = options.Ack ?? 1;
            var path = $"/v1/transactions/{receipts[0].Id}/holders?wanted={wanted}&wait={(long)wait.TotalMilliseconds}ms";
            var count = await connection.CallAsync(new(HttpMethod.Get, path, wait), Answers.Default.HolderCount, cancellation).ConfigureAwait(false);
            return [count with { Pending = count.Holders < wanted }];
        }
    }

    /// <summary>Throws the refusal of an older peer, which would close the connection during a long list of ids.</summary>
    private async Task CheckRouteAsync(CancellationToken cancellation)
    {
        try
        {
            using var answer = await connection.SendAsync(new Request(HttpMethod.Get, HoldersRoute), cancellation).ConfigureAwait(false);
        }
        catch (RefusedException refused) when (refused.Status == 405)
        {
            // A peer that has the route refuses only the method.
        }
    }
}
