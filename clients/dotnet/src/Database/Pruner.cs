namespace Sorcha.PeerNetwork;

/// <summary>Deletes the old records of one cursor. It walks through the tables in pages, each in a database transaction of its own.</summary>
internal sealed class Pruner(ApplicationDatabase database, string cursor, CancellationToken cancellation)
{
    /// <summary>Few enough rows that consumers hardly wait for a page. Guess.</summary>
    private const string PageRows = "1000";

    // @p1 is the cursor, a page reaches from after @p2 to @p3, and @p4 is a time. The casts let PostgreSQL use its indexes.
    private const string FindIdPage = "SELECT max(id) FROM (SELECT id FROM sorcha_processed_by"
        + $" WHERE cursor_name = @p1 AND id > CAST(@p2 AS CHAR(64)) ORDER BY id LIMIT {PageRows}) AS page";
    private const string Stamp = "INSERT INTO sorcha_processed_at (id, cursor_name, processed_ms) SELECT id, cursor_name, @p4 FROM sorcha_processed_by"
        + " WHERE cursor_name = @p1 AND id > CAST(@p2 AS CHAR(64)) AND id <= CAST(@p3 AS CHAR(64)) ORDER BY id ON CONFLICT DO NOTHING";
    private const string OldStamps = "FROM sorcha_processed_at WHERE cursor_name = @p1 AND id > @p2 AND id <= @p3 AND processed_ms < @p4";
    private const string IsOld = $"id IN (SELECT CAST(id AS CHAR(64)) {OldStamps})";

    /// <summary>Without the lock, two cursors that prune at once would each leave an id to the other.</summary>
    private const string LockIds = $"UPDATE sorcha_processed SET id = id WHERE {IsOld}";
    private const string DeleteIds = $"DELETE FROM sorcha_processed WHERE {IsOld}"
        + " AND EXISTS (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id AND cursor_name = @p1)"
        + " AND NOT EXISTS (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id AND cursor_name <> @p1)";
    private const string DeleteCursorRows = $"DELETE FROM sorcha_processed_by WHERE cursor_name = @p1 AND {IsOld}";

    private const string FindKeyPage = "SELECT max(key_hash) FROM (SELECT key_hash FROM sorcha_processed_keys"
        + $" WHERE cursor_name = @p1 AND key_hash > @p2 ORDER BY key_hash LIMIT {PageRows}) AS page";
    private const string DeleteKeys =
        "DELETE FROM sorcha_processed_keys WHERE cursor_name = @p1 AND key_hash > @p2 AND key_hash <= @p3 AND published_ms < @p4";

    /// <summary>Returns the number of transactions whose records it has deleted.</summary>
    public async Task<long> PruneAsync(TimeSpan olderThan, TimeSpan duplicateWindow)
    {
        if (olderThan < 2 * duplicateWindow)
        {
            throw new ArgumentOutOfRangeException(
                nameof(olderThan),
                $"an age of {olderThan} would let duplicates through: choose at least {2 * duplicateWindow}, and more than the peers' retention.age");
        }
        var nowMs = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        var (limitMs, deleted) = (nowMs - (long)olderThan.TotalMilliseconds, 0L);
        await database.CommitAsync(statements => statements.EnsureTablesAsync(Table.Ids, Table.Cursors, Table.Keys, Table.Stamps), cancellation)
            .ConfigureAwait(false);
        await VisitPagesAsync(Table.Cursors, FindIdPage, async (statements, after, last) =>
        {
            await statements.ExecuteAsync(Stamp, cursor, after, last, nowMs).ConfigureAwait(false);
            object[] old = [cursor, after, last, limitMs];
            await statements.ExecuteAsync(LockIds, old).ConfigureAwait(false);
            await statements.ExecuteAsync(DeleteIds, old).ConfigureAwait(false);
            deleted += await statements.CountChangesAsync(DeleteCursorRows, old).ConfigureAwait(false);
            await statements.ExecuteAsync($"DELETE {OldStamps}", old).ConfigureAwait(false);
        }).ConfigureAwait(false);
        await VisitPagesAsync(Table.Keys, FindKeyPage, (statements, after, last) => statements.ExecuteAsync(DeleteKeys, cursor, after, last, limitMs))
            .ConfigureAwait(false);
        return deleted;
    }

    private async Task VisitPagesAsync(Table table, string findPage, Func<Statements, string, string, Task> visit)
    {
        var last = "";
        while (last is { } after)
        {
            await database.CommitAsync(
                async statements =>
                {
                    // An empty write, because SQLite does not wait for its lock in a transaction that began with a read.
                    await statements.ExecuteAsync($"DELETE FROM {table.Name} WHERE 1 = 0").ConfigureAwait(false);
                    last = await statements.ReadTextAsync(findPage, cursor, after).ConfigureAwait(false);
                    if (last is not null)
                    {
                        await visit(statements, after, last).ConfigureAwait(false);
                    }
                },
                cancellation).ConfigureAwait(false);
        }
    }
}
