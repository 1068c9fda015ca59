using System.Diagnostics;
using System.Web;

namespace Sorcha.PeerNetwork;

/// <summary>Takes one batch of a cursor after another over one connection, and reports the results of each with the next take.</summary>
internal sealed class Consumer(Connection connection, string cursor, SubscribeOptions options)
{
    private const string NoErasures = "this peer is older than 0.2.0 and reports no erasures: upgrade it";
    private const string NoPatterns = "this peer is older than 0.4.0 and has no register patterns: upgrade the peer";

    /// <summary>How long a peer without failover waits for the first transaction of a batch.</summary>
    private static readonly TimeSpan TakeWait = TimeSpan.FromSeconds(20);

    /// <summary>How long a consumer that ends tries to return its batch.</summary>
    private static readonly TimeSpan LeavePatience = TimeSpan.FromSeconds(1);

    /// <summary>How long it waits for a silent peer then. Guess.</summary>
    private static readonly TimeSpan LeaveTimeout = TimeSpan.FromSeconds(5);

    /// <summary>How long a cancelled take waits for its answer, because a batch that is on its way would stay leased. Guess.</summary>
    private static readonly TimeSpan CancelGrace = TimeSpan.FromMilliseconds(500);

    private readonly string takePath = $"{CursorCalls.FormatPath(cursor)}/take?from={HttpUtility.UrlEncode(options.Start)}"
        + $"&lease={(long)options.Lease.TotalMilliseconds}"
        + string.Concat(options.Registers.Select(register => $"&register={HttpUtility.UrlEncode(register)}"))
        + string.Concat(options.RegisterPatterns.Select(pattern => $"&registerPattern={HttpUtility.UrlEncode(pattern)}"))
        + (options.OnErasure is null ? "" : "&erasures=true")
        + (options.ParkAfter == 0 ? "" : $"&parkAfter={options.ParkAfter}&backoff={(long)options.Backoff.TotalMilliseconds}");

    /// <summary>That of the last batch, unless it was empty.</summary>
    private Lease? lease;

    public Connection Connection => connection;

    public SubscribeOptions Options => options;

    /// <summary>Asks for a batch only while no other batch of the cursor is leased.</summary>
    public bool IsOrdered { get; init; }

    /// <summary>How long it waits for consumers with another filter to end. The peer forgets them after 5 s.</summary>
    public TimeSpan ConflictPatience { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>Gets the id of each processed transaction that comes again, because its peer accepts results only in order.</summary>
    public Action<string>? OnUnreported { get; init; }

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
                return lease = taken.Events.Length == 0 ? null : new Lease(connection, cursor, taken, options);
            }
            catch (RefusedException refused) when (refused.IsUnknownParameter("registerPattern"))
            {
                throw new RefusedException(refused.Status, NoPatterns);
            }
            catch (RefusedException refused) when (
                refused.IsFilterConflict && Stopwatch.GetElapsedTime(conflictSince ??= Stopwatch.GetTimestamp()) < ConflictPatience)
            {
                connection.Endpoint.WarnRarely($"this consumer waits for its cursor: {refused.Message}");
                await Task.Delay(Route.StandbyPause, cancellation).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Reports the results of the batch without taking another.</summary>
    public async Task ReportAsync(TimeSpan patience, CancellationToken cancellation)
    {
        await StopExtendingAsync(cancellation).ConfigureAwait(false);
        try
        {
            await ExchangeAsync(0, TimeSpan.MaxValue, patience, cancellation).ConfigureAwait(false);
        }
        catch (PeerException)
        {
            lease?.ReportLoss();
            lease = null;
        }
    }

    /// <summary>Returns what is not processed, which then goes to another consumer at once instead of after the lease.</summary>
    public async Task LeaveAsync()
    {
        if (lease is not { } held)
        {
            return;
        }
        var wasReported = held.IsReported;
        using var deadline = new CancellationTokenSource(LeaveTimeout);
        try
        {
            await ReportAsync(LeavePatience, deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            await held.AbortAsync().ConfigureAwait(false);
            (held.IsReported, lease) = (wasReported, null);
            held.ReportLoss();
        }
    }

    /// <summary>Gives a gap or an erasure to its callback, and then marks it as processed.</summary>
    public async Task NotifyAsync(Lease held, int index, CancellationToken cancellation)
    {
        var fields = held.Events[index];
        await (fields.Event == "erasure" ? ReportErasureAsync(fields, cancellation) : ReportGapAsync(fields, cancellation)).ConfigureAwait(false);
        held.Results.Ack(index);
    }

    private async Task StopExtendingAsync(CancellationToken cancellation)
    {
        await (lease?.StopAsync() ?? Task.CompletedTask).WaitAsync(cancellation).ConfigureAwait(false);
        cancellation.ThrowIfCancellationRequested();
    }

    private async Task<Taken> ExchangeAsync(int size, TimeSpan timeout, TimeSpan patience, CancellationToken cancellation)
    {
        var began = Stopwatch.GetTimestamp();
        TimeSpan Left() => timeout - Stopwatch.GetElapsedTime(began);
        bool CanRepeat() => !connection.Route.IsStandby || Left() > TimeSpan.Zero;
        var taken = await connection.RetryAsync(patience, () => AttemptAsync(size, Left(), cancellation), cancellation, CanRepeat)
            .ConfigureAwait(false);
        if (!taken.Acknowledged)
        {
            lease?.ReportLoss();
        }
        if (!string.IsNullOrEmpty(taken.Warning))
        {
            connection.Endpoint.WarnRarely(taken.Warning);
        }
        lease = null;
        return taken;
    }

    private async Task<Taken> AttemptAsync(int size, TimeSpan timeout, CancellationToken cancellation)
    {
        var longest = size == 0 ? TimeSpan.Zero : connection.Endpoint.IsSecure ? Route.FailoverWait : TakeWait;
        var waitMs = (long)Math.Ceiling(Math.Clamp(timeout.TotalMilliseconds, 0, longest.TotalMilliseconds));
        var isOld = connection.Link.IsOld;
        var path = takePath + (IsOrdered && size > 0 && !isOld ? "&ordered=true" : "") + $"&wait={waitMs}&max={size}{lease?.FormatDone(isOld)}"
            + (connection.Route.TakesOver && size > 0 ? "&takeOver=true" : "");
        if (isOld)
        {
            NoteUnreported();
        }
        using var grace = new CancellationTokenSource();
        using var registration = cancellation.Register(() => grace.CancelAfter(CancelGrace));
        try
        {
            var request = new Request(HttpMethod.Post, path, TimeSpan.FromMilliseconds(waitMs));
            using var batch = new ArrivingBatch(connection, cursor, options.Lease);
            return await connection.CallAsync(request, Answers.Default.Taken, grace.Token, batch.NotePart).ConfigureAwait(false);
        }
        catch (RefusedException refused) when (!isOld && (refused.IsUnknownParameter("ordered") || refused.IsUnknownParameter("results")))
        {
            connection.Link.MarkOld();
            return await AttemptAsync(size, timeout, cancellation).ConfigureAwait(false);
        }
        catch (RefusedException refused) when (refused.IsUnknownParameter("erasures"))
        {
            throw new RefusedException(refused.Status, NoErasures);
        }
        catch (Exception error) when (lease is not null && error is OperationCanceledException or RefusedException { IsFilterConflict: true })
        {
            // The peer has probably got the acknowledgement, and will refuse a second one.
            lease.IsReported = true;
            throw;
        }
    }

    private void NoteUnreported()
    {
        foreach (var id in lease?.ListUnreportable() ?? [])
        {
            OnUnreported?.Invoke(id);
            connection.Endpoint.WarnRarely(
                $"processed transactions come again, because a peer before 0.3.0 accepts results only in order: upgrade the peer of cursor {cursor}");
        }
    }

    private async Task ReportErasureAsync(TakenEvent fields, CancellationToken cancellation)
    {
        if (options.OnErasure is not { } onErasure)
        {
            connection.Endpoint.Warn($"erasure {fields.Id} is skipped: set OnErasure in all consumers of the cursor");
            return;
        }
        var issued = DateTimeOffset.FromUnixTimeMilliseconds(fields.IssuedUnixMs);
        var erasure = new Erasure(fields.Id, fields.Register, fields.Signer, issued, fields.Reason, fields.Transactions);
        await onErasure(erasure, cancellation).ConfigureAwait(false);
    }

    private async Task ReportGapAsync(TakenEvent missing, CancellationToken cancellation)
    {
        var gap = missing.Event == "gap"
            ? new Gap(missing.From, missing.To, Final: true) { Reason = missing.Reason is "" ? null : missing.Reason }
            : new Gap(missing.FromSequence, missing.ToSequence, missing.Removed, missing.Origin, missing.Register is "" ? null : missing.Register);
        if (options.OnMissed is { } onMissed)
        {
            await onMissed(gap, cancellation).ConfigureAwait(false);
        }
        else if (gap.Final)
        {
            throw new MissedException(gap);
        }
        else
        {
            connection.Endpoint.Warn($"delayed, and perhaps lost: numbers {gap.First} to {gap.Last} of {gap.Origin}");
        }
    }
}
