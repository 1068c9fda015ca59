using System.Text;

namespace Sorcha.PeerNetwork;

/// <summary>Extends the lease of a batch during its download, which on a slow line can take longer than the lease.</summary>
/// <remarks><c>held</c> names the other batches of the consumer, which are extended too.</remarks>
internal sealed class ArrivingBatch(Connection connection, string cursor, TimeSpan lease, string[] held) : IDisposable
{
    /// <summary>The peer names the batch within these bytes.</summary>
    private const int HeadBytes = 64;

    /// <summary>Extensions in the time of one lease. Each may wait in the buffers that the download fills. Guess.</summary>
    private const int ExtensionsPerLease = 10;

    private readonly CancellationTokenSource ended = new();
    private string head = "";

    public void NotePart(ReadOnlyMemory<byte> part)
    {
        if (head.Length < HeadBytes)
        {
            head += Encoding.Latin1.GetString(part.Span[..Math.Min(part.Length, HeadBytes)]);
            if (head.Length >= HeadBytes && head.Split('"') is ["{", "batch", ":", { Length: > 0 } batch, _, ..])
            {
                _ = ExtendAsync(batch, ended.Token);
            }
        }
    }

    public void Dispose() => ended.Cancel();

    /// <summary>Uses a second connection, because the download occupies that of the consumer.</summary>
    private async Task ExtendAsync(string arriving, CancellationToken cancellation)
    {
        using var second = new Connection(connection.Endpoint, connection.Route.Address);
        while (!cancellation.IsCancellationRequested)
        {
            await Task.Delay(lease / ExtensionsPerLease, cancellation).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            foreach (var batch in held.Prepend(arriving).TakeWhile(_ => !cancellation.IsCancellationRequested))
            {
                var query = $"batch={Uri.EscapeDataString(batch)}&lease={(long)lease.TotalMilliseconds}ms";
                var request = new Request(HttpMethod.Post, $"{CursorCalls.FormatPath(cursor)}/extend?{query}");
                // The consumer learns of a lost lease with its own next request.
                Task extending = second.RetryAsync(lease, () => second.CallAsync(request, Answers.Default.Extension, cancellation), cancellation);
                await extending.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }
}
