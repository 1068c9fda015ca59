using System.Runtime.CompilerServices;

namespace Sorcha.PeerNetwork;

/// <summary>Feeds the program's own loop. What the loop has got counts as processed when it asks for more.</summary>
internal sealed class SubscriptionLoop(Connection connection, string cursor, SubscribeOptions options)
{
    private readonly Consumer consumer = new(new CursorClient(connection, cursor, options));

    /// <summary>Takes batches of at most <paramref name="size"/>, and yields runs of at most <paramref name="runMax"/> transactions.</summary>
    public async IAsyncEnumerable<Batch> RunAsync(int size, int runMax, [EnumeratorCancellation] CancellationToken cancellation)
    {
        try
        {
            while (await consumer.TakeAsync(size, timeout: null, cancellation).ConfigureAwait(false) is { } lease)
            {
                await foreach (var run in ProcessAsync(lease, runMax, cancellation).ConfigureAwait(false))
                {
                    yield return run;
                }
            }
        }
        finally
        {
            await consumer.LeaveAsync().ConfigureAwait(false);
        }
    }

    private async IAsyncEnumerable<Batch> ProcessAsync(Lease lease, int runMax, [EnumeratorCancellation] CancellationToken cancellation)
    {
        for (var next = 0; next < lease.Events.Length && lease.TryBegin(next) && !cancellation.IsCancellationRequested;)
        {
            if (!lease.Events[next].IsTransaction)
            {
                await Notices.NotifyAsync(lease, next++, cancellation).ConfigureAwait(false);
                continue;
            }
            var delivery = new LoopDelivery(lease);
            var run = delivery.CreateRun(next, runMax);
            next += run.Length;
            try
            {
                yield return new Batch(run, delivery);
            }
            finally
            {
                var isAttempt = !cancellation.IsCancellationRequested || delivery.Failure is not null;
                delivery.Finish();
                lease.Results.FailOpen(isAttempt ? next : 0, delivery.Culprit, delivery.Failure ?? "the consumer has left its loop");
                if (run is [{ IsErased: true } erased])
                {
                    lease.Results.Ack(erased.Index);
                }
            }
            if (run is [{ IsErased: true }])
            {
                yield break;
            }
            if (delivery.Failure is { } reason)
            {
                lease.WarnOfFailure(run, reason);
                await Task.Delay(options.ParkAfter == 0 ? options.Backoff : TimeSpan.Zero, cancellation).ConfigureAwait(false);
                yield break;
            }
            Array.ForEach(run, transaction => lease.Results.Ack(transaction.Index));
        }
    }
}
