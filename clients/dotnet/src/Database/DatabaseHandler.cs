using System.Data.Common;

namespace Sorcha.PeerNetwork;

/// <summary>Runs the program's handler in the database transaction that records its transaction as processed.</summary>
internal sealed class DatabaseHandler(ApplicationDatabase database, Func<Transaction, DbTransaction, Task> handler)
{
    private readonly Func<Transaction, DbTransaction, Task> handler = handler ?? throw new ArgumentNullException(nameof(handler));
    private volatile Table[] existing = [];

    public async Task HandleAsync(Transaction transaction, HandlerDelivery delivery, CancellationToken stopping)
    {
        delivery.IsPreparing = true;
        // New tables are committed first, because all other handlers would wait for the transaction that creates them.
        var tables = Table.ListFor([transaction]);
        if (tables.Except(existing).Any())
        {
            await database.CommitAsync(statements => statements.EnsureTablesAsync(tables), stopping).ConfigureAwait(false);
            existing = tables;
        }
        await database.TransactAsync(open => ProcessAsync(transaction, delivery, open, stopping), stopping).ConfigureAwait(false);
    }

    private async Task ProcessAsync(Transaction transaction, HandlerDelivery delivery, DbTransaction open, CancellationToken stopping)
    {
        List<Transaction> fresh;
        try
        {
            fresh = await new Processed(open, delivery, stopping).RecordNewAsync([transaction]).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            (existing, delivery.IsFatal) = ([], error is NotSupportedException);
            throw;
        }
        delivery.NoteDatabaseReady();
        // Once the handler has begun, its work is committed even if the consumer stops.
        var records = new Processed(open, delivery, CancellationToken.None);
        if (fresh.Count > 0)
        {
            delivery.IsPreparing = false;
            await handler(transaction, open).ConfigureAwait(false);
        }
        if (delivery.Failure is not null)
        {
            return;
        }
        try
        {
            await records.VerifyAsync().ConfigureAwait(false);
        }
        catch (Exception error) when (error is DbException or InvalidOperationException)
        {
            throw new InvalidOperationException(
                $"the database transaction is aborted or has ended: a handler must not commit, nor hide database errors ({error.Message})", error);
        }
        await open.CommitAsync(CancellationToken.None).ConfigureAwait(false);
    }
}
