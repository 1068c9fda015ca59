using System.Data.Common;

namespace Sorcha.PeerNetwork;

/// <summary>
/// Records in the application's database which cursor has processed which transaction. The tables are the same in all client libraries;
/// clients/README.md describes them.
/// </summary>
internal sealed class Processed(DbTransaction database, Delivery delivery, CancellationToken cancellation)
{
    private const string AddId = "INSERT INTO sorcha_processed (id) VALUES (@p1) ON CONFLICT DO NOTHING";
    private const string AddFirstCursor = "INSERT INTO sorcha_processed_by (id, cursor_name) VALUES (@p1, @p2) ON CONFLICT DO NOTHING";

    // Npgsql sends strings as TEXT, with which PostgreSQL would not use the index of the ids.
    private const string FindCursor =
        "UPDATE sorcha_processed_by SET id = id WHERE id = CAST(@p1 AS CHAR(64)) AND cursor_name IN (@p2, @p3)";
    private const string AddFurtherCursor = "INSERT INTO sorcha_processed_by (id, cursor_name)"
        + " SELECT id, @p1 FROM sorcha_processed_by WHERE id = CAST(@p2 AS CHAR(64)) ON CONFLICT DO NOTHING";

    /// <summary>Changes no row for a duplicate, and one for a new key or for its reuse after the peer has forgotten it.</summary>
    private const string AddKey = "INSERT INTO sorcha_processed_keys (key_hash, cursor_name, published_ms) VALUES (@p1, @p2, @p3)"
        + " ON CONFLICT (key_hash, cursor_name) DO UPDATE SET published_ms = excluded.published_ms"
        + " WHERE abs(excluded.published_ms - sorcha_processed_keys.published_ms) >= @p4";

    private const string ForgetKey = "DELETE FROM sorcha_processed_keys WHERE key_hash = @p1 AND cursor_name = @p2 AND published_ms = @p3";
    private const string ForgetId = "DELETE FROM sorcha_processed WHERE id = CAST(@p1 AS CHAR(64))"
        + " AND NOT EXISTS (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id AND cursor_name <> @p2)";
    private const string ForgetCursor = "DELETE FROM sorcha_processed_by WHERE id = CAST(@p1 AS CHAR(64)) AND cursor_name = @p2";

    private readonly Statements statements = new(database, cancellation);

    /// <summary>Records and returns the transactions that their cursor has not processed. The tables must exist.</summary>
    public async Task<List<Transaction>> RecordNewAsync(IReadOnlyList<Transaction> transactions)
    {
        await statements.ExecuteAsync("SAVEPOINT sorcha_once").ConfigureAwait(false);
        // All workers lock rows in one order, first the ids and then the keys, so that they cannot deadlock.
        var fresh = await RecordIdsAsync(transactions.OrderBy(each => each.Id, StringComparer.Ordinal)).ConfigureAwait(false);
        foreach (var transaction in transactions.OrderBy(each => each.KeyHash, StringComparer.Ordinal).Where(fresh.Contains))
        {
            var submittedMs = transaction.SubmittedMs;
            if (transaction.KeyHash is { } hash
                && !await ChangesRowsAsync(AddKey, hash, delivery.Cursor, submittedMs, delivery.DuplicateWindowMs).ConfigureAwait(false))
            {
                fresh.Remove(transaction);
            }
        }
        return [.. transactions.Where(fresh.Contains)];
    }

    /// <summary>Throws if the database transaction was aborted. PostgreSQL would answer its commit with a silent rollback.</summary>
    public Task VerifyAsync() => statements.ExecuteAsync("RELEASE SAVEPOINT sorcha_once");

    private async Task<HashSet<Transaction>> RecordIdsAsync(IEnumerable<Transaction> transactions)
    {
        var (fresh, withoutCursor, cursor) = (new HashSet<Transaction>(), 0, delivery.Cursor);
        foreach (var transaction in transactions)
        {
            var id = transaction.Id;
            if (!await TryAddIdAsync(id).ConfigureAwait(false))
            {
                // The second name is the cursor's without an application, from before the peer named one.
                if (await ChangesRowsAsync(FindCursor, id, cursor, cursor[(cursor.LastIndexOf(':') + 1)..]).ConfigureAwait(false))
                {
                    continue;
                }
                // Another cursor may just have pruned the id.
                if (!await ChangesRowsAsync(AddFurtherCursor, cursor, id).ConfigureAwait(false) && !await TryAddIdAsync(id).ConfigureAwait(false))
                {
                    withoutCursor++;
                    continue;
                }
            }
            fresh.Add(transaction);
        }
        if (withoutCursor > 0)
        {
            delivery.Endpoint.Warn($"once skips {withoutCursor} transactions that sorcha_processed lists without a cursor:"
                + " if another application processed them, assign them to its cursor as clients/README.md shows");
        }
        return fresh;
    }

    /// <summary>Records a transaction again, unless the database transaction has ended.</summary>
    public bool TryRestore(Transaction transaction) =>
        // A driver may keep the connection of a transaction that has ended, but PostgreSQL then refuses a savepoint.
        TryExecute(database, "SAVEPOINT sorcha") && TryExecute(database, "RELEASE SAVEPOINT sorcha")
        && TryExecute(database, AddId, transaction.Id)
        && TryExecute(database, AddFirstCursor, transaction.Id, delivery.Cursor)
        && (transaction.KeyHash is not { } hash
            || TryExecute(database, AddKey, hash, delivery.Cursor, transaction.SubmittedMs, delivery.DuplicateWindowMs));

    /// <summary>Deletes a record within the database transaction, or without one if that has ended.</summary>
    public bool TryForget(Transaction transaction)
    {
        bool TryWithin(DbTransaction? open) =>
            (transaction.KeyHash is not { } hash
                || TryExecute(open, ForgetKey, hash, delivery.Cursor, transaction.SubmittedMs))
            && TryExecute(open, ForgetId, transaction.Id, delivery.Cursor)
            && TryExecute(open, ForgetCursor, transaction.Id, delivery.Cursor);
        return TryWithin(database) || TryWithin(null);
    }

    /// <summary>Takes back the records and all that was written since, unless the database transaction has ended.</summary>
    public bool TryRollBack()
    {
        // In PostgreSQL an unknown savepoint would abort a later transaction of the program.
        var isGuarded = TryExecute(database, "SAVEPOINT sorcha");
        var isDone = TryExecute(database, "ROLLBACK TO SAVEPOINT sorcha_once");
        if (isGuarded && !isDone)
        {
            TryExecute(database, "ROLLBACK TO SAVEPOINT sorcha");
        }
        return isDone;
    }

    /// <summary>Blocks, because <c>Fail</c> is synchronous and the statement must precede the program's commit.</summary>
    private bool TryExecute(DbTransaction? open, string statement, params object[] values)
    {
        try
        {
            if (open is { Connection: null })
            {
                return false;
            }
            using var command = Statements.CreateCommand(statements.Connection, open, statement, values);
            command.ExecuteNonQuery();
            return true;
        }
        catch (Exception error) when (error is DbException or InvalidOperationException)
        {
            return false;
        }
    }

    private async Task<bool> TryAddIdAsync(string id)
    {
        var isNew = await ChangesRowsAsync(AddId, id).ConfigureAwait(false);
        if (isNew)
        {
            await ChangesRowsAsync(AddFirstCursor, id, delivery.Cursor).ConfigureAwait(false);
        }
        return isNew;
    }

    private async Task<bool> ChangesRowsAsync(string statement, params object[] values) =>
        await statements.CountChangesAsync(statement, values).ConfigureAwait(false) > 0;
}
