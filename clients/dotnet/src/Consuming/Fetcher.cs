using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>Takes a single batch. The batch keeps the connection until it is closed.</summary>
internal sealed class Fetcher(Pool pool, string cursor, FetchOptions options, CancellationToken clientClosed)
{
    public async Task<FetchedBatch> FetchAsync(CancellationToken cancellation)
    {
        var timeout = options.Timeout == Timeout.InfiniteTimeSpan ? TimeSpan.MaxValue : options.Timeout;
        ArgumentOutOfRangeException.ThrowIfLessThan(timeout, TimeSpan.Zero);
        var subscription = options.ToSubscribeOptions();
        var consumer = new Consumer(new CursorClient(pool.Acquire(), cursor, subscription));
        try
        {
            if (await PollAsync(consumer, timeout, cancellation).ConfigureAwait(false) is var (lease, start))
            {
                return new FetchedBatch(new FetchDelivery(lease, start, () => CloseAsync(consumer, isUsable: true), clientClosed));
            }
        }
        catch (UnavailableException) when (consumer.Connection.Route.IsStandby)
        {
            // Other consumers get the transactions.
        }
        catch
        {
            await CloseAsync(consumer, isUsable: false).ConfigureAwait(false);
            throw;
        }
        await CloseAsync(consumer, isUsable: true).ConfigureAwait(false);
        return new FetchedBatch(null);
    }

    /// <summary>Returns a lease and the index of its first transaction, after it has handled the gaps and erasures before that.</summary>
    private async Task<(Lease Lease, int Start)?> PollAsync(Consumer consumer, TimeSpan timeout, CancellationToken cancellation)
    {
        var began = Stopwatch.GetTimestamp();
        while (await consumer.TakeAsync(options.Size, timeout - Stopwatch.GetElapsedTime(began), cancellation).ConfigureAwait(false) is { } lease)
        {
            for (var index = 0; index < lease.Events.Length; index++)
            {
                cancellation.ThrowIfCancellationRequested();
                if (lease.Events[index].IsTransaction)
                {
                    return (lease, index);
                }
                await Notices.NotifyAsync(lease, index, cancellation).ConfigureAwait(false);
            }
        }
        return null;
    }

    private async Task CloseAsync(Consumer consumer, bool isUsable)
    {
        await consumer.LeaveAsync().ConfigureAwait(false);
        pool.Release(consumer.Connection, isUsable && !clientClosed.IsCancellationRequested);
    }
}
