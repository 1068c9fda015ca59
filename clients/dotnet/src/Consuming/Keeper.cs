namespace Sorcha.PeerNetwork;

/// <summary>Sends the requests that are due. It stops retrying when <c>pauses</c> is cancelled, and ends its request when <c>requests</c> is.</summary>
internal delegate Task SendDue(CancellationToken pauses, CancellationToken requests);

/// <summary>Sends the requests of a consumer in the background while the program works on its batches.</summary>
internal sealed class Keeper(Func<TimeSpan> measureIdleTime, SendDue send)
{
    private (CancellationTokenSource Pauses, CancellationTokenSource Requests, Task Loop)? running;
    private TaskCompletionSource? wakeUp;

    /// <summary>The program's cancellation does not end the keeper, because the program may finish its work.</summary>
    public void Start()
    {
        var pauses = new CancellationTokenSource();
        var requests = new CancellationTokenSource();
        running = (pauses, requests, RunAsync(pauses.Token, requests.Token));
    }

    /// <summary>Waits for the answer to a running request, unless <paramref name="cancellation"/> comes first.</summary>
    public async Task StopAsync(CancellationToken cancellation)
    {
        if (running is var (pauses, requests, loop))
        {
            running = null;
            pauses.Cancel();
            using var registration = cancellation.Register(requests.Cancel);
            await loop.ConfigureAwait(false);
        }
    }

    /// <summary>Makes the keeper measure the idle time again. Any thread may call it.</summary>
    public void Wake() => Interlocked.Exchange(ref wakeUp, null)?.SetResult();

    private async Task RunAsync(CancellationToken pauses, CancellationToken requests)
    {
        while (!pauses.IsCancellationRequested)
        {
            var next = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            Interlocked.Exchange(ref wakeUp, next);
            if (measureIdleTime() is { Ticks: > 0 } idle)
            {
                // The wait counts whole milliseconds, and must not end early.
                var timeout = idle == TimeSpan.MaxValue ? Timeout.InfiniteTimeSpan : idle + TimeSpan.FromMilliseconds(1);
                await next.Task.WaitAsync(timeout, pauses).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            else
            {
                await send(pauses, requests).ConfigureAwait(false);
            }
        }
    }
}
