using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>A batch that a consumer holds: which of its events have begun, their results, and how long the peer reserves it.</summary>
internal sealed class Lease(Connection connection, string cursor, Taken taken, SubscribeOptions options)
{
    /// <summary>It bounds the work that is repeated after a crash, because each extension saves the progress.</summary>
    private static readonly TimeSpan ExtendPauseMax = TimeSpan.FromSeconds(2);

    /// <summary>Makes the closing of the batch and the beginning of an event exclude each other.</summary>
    private readonly Lock guard = new();
    private readonly bool[] hasBegun = new bool[taken.Events.Length];
    private readonly StallWatch stallWatch = new(connection.Endpoint, cursor, options.Lease, ChooseExtendPause(options.Lease));
    private bool isClosed;
    private volatile bool isFinished;
    private bool isLost;

    /// <summary>False once the lease is lost, or the work makes no progress.</summary>
    private bool isRenewed = true;
    private long extended = Stopwatch.GetTimestamp();

    /// <summary>When the last extension ended, with or without success.</summary>
    private long attempted = Stopwatch.GetTimestamp();

    /// <summary>The peer's name for the batch.</summary>
    public string Name => taken.Batch;

    public Endpoint Endpoint => connection.Endpoint;

    public SubscribeOptions Options => options;

    /// <summary>That of the peer that delivered the batch.</summary>
    public string Address { get; } = connection.Route.Address;

    /// <summary>With the token of an application, <c>application:cursor</c>.</summary>
    public string StoredCursor => taken.Cursor ?? cursor;

    public long DuplicateWindowMs => taken.DuplicateWindowMs;

    public TakenEvent[] Events => taken.Events;

    public BatchResults Results { get; } = new(taken.Events.Length);

    /// <summary>No event runs or will begin, so the results can be reported.</summary>
    public bool IsFinished => isFinished;

    /// <summary>No warning of its loss is due any more, and it is not resumed.</summary>
    public bool IsReported { get; set; }

    /// <summary>How often a peer has not known the batch since its last extension.</summary>
    public int Refusals { get; set; }

    /// <summary>False for a lost batch, and for one without progress, which is left to other workers until it is finished.</summary>
    public bool IsClaimed => isRenewed || (IsFinished && !isLost);

    /// <summary>The time until the batch must be extended or reported.</summary>
    public TimeSpan TimeToRequest => IsFinished ? TimeSpan.Zero : isRenewed ? ExtendPause - Stopwatch.GetElapsedTime(attempted) : TimeSpan.MaxValue;

    /// <summary>A request has room for one reason, and each parked transaction must get its own. An extension sends them all.</summary>
    public bool HasSeveralReasons => options.ParkAfter > 0 && Results.HasSeveralReasons;

    private TimeSpan ExtendPause => ChooseExtendPause(options.Lease);

    private static TimeSpan ChooseExtendPause(TimeSpan lease) => lease / 3 < ExtendPauseMax ? lease / 3 : ExtendPauseMax;

    public void Finish()
    {
        stallWatch.Stop();
        isFinished = true;
    }

    /// <summary>Returns whether an event may begin, and then counts it as begun.</summary>
    public bool TryBegin(int index)
    {
        lock (guard)
        {
            // Another consumer may soon get a batch that was not extended in time, so its rest is asked for again.
            return hasBegun[index] = !isClosed && (index == 0 || Stopwatch.GetElapsedTime(Volatile.Read(ref extended)) <= options.Lease / 2);
        }
    }

    /// <summary>Lets no further event begin. The rest comes again from the peer.</summary>
    public void Close()
    {
        lock (guard)
        {
            isClosed = true;
        }
    }

    /// <summary>Takes back the beginning of an event, and closes the batch.</summary>
    public void Postpone(int index)
    {
        Close();
        hasBegun[index] = false;
    }

    /// <summary>A failure that a peer has accepted is left out, because it must not count twice.</summary>
    public BegunBatch CloseAndListBegun()
    {
        Close();
        bool IsListed(int index) => hasBegun[index] && Events[index].IsTransaction && !Results.IsFailureSent(index);
        return new BegunBatch(Name, [.. Events.Select((fields, index) => IsListed(index) ? fields.Id : "")]);
    }

    /// <summary>The parameters of a take that end the batch.</summary>
    public string FormatDone() => $"&done={taken.Batch}{Results.FormatFinal()}";

    public void WarnOfFailure(IReadOnlyList<Transaction> failed, string reason)
    {
        // The reason may quote a private body, and an erasure does not reach the log.
        var logged = failed.Any(transaction => transaction.Private) ? "(private)" : reason;
        Endpoint.Warn($"transactions have failed, and come again: cursor {cursor}, count {failed.Count}, reason: {logged}");
    }

    /// <summary>Gives the lease up, with a warning.</summary>
    public void ReportLoss()
    {
        Close();
        isLost = true;
        isRenewed = false;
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
            isRenewed = false;
            connection.Endpoint.Warn($"the lease is no longer extended, because the work makes no progress: cursor {cursor}");
            return true;
        }
        try
        {
            var isHeld = await SendProgressAsync(cancellation).ConfigureAwait(false);
            if (isHeld)
            {
                Volatile.Write(ref extended, began);
                Refusals = 0;
            }
            return isHeld;
        }
        catch (RefusedException refused)
        {
            // The token may be renewed before the next extension.
            return refused.Status == 401;
        }
        finally
        {
            attempted = Stopwatch.GetTimestamp();
        }
    }

    private async Task<bool> SendProgressAsync(CancellationToken cancellation)
    {
        var needsMore = HasSeveralReasons;
        var (progress, failures) = Results.FormatProgress(separatesReasons: options.ParkAfter > 0);
        var query = $"batch={taken.Batch}&lease={(long)options.Lease.TotalMilliseconds}ms{progress}";
        var request = new Request(HttpMethod.Post, $"{CursorCalls.FormatPath(cursor)}/extend?{query}");
        var answer = await connection.CallAsync(request, Answers.Default.Extension, cancellation).ConfigureAwait(false);
        Results.MarkSent(answer.Extended ? failures : []);
        return answer.Extended && (!needsMore || failures.Length == 0 || await SendProgressAsync(cancellation).ConfigureAwait(false));
    }
}
