using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>A batch that a consumer works on. It is extended in the background, which has the connection until <see cref="StopAsync"/> returns.</summary>
internal sealed class Lease
{
    /// <summary>It bounds the work that is repeated after a crash, because each extension saves the progress.</summary>
    private static readonly TimeSpan ExtendPauseMax = TimeSpan.FromSeconds(2);

    private readonly Connection connection;
    private readonly string cursor;
    private readonly Taken taken;
    private readonly SubscribeOptions options;
    private readonly TaskCompletionSource stopping = new();
    private readonly Task keeping;
    private Action? abort;
    private volatile bool isLost;
    private volatile bool hasBetterPeer;
    private long extended = Stopwatch.GetTimestamp();

    public Lease(Connection connection, string cursor, Taken taken, SubscribeOptions options)
    {
        (this.connection, this.cursor, this.taken, this.options) = (connection, cursor, taken, options);
        Address = connection.Route.Address;
        Results = new BatchResults(taken.Events.Length, countsAttempts: taken.Events.Any(each => each.Attempt > 0));
        keeping = KeepAsync();
    }

    public Endpoint Endpoint => connection.Endpoint;

    /// <summary>That of the peer that delivered the batch.</summary>
    public string Address { get; }

    /// <summary>With the token of an application, <c>application:cursor</c>.</summary>
    public string StoredCursor => taken.Cursor ?? cursor;

    public long DuplicateWindowMs => taken.DuplicateWindowMs;

    public TakenEvent[] Events => taken.Events;

    public BatchResults Results { get; }

    /// <summary>No further warning about its loss is needed.</summary>
    public bool IsReported { get; set; }

    /// <summary>Whether another consumer may get the batch: the lease is lost, was not extended in time, or is that of a lone peer.</summary>
    public bool IsAtRisk => isLost || hasBetterPeer || Stopwatch.GetElapsedTime(Volatile.Read(ref extended)) > options.Lease / 2;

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

    /// <summary>Stops without waiting for the answer to an extension.</summary>
    public Task AbortAsync()
    {
        lock (stopping)
        {
            abort?.Invoke();
        }
        return StopAsync();
    }

    public Task StopAsync()
    {
        stopping.TrySetResult();
        return keeping;
    }

    public void ReportLoss()
    {
        if (!IsReported)
        {
            connection.Endpoint.Warn($"the lease of a batch is lost, so its transactions may come again: cursor {cursor}");
        }
        IsReported = true;
    }

    private async Task KeepAsync()
    {
        var pause = options.Lease / 3 < ExtendPauseMax ? options.Lease / 3 : ExtendPauseMax;
        using var aborting = new CancellationTokenSource();
        abort = aborting.Cancel;
        try
        {
            do
            {
                await stopping.Task.WaitAsync(pause).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                await SendReasonsAsync(aborting.Token).ConfigureAwait(false);
            }
            while (!stopping.Task.IsCompleted && await ExtendAsync(aborting.Token).ConfigureAwait(false));
        }
        catch (OperationCanceledException)
        {
            isLost = true;
        }
        finally
        {
            lock (stopping)
            {
                abort = null;
            }
        }
    }

    /// <summary>A request has room for one reason, and each parked transaction must get its own. The last one is left for the next request.</summary>
    private async Task SendReasonsAsync(CancellationToken cancellation)
    {
        try
        {
            var isHeld = true;
            while (isHeld && options.ParkAfter > 0 && !connection.Link.IsOld && Results.HasSeveralReasons)
            {
                isHeld = await SendProgressAsync(cancellation).ConfigureAwait(false);
            }
        }
        catch (PeerException)
        {
            // The next request carries these results, and handles the error.
        }
    }

    private async Task<bool> SendProgressAsync(CancellationToken cancellation)
    {
        var isOld = connection.Link.IsOld;
        var (progress, failures) = Results.FormatProgress(isOld, separatesReasons: options.ParkAfter > 0);
        var query = $"batch={taken.Batch}&lease={(long)options.Lease.TotalMilliseconds}{progress}";
        var request = new Request(HttpMethod.Post, $"{CursorCalls.FormatPath(cursor)}/extend?{query}");
        try
        {
            var answer = await connection.CallAsync(request, Answers.Default.Extension, cancellation).ConfigureAwait(false);
            Results.MarkSent(failures);
            return answer.Extended;
        }
        catch (RefusedException refused) when (!isOld && refused.IsUnknownParameter("results"))
        {
            connection.Link.MarkOld();
            return await SendProgressAsync(cancellation).ConfigureAwait(false);
        }
    }

    /// <summary>Returns whether to extend again. The program's cancellation does not end it, because the program may finish its work.</summary>
    private async Task<bool> ExtendAsync(CancellationToken cancellation)
    {
        var began = Stopwatch.GetTimestamp();
        if (Results.IdleTime > options.WorkMax)
        {
            connection.Endpoint.Warn($"the lease is no longer extended, because the work makes no progress: cursor {cursor}");
            return false;
        }
        try
        {
            // No other peer knows the batch, so a refusal does not move the connection.
            isLost = !await SendProgressAsync(cancellation).ConfigureAwait(false);
            connection.Route.EndOutage();
            hasBetterPeer = await connection.FindLinkedPeerAsync(cancellation).ConfigureAwait(false);
        }
        catch (UnavailableException error)
        {
            connection.Recover(error);
            return true;
        }
        // The token may be renewed.
        catch (RefusedException refused) when (refused.Status == 401)
        {
            return true;
        }
        // At a peer before 0.2.0, the lease runs to its end.
        catch (RefusedException refused) when (refused.Status == 404)
        {
            return false;
        }
        catch (PeerException)
        {
            isLost = true;
        }
        Volatile.Write(ref extended, began);
        if (isLost)
        {
            ReportLoss();
        }
        return !isLost;
    }
}
