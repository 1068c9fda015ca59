using System.Runtime.ExceptionServices;

namespace Sorcha.PeerNetwork;

/// <summary>Processes one transaction. The token says that the consumer stops.</summary>
internal delegate Task Handler(Transaction transaction, HandlerDelivery delivery, CancellationToken stopping);

/// <summary>Runs the handlers of one call of ConsumeAsync. With concurrency it takes a further batch while handlers of earlier ones still run.</summary>
internal sealed class Dispatcher : IDisposable
{
    private readonly string cursor;
    private readonly Handler handler;
    private readonly ConsumeOptions options;
    private readonly CancellationTokenSource stopping;
    private readonly Connection connection;
    private readonly Worker worker;
    private readonly Consumer consumer;
    private readonly SemaphoreSlim slots;

    /// <summary>A task for each batch whose concurrent handlers may still run. These tasks never throw.</summary>
    private readonly List<Task> finishing = [];
    private ExceptionDispatchInfo? fatal;

    public Dispatcher(Endpoint endpoint, string cursor, Handler handler, ConsumeOptions options, CancellationTokenSource stopping)
    {
        var subscription = options.ToSubscribeOptions();
        this.cursor = cursor;
        this.handler = handler;
        this.options = options;
        this.stopping = stopping;
        connection = new Connection(endpoint);
        slots = new SemaphoreSlim(options.Concurrency);
        worker = new Worker(options, () => slots.CurrentCount);
        consumer = new Consumer(new CursorClient(connection, cursor, subscription, worker));
    }

    public void Dispose()
    {
        connection.Dispose();
        slots.Dispose();
    }

    public async Task RunAsync()
    {
        await StopOnErrorAsync(TakeBatchesAsync()).ConfigureAwait(false);
        await Task.WhenAll(finishing).ConfigureAwait(false);
        await consumer.LeaveAsync().ConfigureAwait(false);
        fatal?.Throw();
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
        while (await consumer.TakeAsync(options.Size, timeout: null, stopping.Token).ConfigureAwait(false) is { } lease)
        {
            List<Task> handlers = [];
            try
            {
                await DispatchAsync(lease, handlers).ConfigureAwait(false);
            }
            finally
            {
                finishing.Add(FinishAsync(lease, handlers));
            }
            await WaitForSlotsAsync(1).ConfigureAwait(false);
            await WaitForRoomAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Allows a batch for each slot and one more, which also slows a consumer down whose handlers all fail.</summary>
    private async Task WaitForRoomAsync()
    {
        if (finishing.Count > options.Concurrency)
        {
            await Task.WhenAny(finishing).WaitAsync(stopping.Token).ConfigureAwait(false);
        }
        finishing.RemoveAll(task => task.IsCompleted);
    }

    /// <summary>Adds the concurrent handlers that it starts to <paramref name="handlers"/>.</summary>
    private async Task DispatchAsync(Lease lease, List<Task> handlers)
    {
        foreach (var (index, fields) in lease.Events.Index())
        {
            await WaitForSlotsAsync(fields.IsTransaction ? 1 : options.Concurrency).ConfigureAwait(false);
            if ((index > 0 && options.IsOrdered && !lease.Results.IsAcknowledged(index - 1)) || !lease.TryBegin(index))
            {
                return;
            }
            if (!fields.IsTransaction)
            {
                await Notices.NotifyAsync(lease, index, stopping.Token).ConfigureAwait(false);
                continue;
            }
            await slots.WaitAsync(stopping.Token).ConfigureAwait(false);
            if (options.Concurrency == 1)
            {
                await HandleAsync(lease, index).ConfigureAwait(false);
            }
            else
            {
                handlers.Add(StopOnErrorAsync(Task.Run(() => HandleAsync(lease, index))));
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
        var delivery = new HandlerDelivery(lease, EndProblem);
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
                lease.Postpone(index);
                worker.SetProblem($"the database fails: {error.Message}");
                connection.Endpoint.WarnRarely($"transactions wait, because the database fails: cursor {cursor}", $", reason: {error.Message}");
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

    private async Task FinishAsync(Lease lease, List<Task> handlers)
    {
        await Task.WhenAll(handlers).ConfigureAwait(false);
        lease.Finish();
        // Without concurrency, the next take carries the results.
        if (options.Concurrency > 1)
        {
            consumer.Wake();
        }
    }

    private void EndProblem()
    {
        worker.SetProblem("");
        if (worker.HasSolvedProblem)
        {
            consumer.Wake();
        }
    }
}
