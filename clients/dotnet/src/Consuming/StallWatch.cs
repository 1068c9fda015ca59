using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>
/// Warns when the program has stood still for so long that a lease has expired. It has a timer of its own, because a late extension alone
/// could also be the fault of the peer.
/// </summary>
internal sealed class StallWatch
{
    private readonly TaskCompletionSource stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public StallWatch(Endpoint endpoint, string cursor, TimeSpan lease, TimeSpan period) => _ = RunAsync(endpoint, cursor, lease, period);

    public void Stop() => stopped.TrySetResult();

    private async Task RunAsync(Endpoint endpoint, string cursor, TimeSpan lease, TimeSpan period)
    {
        // The wait counts whole milliseconds, and must not be empty.
        var timeout = period + TimeSpan.FromMilliseconds(1);
        while (!stopped.Task.IsCompleted)
        {
            var began = Stopwatch.GetTimestamp();
            await stopped.Task.WaitAsync(timeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (Stopwatch.GetElapsedTime(began) is var stalled && stalled > lease)
            {
                endpoint.WarnRarely(
                    $"a lease of cursor {cursor} has expired, because the thread pool was starved or the process was paused",
                    $" for about {(long)stalled.TotalMilliseconds} ms. Another consumer may have begun the same transactions:"
                        + $" await instead of blocking, or raise Lease ({(long)lease.TotalMilliseconds} ms)");
            }
        }
    }
}
