using System.Runtime.CompilerServices;
using System.Web;

namespace Sorcha.PeerNetwork;

/// <summary>Takes the batches of a cursor, and acknowledges each with the next take.</summary>
internal sealed class Consumer(Connection connection, string cursor, SubscribeOptions options)
{
    private const string TooOld = "this peer is older than 0.2.0 and reports no erasures: upgrade it";

    /// <summary>How long a peer without failover waits for the first transaction of a batch.</summary>
    private static readonly TimeSpan TakeWait = TimeSpan.FromSeconds(20);

    /// <summary>How long a consumer that ends tries to return its batch.</summary>
    private static readonly TimeSpan LeavePatience = TimeSpan.FromSeconds(1);

    private readonly string takePath = $"{Lease.CursorPath(cursor)}/take?from={HttpUtility.UrlEncode(options.Start)}"
        + $"&lease={(long)options.Lease.TotalMilliseconds}"
        + string.Concat(options.Registers.Select(register => $"&register={HttpUtility.UrlEncode(register)}"))
        + (options.OnErasure is null ? "" : "&erasures=true")
        + (options.ParkAfter == 0 ? "" : $"&parkAfter={options.ParkAfter}&backoff={(long)options.Backoff.TotalMilliseconds}");

    /// <summary>That of the last batch, unless it was empty.</summary>
    private Lease? lease;

    /// <summary>Takes batches of at most <paramref name="size"/>, and yields runs of at most <paramref name="runMax"/> transactions.</summary>
    public async IAsyncEnumerable<Batch> RunAsync(int size, int runMax, [EnumeratorCancellation] CancellationToken cancellation)
    {
        try
        {
            while (true)
            {
                cancellation.ThrowIfCancellationRequested();
                var taken = await TakeAsync(size, TimeSpan.MaxValue, cancellation).ConfigureAwait(false);
                if (taken.Events.Length == 0)
                {
                    continue;
                }
                var address = connection.Route.Address;
                lease = new Lease(connection, cursor, taken, options);
                await foreach (var run in ProcessAsync(taken, address, lease, runMax, cancellation).ConfigureAwait(false))
                {
                    yield return run;
                }
                await lease.StopAsync().ConfigureAwait(false);
            }
        }
        finally
        {
            await LeaveAsync().ConfigureAwait(false);
        }
    }

    private async Task<Taken> TakeAsync(int size, TimeSpan patience, CancellationToken cancellation)
    {
        var wait = size == 0 ? TimeSpan.Zero : connection.Endpoint.IsSecure ? Route.FailoverWait : TakeWait;
        var path = $"{takePath}&wait={(long)wait.TotalMilliseconds}&max={size}{lease?.Done}";
        Task<Taken> Attempt()
        {
            var takeOver = connection.Route.TakesOver && size > 0 ? "&takeOver=true" : "";
            return connection.CallAsync(new Request(HttpMethod.Post, path + takeOver, wait), Answers.Default.Taken, cancellation);
        }
        Taken taken;
        try
        {
            taken = await connection.RetryAsync(patience, Attempt, cancellation).ConfigureAwait(false);
        }
        catch (RefusedException refused) when (refused.Status == 400 && refused.Message.Contains("parameter 'erasures'", StringComparison.Ordinal))
        {
            throw new RefusedException(refused.Status, TooOld);
        }
        catch (OperationCanceledException) when (lease is not null)
        {
            // The peer has probably got the acknowledgement, and will refuse a second one.
            lease.IsReported = true;
            throw;
        }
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

    private async IAsyncEnumerable<Batch> ProcessAsync(
        Taken taken, string address, Lease held, int runMax, [EnumeratorCancellation] CancellationToken cancellation)
    {
        // The rest of a batch at risk is asked for again, so that two consumers do not work on it.
        for (var next = 0; next < taken.Events.Length && (next == 0 || !held.IsAtRisk) && !cancellation.IsCancellationRequested;)
        {
            var delivery = new Delivery(connection.Endpoint, address, taken.Cursor ?? cursor, taken.DuplicateWindowMs);
            var events = taken.Events.Skip(next).Take(runMax).TakeWhile(each => each.Event == "transaction");
            var batch = new Batch([.. events.Select(each => new Transaction(each, delivery))], delivery);
            if (taken.Events[next].Event == "erasure")
            {
                await ReportErasureAsync(taken.Events[next], cancellation).ConfigureAwait(false);
            }
            else if (batch.Count == 0)
            {
                await ReportGapAsync(taken.Events[next], cancellation).ConfigureAwait(false);
            }
            else
            {
                // An erased transaction is processed whatever the caller reports: no attempt can succeed.
                bool IsSkipped() => delivery.IsErased && batch.Count == 1;
                try
                {
                    yield return batch;
                }
                finally
                {
                    held.Failed = cancellation.IsCancellationRequested && delivery.Failure is null ? 0 : batch.Count;
                    delivery.Finish();
                    held.Reason = delivery.Failure ?? "the consumer has left its loop";
                    if (IsSkipped())
                    {
                        held.Advance(1);
                    }
                }
                if (IsSkipped())
                {
                    yield break;
                }
                if (delivery.Failure is { } reason)
                {
                    // The reason may quote a private body, and an erasure does not reach the log.
                    var logged = batch.Any(transaction => transaction.Private) ? "(private)" : reason;
                    connection.Endpoint.Warn($"transactions have failed, and come again: cursor {cursor}, count {batch.Count}, reason: {logged}");
                    await Task.Delay(options.ParkAfter == 0 ? options.Backoff : TimeSpan.Zero, cancellation).ConfigureAwait(false);
                    yield break;
                }
            }
            held.Advance(Math.Max(batch.Count, 1));
            next += Math.Max(batch.Count, 1);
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
            ? new Gap(missing.From, missing.To, Final: true)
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

    /// <summary>Returns what is not processed, which then goes to another consumer at once instead of after the lease.</summary>
    private async Task LeaveAsync()
    {
        if (lease is not { } held)
        {
            return;
        }
        await held.StopAsync().ConfigureAwait(false);
        try
        {
            await TakeAsync(0, LeavePatience, CancellationToken.None).ConfigureAwait(false);
        }
        catch (PeerException)
        {
            held.ReportLoss();
        }
    }
}
