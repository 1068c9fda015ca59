using System.Collections;

namespace Sorcha.PeerNetwork;

/// <summary>
/// The transactions of one fetch. Their results are sent when the last one has got <see cref="Transaction.Ack"/> or
/// <see cref="Transaction.Fail"/>, when the batch is disposed of, or when its client is shut down.
/// Transactions without a result come again.
/// </summary>
public sealed class FetchedBatch : IReadOnlyList<Transaction>, IAsyncDisposable, IDisposable
{
    private readonly FetchDelivery? delivery;
    private readonly Transaction[] transactions;

    internal FetchedBatch(FetchDelivery? delivery) => (this.delivery, transactions) = (delivery, delivery?.Transactions ?? []);

    /// <inheritdoc/>
    public int Count => transactions.Length;

    /// <inheritdoc/>
    public Transaction this[int index] => transactions[index];

    /// <summary>Waits until the peer has the results. If they cannot be delivered, a warning says that the transactions may come again.</summary>
    public ValueTask DisposeAsync() => new(delivery?.CloseAsync() ?? Task.CompletedTask);

    /// <inheritdoc cref="DisposeAsync"/>
    public void Dispose() => delivery?.CloseAsync().GetAwaiter().GetResult();

    /// <inheritdoc/>
    public IEnumerator<Transaction> GetEnumerator() => transactions.AsEnumerable().GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}

/// <summary>Collects the results of a <see cref="FetchedBatch"/>, and closes it once.</summary>
internal sealed class FetchDelivery : Delivery
{
    private readonly Lock guard = new();
    private readonly Func<Task> close;
    private readonly CancellationTokenRegistration registration;
    private int settled;
    private Task? closing;

    public FetchDelivery(Lease lease, int start, Func<Task> close, CancellationToken clientClosed) : base(lease)
    {
        (this.close, Transactions) = (close, CreateRun(start, int.MaxValue));
        // It blocks, because the process may end right after the client's Shutdown.
        registration = clientClosed.Register(() => CloseAsync().GetAwaiter().GetResult());
    }

    public Transaction[] Transactions { get; }

    public override void Ack(Transaction transaction) => Settle(transaction, null);

    public override void Fail(Transaction transaction, string reason) => Settle(transaction, transaction.IsErased ? null : reason);

    public Task CloseAsync()
    {
        lock (guard)
        {
            return closing ??= Task.Run(async () =>
            {
                await close().ConfigureAwait(false);
                registration.Unregister();
            });
        }
    }

    private void Settle(Transaction transaction, string? failure)
    {
        lock (guard)
        {
            if (!Lease.Results.IsOpen(transaction.Index))
            {
                return;
            }
            if (closing is not null)
            {
                throw new InvalidOperationException(
                    $"transaction {transaction.Id} was returned to the peer: call Ack or Fail before you dispose of its batch or call Shutdown");
            }
            Lease.Results.Settle(transaction.Index, failure);
            if (++settled == Transactions.Length)
            {
                _ = CloseAsync();
            }
        }
    }
}
