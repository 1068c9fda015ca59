using System.Net;
using System.Security.Cryptography;
using System.Text.Json;
using System.Text.RegularExpressions;

namespace Sorcha.PeerNetwork;

/// <summary>
/// The named worker that one call of ConsumeAsync is to the peer. It takes batches, extends their leases and reports their results.
/// When a peer does not know its batches, as after a failover, the worker resumes them: it tells that peer which transactions it has
/// begun, so that no other worker gets them. One loop sends all requests over one connection, because behind a Service a second
/// connection may lead to another peer.
/// </summary>
internal sealed partial class Worker(Connection connection, string cursor, ConsumeOptions options, Taker taker, Func<int> countFreeSlots)
    : IDisposable
{
    /// <summary>How often a batch is resumed in vain before it counts as lost.</summary>
    private const int ResumptionsMax = 3;

    // The peer's limits for the parameters `worker`, `slots` and `problem`.
    private const int HostCharsMax = 60;
    private const int SlotsMax = 100_000;
    private const int ProblemCharsMax = 200;

    /// <summary>The longest wait of a take while other batches need the connection for their results. Guess.</summary>
    private static readonly TimeSpan SharedWait = TimeSpan.FromMilliseconds(200);

    private readonly string name =
        $"{Shorten(Dns.GetHostName(), HostCharsMax)}-{Environment.ProcessId}-{RandomNumberGenerator.GetHexString(6, lowercase: true)}";

    private readonly SubscribeOptions subscription = options.ToSubscribeOptions();
    private readonly SemaphoreSlim wakeUps = new(0, 1);

    /// <summary>Makes the end of one batch and the request for the next a single step.</summary>
    private readonly Lock guard = new();

    /// <summary>The call of <see cref="TakeAsync"/> that waits.</summary>
    private volatile TaskCompletionSource<HeldBatch>? request;
    private volatile string problem = "";
    private volatile bool isClosing;

    // Only the loop uses these.
    private readonly List<HeldBatch> held = [];
    private bool mustResume;
    private bool isProblemSent;

    /// <summary>A password in a URL or a connection string, which a driver's error may quote. The groups are the text before it.</summary>
    [GeneratedRegex("""(://[^\s:/@]*:)\S*(?=@)|((?:password|pwd)\s*=\s*)(?:'[^']*'|"[^"]*"|[^\s;&]+)""", RegexOptions.IgnoreCase)]
    private static partial Regex Password { get; }

    private bool HasSolvedProblem => isProblemSent && problem.Length == 0;

    public void Dispose() => wakeUps.Dispose();

    /// <summary>Waits for the next batch, through any outage. The same request reports <paramref name="finished"/>.</summary>
    public Task<HeldBatch> TakeAsync(HeldBatch? finished)
    {
        var next = new TaskCompletionSource<HeldBatch>(TaskCreationOptions.RunContinuationsAsynchronously);
        Change(() =>
        {
            finished?.IsFinished = true;
            request = next;
        });
        return next.Task;
    }

    /// <summary>Lets the worker report the results of a batch.</summary>
    public void Finish(HeldBatch batch) => Change(() => batch.IsFinished = true);

    /// <summary>Tells the peer why the worker cannot begin any work. An empty text ends the problem.</summary>
    public void SetProblem(string text)
    {
        if (text != problem)
        {
            Change(() => problem = Shorten(Password.Replace(text, "$1$2***"), ProblemCharsMax));
        }
    }

    /// <summary>Lets the loop report all batches and end. Its token must be cancelled, and no handler may be running.</summary>
    public void Close() => Change(() => isClosing = true);

    /// <summary>The loop. It takes batches until <paramref name="stopping"/> is cancelled, and ends after <see cref="Close"/>.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        while (!isClosing || held.Count > 0)
        {
            var isLast = isClosing;
            if (isLast)
            {
                held.ForEach(batch => batch.IsFinished = true);
            }
            if (stopping.IsCancellationRequested && request is not null)
            {
                RemoveRequest().SetCanceled(stopping);
            }
            if (MeasureIdleTime() is { Ticks: > 0 } idle)
            {
                // The wait counts whole milliseconds, and must not end early.
                var waitMs = idle == TimeSpan.MaxValue ? Timeout.Infinite : (int)Math.Ceiling(idle.TotalMilliseconds);
                await wakeUps.WaitAsync(waitMs, CancellationToken.None).ConfigureAwait(false);
            }
            else
            {
                await (stopping.IsCancellationRequested ? ExchangeBrieflyAsync(isLast) : ExchangeAsync(stopping)).ConfigureAwait(false);
            }
        }
    }

    private static string Shorten(string text, int charsMax) => text[..Math.Min(text.Length, charsMax)];

    private void Change(Action apply)
    {
        lock (guard)
        {
            apply();
            if (wakeUps.CurrentCount == 0)
            {
                wakeUps.Release();
            }
        }
    }

    private TaskCompletionSource<HeldBatch> RemoveRequest()
    {
        var waiting = request!;
        request = null;
        return waiting;
    }

    /// <summary>The time until the next request is due.</summary>
    private TimeSpan MeasureIdleTime() => request is not null || mustResume || HasSolvedProblem
        ? TimeSpan.Zero
        : held.Select(batch => batch.IsFinished ? TimeSpan.Zero : batch.Lease.TimeToExtension).DefaultIfEmpty(TimeSpan.MaxValue).Min();

    /// <summary>Sends the requests that are due, until a peer has answered or the consumer stops.</summary>
    private async Task ExchangeAsync(CancellationToken stopping)
    {
        using var grace = new CancellationTokenSource();
        using var registration = stopping.Register(() => grace.CancelAfter(Taker.CancelGrace));
        try
        {
            mustResume |= await connection.FindLinkedPeerAsync(stopping).ConfigureAwait(false);
            connection.MoveToLinkedPeer();
            await connection.RetryAsync(TimeSpan.MaxValue, () => AttemptAsync(mayTake: true, grace.Token), stopping).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (stopping.IsCancellationRequested)
        {
            // The loop goes on with brief exchanges.
        }
        catch (Exception error)
        {
            var wantsBatch = request is not null;
            // A take for no events may still succeed where one for events is refused.
            GiveUp(includesFinished: !wantsBatch);
            if (error is RefusedException { IsFilterConflict: true } conflict)
            {
                await taker.AwaitFilterAsync(conflict, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            else if (wantsBatch)
            {
                RemoveRequest().SetException(Taker.ExplainOldPeer(error));
            }
        }
    }

    /// <summary>Like <see cref="ExchangeAsync"/> while the consumer stops. Once no handler runs, an outage is not waited out.</summary>
    private async Task ExchangeBrieflyAsync(bool isLast)
    {
        using var deadline = new CancellationTokenSource(Taker.LeaveTimeout);
        var unwarned = held.FindAll(batch => !batch.Lease.IsReported);
        try
        {
            await connection.RetryAsync(Taker.LeavePatience, () => AttemptAsync(mayTake: false, deadline.Token), deadline.Token).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // A peer that is silent until the deadline has probably not got the results.
            unwarned.ForEach(batch => batch.Lease.IsReported = !held.Contains(batch));
            if (isLast || error is not (UnavailableException or OperationCanceledException))
            {
                GiveUp(includesFinished: true);
            }
        }
    }

    /// <summary>Loses all batches if they could not be resumed, and otherwise perhaps the finished ones.</summary>
    private void GiveUp(bool includesFinished)
    {
        held.FindAll(batch => mustResume || (includesFinished && batch.IsFinished)).ForEach(Lose);
        mustResume = false;
    }

    /// <summary>Returns false if it has ended early, because a batch must be resumed first.</summary>
    private async Task<bool> AttemptAsync(bool mayTake, CancellationToken cancellation)
    {
        try
        {
            if (mustResume)
            {
                await ResumeAsync(cancellation).ConfigureAwait(false);
                mustResume = false;
            }
            foreach (var batch in held.FindAll(batch => !batch.IsFinished && batch.Lease.TimeToExtension <= TimeSpan.Zero).TakeWhile(_ => !mustResume))
            {
                await ExtendAsync(batch, cancellation).ConfigureAwait(false);
            }
            await ReportAndTakeAsync(mayTake, cancellation).ConfigureAwait(false);
            return !mustResume;
        }
        catch (UnavailableException error) when (error.Status != 429)
        {
            mustResume = true;
            throw;
        }
    }

    /// <summary>A take reports one batch, and only the last take asks for events.</summary>
    private async Task ReportAndTakeAsync(bool mayTake, CancellationToken cancellation)
    {
        List<HeldBatch> finished;
        int size;
        lock (guard)
        {
            finished = held.FindAll(batch => batch.IsFinished);
            size = mayTake && request is not null ? options.Size : 0;
        }
        foreach (var batch in finished.SkipLast(1).TakeWhile(_ => !mustResume))
        {
            await SendTakeAsync(0, batch, cancellation).ConfigureAwait(false);
        }
        if (!mustResume && (size > 0 || finished.Count > 0 || HasSolvedProblem))
        {
            await SendTakeAsync(size, finished.LastOrDefault(), cancellation).ConfigureAwait(false);
        }
    }

    private async Task<bool> ExtendAsync(HeldBatch batch, CancellationToken cancellation)
    {
        var isHeld = await batch.Lease.ExtendAsync(cancellation).ConfigureAwait(false);
        if (isHeld)
        {
            batch.Refusals = 0;
        }
        else
        {
            NoteRefusal(batch);
        }
        return isHeld;
    }

    private async Task SendTakeAsync(int size, HeldBatch? done, CancellationToken cancellation)
    {
        if (done is { Lease.HasSeveralReasons: true } && !await ExtendAsync(done, cancellation).ConfigureAwait(false))
        {
            return;
        }
        var others = held.FindAll(batch => batch != done && batch.IsClaimed);
        var taken = await SendAdaptedAsync(size, done?.Lease, others, cancellation).ConfigureAwait(false);
        if (done is not null && !taken.Acknowledged)
        {
            NoteRefusal(done);
        }
        else
        {
            held.RemoveAll(batch => batch == done);
            (taken.Resume ? others : []).ForEach(NoteRefusal);
        }
        connection.IsEstablished |= size > 0;
        if (size > 0 && taken.Events.Length > 0)
        {
            held.Add(new HeldBatch(new Lease(connection, cursor, taken, subscription)));
            RemoveRequest().SetResult(held[^1]);
        }
    }

    /// <summary>Sends a take without the parameters that the peer turns out to lack.</summary>
    private async Task<Taken> SendAdaptedAsync(int size, Lease? done, List<HeldBatch> others, CancellationToken cancellation)
    {
        var waitMax = others.Count == 0 ? TimeSpan.MaxValue : options.Lease / 20 < SharedWait ? options.Lease / 20 : SharedWait;
        // If the answer were lost during a wait, the next peer would count the failures again.
        var take = new Take(size, done?.Results.HasUnsentFailure == true ? TimeSpan.Zero : waitMax, done)
        {
            Held = [.. others.Select(batch => batch.Lease.Name)],
        };
        while (true)
        {
            try
            {
                return await taker.SendAsync(take with { Parameters = Describe(others.Count, size > 0) }, cancellation).ConfigureAwait(false);
            }
            catch (RefusedException refused) when (!connection.Link.LacksWorkers && refused.IsUnknownParameter("worker"))
            {
                connection.Link.MarkWithoutWorkers();
            }
            catch (RefusedException refused) when (!connection.Link.IsOld && refused.IsUnknownParameter("ordered"))
            {
                connection.Link.MarkOld();
            }
        }
    }

    private async Task ResumeAsync(CancellationToken cancellation)
    {
        var claimed = held.FindAll(batch => batch.IsClaimed);
        if (claimed.Count == 0 || connection.Link.LacksWorkers)
        {
            return;
        }
        var begun = new BegunBatches([.. claimed.Select(batch => batch.Close())]);
        using var body = new MemoryStream(JsonSerializer.SerializeToUtf8Bytes(begun, Answers.Default.BegunBatches));
        var path = $"{CursorCalls.FormatPath(cursor)}/resume?{taker.Query}{Describe(claimed.Count, wantsEvents: true)}"
            + (connection.Route.TakesOver ? "&takeOver=true" : "");
        try
        {
            var post = new Request(HttpMethod.Post, path, Body: new Source(body, "application/json"));
            var answer = await connection.CallAsync(post, Answers.Default.Resumption, cancellation).ConfigureAwait(false);
            claimed.FindAll(batch => answer.Lost.Contains(batch.Lease.Name)).ForEach(Lose);
        }
        // Without a resumption, the next extension or take shows whether the peer still knows a batch.
        catch (RefusedException refused) when (refused is { Status: 404 or 405, Field: not "register" })
        {
            connection.Link.MarkWithoutWorkers();
        }
        catch (RefusedException refused) when (refused.Status is 400 or 413)
        {
            // The worker holds more than the peer resumes.
        }
    }

    /// <summary>The parameters that describe the worker, as far as the peer knows them.</summary>
    private string Describe(int heldCount, bool wantsEvents)
    {
        var current = problem;
        isProblemSent = current.Length > 0;
        var ordered = wantsEvents && options.IsOrdered && !connection.Link.IsOld ? "&ordered=true" : "";
        // An older peer names the first parameter that it does not know, so `worker` comes first.
        return connection.Link.LacksWorkers
            ? ordered
            : $"&worker={Uri.EscapeDataString(name)}&slots={Math.Min(options.Concurrency, SlotsMax)}&free={Math.Min(countFreeSlots(), SlotsMax)}"
                + $"&held={heldCount}{(isProblemSent ? $"&problem={Uri.EscapeDataString(current)}" : "")}{ordered}";
    }

    /// <summary>The peer does not know the batch.</summary>
    private void NoteRefusal(HeldBatch batch)
    {
        if (++batch.Refusals > ResumptionsMax || batch.Lease.IsReported || connection.Link.LacksWorkers)
        {
            Lose(batch);
        }
        else
        {
            mustResume = true;
        }
    }

    private void Lose(HeldBatch batch)
    {
        batch.Close();
        held.Remove(batch);
        batch.Lease.ReportLoss();
    }
}
