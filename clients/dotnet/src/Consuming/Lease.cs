using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>A batch that a consumer works on. A <see cref="LeaseKeeper"/> or a <see cref="Worker"/> extends it.</summary>
internal sealed class Lease(Connection connection, string cursor, Taken taken, SubscribeOptions options)
{
    /// <summary>It bounds the work that is repeated after a crash, because each extension saves the progress.</summary>
    private static readonly TimeSpan ExtendPauseMax = TimeSpan.FromSeconds(2);

    private volatile bool isAbandoned;
    private long extended = Stopwatch.GetTimestamp();

    /// <summary>When the last extension ended, with or without success.</summary>
    private long attempted = Stopwatch.GetTimestamp();

    /// <summary>The peer's name for the batch.</summary>
    public string Name => taken.Batch;

    public Endpoint Endpoint => connection.Endpoint;

    /// <summary>That of the peer that delivered the batch.</summary>
    public string Address { get; } = connection.Route.Address;

    /// <summary>With the token of an application, <c>application:cursor</c>.</summary>
    public string StoredCursor => taken.Cursor ?? cursor;

    public long DuplicateWindowMs => taken.DuplicateWindowMs;

    public TakenEvent[] Events => taken.Events;

    public BatchResults Results { get; } = new(taken.Events.Length, countsAttempts: taken.Events.Any(each => each.Attempt > 0));

    /// <summary>No further warning about its loss is needed.</summary>
    public bool IsReported { get; set; }

    /// <summary>False once the lease is lost, the work makes no progress, or the peer turns out to be too old for extensions.</summary>
    public bool IsRenewed { get; private set; } = true;

    /// <summary>The lease is lost, or its peer is alone while a linked one answers.</summary>
    public bool IsAbandoned { get => isAbandoned; set => isAbandoned = value; }

    /// <summary>Whether another consumer may get the batch: the lease is abandoned, or was not extended in time.</summary>
    public bool IsAtRisk => isAbandoned || Stopwatch.GetElapsedTime(Volatile.Read(ref extended)) > options.Lease / 2;

    public TimeSpan ExtendPause => options.Lease / 3 < ExtendPauseMax ? options.Lease / 3 : ExtendPauseMax;

    public TimeSpan TimeToExtension => IsRenewed ? ExtendPause - Stopwatch.GetElapsedTime(attempted) : TimeSpan.MaxValue;

    /// <summary>A request has room for one reason, and each parked transaction must get its own. An extension sends them all.</summary>
    public bool HasSeveralReasons => options.ParkAfter > 0 && !connection.Link.IsOld && Results.HasSeveralReasons;

    /// <summary>The parameters of a take that end the batch.</summary>
    public string FormatDone(bool isOldPeer) => $"&done={taken.Batch}{Results.FormatFinal(isOldPeer)}";

    /// <summary>The ids of the processed transactions that follow an unprocessed event, which a count cannot express.</summary>
    public IEnumerable<string> ListUnreportable() =>
        Enumerable.Range(0, Events.Length).SkipWhile(Results.IsAcknowledged)
            .Where(index => Results.IsAcknowledged(index) && Events[index].IsTransaction).Select(index => Events[index].Id);

    public void WarnOfFailure(IReadOnlyList<Transaction> failed, string reason)
    {
        // The reason may quote a private body, and an erasure does not reach the log.
        var logged = failed.Any(transaction => transaction.Private) ? "(private)" : reason;
        Endpoint.Warn($"transactions have failed, and come again: cursor {cursor}, count {failed.Count}, reason: {logged}");
    }

    /// <summary>Gives the lease up, with a warning.</summary>
    public void ReportLoss()
    {
        IsAbandoned = true;
        IsRenewed = false;
        if (!IsReported)
        {
            connection.Endpoint.Warn($"the lease of a batch is lost, so its transactions may come again: cursor {cursor}");
        }
        IsReported = true;
    }

    /// <summary>Makes one attempt to extend the lease and to save the results so far. Returns false if the peer does not know the batch.</summary>
    public async Task<bool> ExtendAsync(CancellationToken cancellation)
    {
        var began = Stopwatch.GetTimestamp();
        if (Results.IdleTime > options.WorkMax)
        {
            IsRenewed = false;
            connection.Endpoint.Warn($"the lease is no longer extended, because the work makes no progress: cursor {cursor}");
            return true;
        }
        try
        {
            var isHeld = await SendProgressAsync(cancellation).ConfigureAwait(false);
            Volatile.Write(ref extended, isHeld ? began : extended);
            return isHeld;
        }
        catch (RefusedException refused)
        {
            // After a 401, the token may be renewed. A peer before 0.2.0 answers 404, and lets the lease run to its end.
            IsRenewed &= refused.Status != 404;
            return refused.Status is 401 or 404;
        }
        finally
        {
            attempted = Stopwatch.GetTimestamp();
        }
    }

    private async Task<bool> SendProgressAsync(CancellationToken cancellation)
    {
        var isOld = connection.Link.IsOld;
        var needsMore = HasSeveralReasons;
        var (progress, failures) = Results.FormatProgress(isOld, separatesReasons: options.ParkAfter > 0);
        var query = $"batch={taken.Batch}&lease={(long)options.Lease.TotalMilliseconds}{progress}";
        var request = new Request(HttpMethod.Post, $"{CursorCalls.FormatPath(cursor)}/extend?{query}");
        try
        {
            var answer = await connection.CallAsync(request, Answers.Default.Extension, cancellation).ConfigureAwait(false);
            Results.MarkSent(answer.Extended ? failures : []);
            return answer.Extended && (!needsMore || failures.Length == 0 || await SendProgressAsync(cancellation).ConfigureAwait(false));
        }
        catch (RefusedException refused) when (!isOld && refused.IsUnknownParameter("results"))
        {
            connection.Link.MarkOld();
            return await SendProgressAsync(cancellation).ConfigureAwait(false);
        }
    }
}
