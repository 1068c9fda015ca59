using System.Collections;
using System.Data.Common;

namespace Sorcha.PeerNetwork;

/// <summary>Transactions that were delivered together. It counts as processed when the next batch is asked for.</summary>
public sealed class Batch : IReadOnlyList<Transaction>
{
    private readonly Transaction[] transactions;
    private readonly LoopDelivery delivery;

    internal Batch(Transaction[] transactions, LoopDelivery delivery) => (this.transactions, this.delivery) = (transactions, delivery);

    /// <inheritdoc/>
    public int Count => transactions.Length;

    /// <inheritdoc/>
    public Transaction this[int index] => transactions[index];

    /// <summary>
    /// Keeps the batch from counting as processed, so that its transactions come again. If the database transaction of
    /// <see cref="OnceAsync"/> is still open, what was written since that call is rolled back.
    /// </summary>
    public void Fail(string reason)
    {
        delivery.Failure = reason ?? "";
        delivery.Onces.ForEach(once => once.FailAll());
    }

    /// <summary>
    /// The transactions that their cursor has not processed with this database before, without duplicates. It records them within
    /// <paramref name="databaseTransaction"/>, of SQLite or PostgreSQL: store your own results with it, too, and commit.
    /// </summary>
    public async Task<IReadOnlyList<Transaction>> OnceAsync(DbTransaction databaseTransaction, CancellationToken cancellationToken = default)
    {
        var records = new Processed(databaseTransaction, delivery, cancellationToken);
        await new Statements(databaseTransaction, cancellationToken).EnsureTablesAsync(Table.ListFor(transactions)).ConfigureAwait(false);
        var once = new Once(records, await records.RecordNewAsync(transactions).ConfigureAwait(false));
        // This call replaces one that was interrupted: the program retries, as after a deadlock.
        delivery.Onces.RemoveAll(each => each.IsInterrupted);
        delivery.Onces.Add(once);
        return once;
    }

    /// <inheritdoc/>
    public IEnumerator<Transaction> GetEnumerator() => transactions.AsEnumerable().GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}
