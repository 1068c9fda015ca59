using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>
/// Takes the batches of a cursor, extends their leases and reports their results, for all ways to consume. It uses one connection, because
/// behind a Service a second one may lead to a peer that does not know the leases. The connection and the fields belong to
/// <see cref="TakeAsync"/> and <see cref="LeaveAsync"/> while they run, and between them to the keeper.
/// </summary>
internal sealed class Consumer
{
    /// <summary>How often a batch is resumed in vain before it counts as lost.</summary>
    private const int ResumptionsMax = 3;

    /// <summary>How long a consumer that ends tries to return its batches.</summary>
    private static readonly TimeSpan LeavePatience = TimeSpan.FromSeconds(1);

    /// <summary>How long it waits for a silent peer then. Guess.</summary>
    private static readonly TimeSpan LeaveTimeout = TimeSpan.FromSeconds(5);

    /// <summary>How long a cancelled take waits for its answer, because a batch that is on its way would stay leased. Guess.</summary>
    private static readonly TimeSpan CancelGrace = TimeSpan.FromMilliseconds(500);

    /// <summary>How long an anonymous consumer waits for those with another filter to end. The peer forgets them after 5 s.</summary>
    private static readonly TimeSpan ConflictPatience = TimeSpan.FromSeconds(10);

    private readonly CursorClient client;
    private readonly Keeper keeper;

    /// <summary>The batches whose final results the peer has not got yet.</summary>
    private readonly List<Lease> held = [];

    /// <summary>The peer may not know the batches of a worker.</summary>
    private bool mustResume;

    public Consumer(CursorClient client)
    {
        this.client = client;
        keeper = new Keeper(MeasureIdleTime, KeepAsync);
        if (IsWorker)
        {
            Connection.HoldsBatch = () => held.Exists(lease => lease.IsClaimed);
        }
    }

    public Connection Connection => client.Connection;

    private bool IsWorker => client.Worker is not null;

    private bool HasSolvedProblem => client.Worker is { HasSolvedProblem: true };

    /// <summary>
    /// Returns the next batch, or null after the timeout. Without a timeout, it waits through any outage. An anonymous consumer holds one
    /// batch at a time, so this finishes its previous one.
    /// </summary>
    public async Task<Lease?> TakeAsync(int size, TimeSpan? timeout, CancellationToken cancellation)
    {
        cancellation.ThrowIfCancellationRequested();
        using var grace = new CancellationTokenSource();
        using var registration = cancellation.Register(() => grace.CancelAfter(CancelGrace));
        await keeper.StopAsync(grace.Token).ConfigureAwait(false);
        if (!IsWorker)
        {
            FinishAll();
        }
        try
        {
            return await AwaitBatchAsync(size, timeout, cancellation, grace.Token).ConfigureAwait(false);
        }
        finally
        {
            if (held.Exists(lease => !lease.IsFinished))
            {
                keeper.Start();
            }
        }
    }

    /// <summary>Sends a finished batch or a solved problem soon. Any thread may call it.</summary>
    public void Wake() => keeper.Wake();

    /// <summary>Reports the results of all batches. What is not processed goes to another consumer at once instead of after the lease.</summary>
    public async Task LeaveAsync()
    {
        using var deadline = new CancellationTokenSource(LeaveTimeout);
        await keeper.StopAsync(deadline.Token).ConfigureAwait(false);
        FinishAll();
        try
        {
            while (held.Count > 0)
            {
                await Connection.RetryAsync(LeavePatience, () => AttemptAsync(new Take(), deadline.Token), deadline.Token).ConfigureAwait(false);
            }
        }
        catch (Exception)
        {
            GiveUp(includesFinished: true);
        }
    }

    private async Task<Lease?> AwaitBatchAsync(int size, TimeSpan? timeout, CancellationToken pauses, CancellationToken requests)
    {
        var began = Stopwatch.GetTimestamp();
        TimeSpan Left() => timeout - Stopwatch.GetElapsedTime(began) ?? TimeSpan.MaxValue;
        bool CanRepeat() => !Connection.Route.IsStandby || Left() > TimeSpan.Zero;
        // Even a short fetch must find the peer that serves its cursor.
        var patienceMin = Connection.Endpoint.IsSecure ? Route.FailoverPeriod : TimeSpan.Zero;
        for (long? conflictSince = null; ;)
        {
            try
            {
                await LeaveLonePeerAsync(pauses).ConfigureAwait(false);
                pauses.ThrowIfCancellationRequested();
                var patience = Left() > patienceMin ? Left() : patienceMin;
                var lease = await Connection.RetryAsync(patience, () => AttemptAsync(new Take(size, Left()), requests), pauses, CanRepeat)
                    .ConfigureAwait(false);
                Connection.IsEstablished |= timeout is null;
                if (lease is not null || Left() <= TimeSpan.Zero)
                {
                    return lease;
                }
                conflictSince = null;
            }
            catch (RefusedException refused) when (
                refused.IsFilterConflict && (IsWorker || Stopwatch.GetElapsedTime(conflictSince ??= Stopwatch.GetTimestamp()) < ConflictPatience))
            {
                // The finished batches stay, because a take for no events may succeed where one for events is refused.
                GiveUp(includesFinished: false);
                Connection.Endpoint.WarnRarely($"this consumer waits for its cursor: {refused.Message}");
                await Task.Delay(Route.StandbyPause, pauses).ConfigureAwait(false);
            }
        }
    }

    /// <summary>A worker takes its batches along to a linked peer, and another consumer returns them first.</summary>
    private async Task LeaveLonePeerAsync(CancellationToken cancellation)
    {
        if (await Connection.FindLinkedPeerAsync(cancellation).ConfigureAwait(false))
        {
            mustResume = IsWorker;
            if (!IsWorker)
            {
                await LeaveAsync().ConfigureAwait(false);
            }
            Connection.MoveToLinkedPeer();
        }
    }

    private TimeSpan MeasureIdleTime() =>
        mustResume || HasSolvedProblem ? TimeSpan.Zero : held.Select(lease => lease.TimeToRequest).DefaultIfEmpty(TimeSpan.MaxValue).Min();

    /// <summary>Sends the requests that are due. Only a worker retries at once, because the next peer waits just briefly for it to resume.</summary>
    private async Task KeepAsync(CancellationToken pauses, CancellationToken requests)
    {
        try
        {
            if (IsWorker)
            {
                await LeaveLonePeerAsync(pauses).ConfigureAwait(false);
            }
            await Connection.RetryAsync(TimeSpan.MaxValue, () => AttemptAsync(new Take(), requests), pauses, () => IsWorker).ConfigureAwait(false);
            if (!IsWorker && await Connection.FindLinkedPeerAsync(pauses).ConfigureAwait(false))
            {
                // The other peers give the rest of the batch to another consumer.
                held.ForEach(lease => lease.Close());
            }
        }
        catch (Exception) when (pauses.IsCancellationRequested)
        {
            // The caller that has stopped the keeper sends what is still due.
        }
        catch (Exception)
        {
            GiveUp(includesFinished: true);
        }
    }

    /// <summary>Sends the requests that are due, and then the wanted take. It returns early if a batch must be resumed first.</summary>
    private async Task<Lease?> AttemptAsync(Take wanted, CancellationToken cancellation)
    {
        try
        {
            if (mustResume && held.FindAll(lease => lease.IsClaimed) is [_, ..] claimed)
            {
                (await client.ResumeAsync(claimed, cancellation).ConfigureAwait(false)).ForEach(Lose);
            }
            mustResume = false;
            foreach (var lease in held.ToList().TakeWhile(_ => !mustResume))
            {
                if (lease.IsFinished && wanted.Done is null)
                {
                    // A take reports one batch.
                    wanted = wanted with { Done = lease };
                }
                else if (lease.IsFinished)
                {
                    await ExchangeAsync(new Take(Done: lease), cancellation).ConfigureAwait(false);
                }
                else if (lease.TimeToRequest <= TimeSpan.Zero && !await lease.ExtendAsync(cancellation).ConfigureAwait(false))
                {
                    NoteRefusal(lease);
                }
            }
            var isDue = !mustResume && (wanted.Size > 0 || wanted.Done is not null || HasSolvedProblem);
            return isDue ? await ExchangeAsync(wanted, cancellation).ConfigureAwait(false) : null;
        }
        catch (UnavailableException error) when (IsWorker && error.Status != 429)
        {
            mustResume = true;
            throw;
        }
    }

    /// <summary>Sends one take, and returns the batch that it has leased, if any.</summary>
    private async Task<Lease?> ExchangeAsync(Take take, CancellationToken cancellation)
    {
        var others = held.FindAll(lease => lease != take.Done && lease.IsClaimed);
        Taken taken;
        try
        {
            taken = await client.TakeAsync(take, others, cancellation).ConfigureAwait(false);
        }
        catch (Exception error) when (take.Size > 0 && error is OperationCanceledException or RefusedException { IsFilterConflict: true })
        {
            // The peer has probably got the acknowledgement, and will refuse a second one.
            take.Done?.IsReported = true;
            throw;
        }
        if (take.Done is not null && taken.Acknowledged)
        {
            held.Remove(take.Done);
        }
        if (take.Done is not null && !taken.Acknowledged)
        {
            NoteRefusal(take.Done);
        }
        else if (taken.Resume)
        {
            others.ForEach(NoteRefusal);
        }
        if (take.Size == 0 || taken.Events.Length == 0)
        {
            return null;
        }
        held.Add(client.ToLease(taken));
        return held[^1];
    }

    private void FinishAll() => held.ForEach(lease => lease.Finish());

    /// <summary>The peer does not know the batch.</summary>
    private void NoteRefusal(Lease lease)
    {
        if (IsWorker && ++lease.Refusals <= ResumptionsMax && !lease.IsReported)
        {
            mustResume = true;
        }
        else
        {
            Lose(lease);
        }
    }

    /// <summary>Loses all batches if they could not be resumed, and otherwise perhaps the finished ones.</summary>
    private void GiveUp(bool includesFinished)
    {
        held.FindAll(lease => mustResume || (includesFinished && lease.IsFinished)).ForEach(Lose);
        mustResume = false;
    }

    /// <summary>An unfinished batch stays for one attempt to report it, because a peer may accept results after it has refused an extension.</summary>
    private void Lose(Lease lease)
    {
        lease.ReportLoss();
        if (lease.IsFinished)
        {
            held.Remove(lease);
        }
    }
}
