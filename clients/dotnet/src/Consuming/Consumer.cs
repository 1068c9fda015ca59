using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>Takes one batch after another for a fetch or for the program's own loop, and reports the results of each with the next take.</summary>
internal sealed class Consumer(Connection connection, string cursor, SubscribeOptions options)
{
    /// <summary>How long it waits for consumers with another filter to end. The peer forgets them after 5 s.</summary>
    private static readonly TimeSpan ConflictPatience = TimeSpan.FromSeconds(10);

    private readonly Taker taker = new(connection, cursor, options);

    /// <summary>That of the last batch, unless it was empty.</summary>
    private LeaseKeeper? keeper;

    public Connection Connection => connection;

    public SubscribeOptions Options => options;

    public Notices Notices { get; } = new(connection.Endpoint, options);

    /// <summary>Waits for the next batch, through any outage.</summary>
    public async Task<Lease> TakeAsync(int size, CancellationToken cancellation)
    {
        while (true)
        {
            var next = await PollAsync(size, TimeSpan.MaxValue, TimeSpan.MaxValue, cancellation).ConfigureAwait(false);
            connection.IsEstablished = true;
            if (next is not null)
            {
                return next;
            }
        }
    }

    /// <summary>Asks once for a batch. It may return null before the timeout has passed.</summary>
    public async Task<Lease?> PollAsync(int size, TimeSpan timeout, TimeSpan patience, CancellationToken cancellation)
    {
        await StopExtendingAsync(cancellation).ConfigureAwait(false);
        if (await connection.FindLinkedPeerAsync(cancellation).ConfigureAwait(false))
        {
            await LeaveAsync().ConfigureAwait(false);
            connection.MoveToLinkedPeer();
        }
        for (long? conflictSince = null; ;)
        {
            try
            {
                var taken = await ExchangeAsync(size, timeout, patience, cancellation).ConfigureAwait(false);
                keeper = taken.Events.Length == 0 ? null : new LeaseKeeper(connection, new Lease(connection, cursor, taken, options));
                return keeper?.Lease;
            }
            catch (RefusedException refused) when (
                refused.IsFilterConflict && Stopwatch.GetElapsedTime(conflictSince ??= Stopwatch.GetTimestamp()) < ConflictPatience)
            {
                await taker.AwaitFilterAsync(refused, cancellation).ConfigureAwait(false);
            }
            catch (RefusedException refused) when (refused.Status == 400)
            {
                throw Taker.ExplainOldPeer(refused);
            }
        }
    }

    /// <summary>Returns what is not processed, which then goes to another consumer at once instead of after the lease.</summary>
    public async Task LeaveAsync()
    {
        if (keeper is not { } held)
        {
            return;
        }
        var wasReported = held.Lease.IsReported;
        using var deadline = new CancellationTokenSource(Taker.LeaveTimeout);
        try
        {
            await StopExtendingAsync(deadline.Token).ConfigureAwait(false);
            await ExchangeAsync(0, TimeSpan.MaxValue, Taker.LeavePatience, deadline.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is PeerException or OperationCanceledException)
        {
            await held.AbortAsync().ConfigureAwait(false);
            keeper = null;
            held.Lease.IsReported = wasReported;
            held.Lease.ReportLoss();
        }
    }

    private async Task StopExtendingAsync(CancellationToken cancellation)
    {
        await (keeper?.StopAsync() ?? Task.CompletedTask).WaitAsync(cancellation).ConfigureAwait(false);
        cancellation.ThrowIfCancellationRequested();
    }

    private async Task<Taken> ExchangeAsync(int size, TimeSpan timeout, TimeSpan patience, CancellationToken cancellation)
    {
        var began = Stopwatch.GetTimestamp();
        TimeSpan Left() => timeout - Stopwatch.GetElapsedTime(began);
        bool CanRepeat() => !connection.Route.IsStandby || Left() > TimeSpan.Zero;
        using var grace = new CancellationTokenSource();
        using var registration = cancellation.Register(() => grace.CancelAfter(Taker.CancelGrace));
        Task<Taken> AttemptAsync() => taker.SendAsync(new Take(size, Left(), keeper?.Lease), grace.Token);
        var taken = await connection.RetryAsync(patience, AttemptAsync, cancellation, CanRepeat).ConfigureAwait(false);
        if (!taken.Acknowledged)
        {
            keeper?.Lease.ReportLoss();
        }
        keeper = null;
        return taken;
    }
}
