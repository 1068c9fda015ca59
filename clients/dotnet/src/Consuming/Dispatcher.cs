using System.Collections.Concurrent;
using System.Runtime.ExceptionServices;

namespace Sorcha.PeerNetwork;

/// <summary>Processes one transaction. The token says that the consumer stops.</summary>
internal delegate Task Handler(Transaction transaction, HandlerDelivery delivery, CancellationToken stopping);

/// <summary>
/// Runs the handlers of one call of ConsumeAsync. With concurrency it takes a further batch while handlers of earlier ones still run.
/// Each open batch has its own <see cref="Consumer"/>, because only the connection that took it surely leads to its peer.
/// </summary>
internal sealed class Dispatcher(Endpoint endpoint, string cursor, Handler handler, ConsumeOptions options, CancellationTokenSource stopping)
    : IDisposable
{
    /// <summary>As many transactions as a peer lets the consumers of a cursor work on.</summary>
    private const int UnreportedMax = 4_000;

    private readonly SubscribeOptions subscription = options.ToSubscribeOptions();
    private readonly SemaphoreSlim slots = new(options.Concurrency);
    private readonly List<OpenBatch> batches = [];

    /// <summary>The ids of processed transactions that a peer before 0.3.0 delivers again.</summary>
    private readonly ConcurrentDictionary<string, bool> unreported = new();
    private ExceptionDispatchInfo? fatal;

    private bool IsOrdered => options is { Concurrency: 1, ParkAfter: 0 };

    public void Dispose()
    {
        batches.ForEach(batch => batch.Consumer.Connection.Dispose());
        slots.Dispose();
    }

    public async Task RunAsync()
    {
        await StopOnErrorAsync(TakeBatchesAsync()).ConfigureAwait(false);
        await Task.WhenAll(batches.Select(LeaveAsync)).ConfigureAwait(false);
        fatal?.Throw();
    }

    private static async Task LeaveAsync(OpenBatch batch)
    {
        await Task.WhenAll([.. batch.Handlers, batch.Reporting]).ConfigureAwait(false);
        await batch.Consumer.LeaveAsync().ConfigureAwait(false);
    }

    private async Task StopOnErrorAsync(Task work)
    {
        try
        {
            await work.ConfigureAwait(false);
        }
        catch (Exception error)
        {
            if (error is not OperationCanceledException || !stopping.IsCancellationRequested)
            {
                fatal ??= ExceptionDispatchInfo.Capture(error);
                await stopping.CancelAsync().ConfigureAwait(false);
            }
        }
    }

    private async Task TakeBatchesAsync()
    {
        for (string? address = null; ;)
        {
            await WaitForSlotsAsync(1).ConfigureAwait(false);
            var batch = await FindRoomAsync(address).ConfigureAwait(false);
            batch.Handlers.Clear();
            var lease = await batch.Consumer.TakeAsync(options.Size, stopping.Token).ConfigureAwait(false);
            address = lease.Address;
            await DispatchAsync(batch, lease).ConfigureAwait(false);
            // Without concurrency, the next take carries the results.
            if (options.Concurrency > 1)
            {
                batch.Reporting = StopOnErrorAsync(ReportAsync(batch));
            }
        }
    }

    /// <summary>Allows a batch for each slot and one more, which also slows a consumer down whose handlers all fail.</summary>
    private async Task<OpenBatch> FindRoomAsync(string? address)
    {
        if (batches.Count <= options.Concurrency && !batches.Exists(batch => batch.Reporting.IsCompleted))
        {
            batches.Add(new OpenBatch(new Consumer(new Connection(endpoint, address) { IsEstablished = address is not null }, cursor, subscription)
            {
                IsOrdered = IsOrdered,
                ConflictPatience = TimeSpan.MaxValue,
                OnUnreported = RememberUnreported,
            }));
        }
        await Task.WhenAny(batches.Select(batch => batch.Reporting)).WaitAsync(stopping.Token).ConfigureAwait(false);
        var free = batches.First(batch => batch.Reporting.IsCompleted);
        // After a failover, the other connections would each wait for the dead peer again.
        if (address is not null && options.Concurrency > 1)
        {
            free.Consumer.Connection.Redirect(address);
        }
        return free;
    }

    private async Task DispatchAsync(OpenBatch batch, Lease lease)
    {
        foreach (var (index, fields) in lease.Events.Index())
        {
            await WaitForSlotsAsync(fields.IsTransaction ? 1 : options.Concurrency).ConfigureAwait(false);
            // The rest of a batch at risk is asked for again, so that two consumers do not work on it.
            if (index > 0 && (lease.IsAtRisk || (IsOrdered && !lease.Results.IsAcknowledged(index - 1))))
            {
                return;
            }
            if (!fields.IsTransaction)
            {
                await batch.Consumer.NotifyAsync(lease, index, stopping.Token).ConfigureAwait(false);
            }
            else if (unreported.TryRemove(fields.Id, out _))
            {
                lease.Results.Ack(index);
            }
            else
            {
                await slots.WaitAsync(stopping.Token).ConfigureAwait(false);
                if (options.Concurrency == 1)
                {
                    await HandleAsync(lease, index).ConfigureAwait(false);
                }
                else
                {
                    batch.Handlers.Add(StopOnErrorAsync(Task.Run(() => HandleAsync(lease, index))));
                }
            }
        }
    }

    /// <summary>The slots stay free afterwards, because only the caller starts handlers.</summary>
    private async Task WaitForSlotsAsync(int count)
    {
        for (var held = 0; held < count; held++)
        {
            await slots.WaitAsync(stopping.Token).ConfigureAwait(false);
        }
        slots.Release(count);
    }

    private async Task HandleAsync(Lease lease, int index)
    {
        var delivery = new HandlerDelivery(lease);
        var transaction = new Transaction(delivery, index);
        try
        {
            stopping.Token.ThrowIfCancellationRequested();
            await handler(transaction, delivery, stopping.Token).ConfigureAwait(false);
        }
        // A handler that gives up because the consumer stops has made no attempt.
        catch (Exception error) when (!delivery.IsFatal && !(error is OperationCanceledException && stopping.IsCancellationRequested))
        {
            if (delivery.IsPreparing)
            {
                endpoint.WarnRarely($"transactions wait, because the database fails: cursor {cursor}", $", reason: {error.Message}");
                await Task.Delay(options.Backoff, stopping.Token).ConfigureAwait(false);
                return;
            }
            transaction.Fail($"{error.GetType().Name}: {error.Message}");
        }
        finally
        {
            slots.Release();
        }
        var failure = transaction.IsErased ? null : delivery.Failure;
        if (failure is not null)
        {
            lease.WarnOfFailure([transaction], failure);
            // Without parking, the peer repeats a transaction as soon as it learns of the failure.
            await Task.Delay(options.ParkAfter == 0 ? options.Backoff : TimeSpan.Zero, stopping.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        lease.Results.Settle(index, failure);
    }

    private async Task ReportAsync(OpenBatch batch)
    {
        await Task.WhenAll(batch.Handlers).ConfigureAwait(false);
        await batch.Consumer.ReportAsync(options.Lease, stopping.Token).ConfigureAwait(false);
    }

    private void RememberUnreported(string id)
    {
        // Ids stay behind when other consumers get their transactions. Forgetting one only repeats its handler.
        if (unreported.Count >= UnreportedMax)
        {
            unreported.Clear();
        }
        unreported[id] = true;
    }

    /// <summary>The work on a consumer's current batch. Its tasks never throw.</summary>
    private sealed class OpenBatch(Consumer consumer)
    {
        public Consumer Consumer => consumer;

        public List<Task> Handlers { get; } = [];

        /// <summary>Ends when the consumer can take its next batch.</summary>
        public Task Reporting { get; set; } = Task.CompletedTask;
    }
}
