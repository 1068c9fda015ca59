namespace Sorcha.PeerNetwork;

/// <summary>Deletes the old records of one cursor. It walks through the tables in pages, each in a database transaction of its own.</summary>
internal sealed class Pruner(ApplicationDatabase database, Connection connection, string cursor, CancellationToken cancellation)
{
    /// <summary>Few enough rows that consumers hardly wait for a page. Guess.</summary>
    private const string PageRows = "1000";

    /// <summary>The ids of a page from the peer become parameters of a statement, and old versions of SQLite accept 999.</summary>
    private const int StoredPageSize = 500;

    private const string FindOldStamp = "SELECT id FROM sorcha_processed_at WHERE cursor_name = @p1 AND processed_ms < @p2 LIMIT 1";
    private const string Renew = "UPDATE sorcha_processed_at SET processed_ms = @p2 WHERE cursor_name = @p1 AND id IN";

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
                $"an age of {olderThan} would let duplicates through: choose at least {2 * duplicateWindow}");
        }
        var nowMs = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        var (limitMs, deleted) = (nowMs - (long)olderThan.TotalMilliseconds, 0L);
        await database.CommitAsync(statements => statements.EnsureTablesAsync(Table.Ids, Table.Cursors, Table.Keys, Table.Stamps), cancellation)
            .ConfigureAwait(false);
        await VisitPagesAsync(Table.Cursors, FindIdPage, (statements, after, last) => statements.ExecuteAsync(Stamp, cursor, after, last, nowMs))
            .ConfigureAwait(false);
        string? oldId = null;
        await database.CommitAsync(async statements => oldId = await statements.ReadTextAsync(FindOldStamp, cursor, limitMs).ConfigureAwait(false), cancellation)
            .ConfigureAwait(false);
        if (oldId is null)
        {
            return 0;
        }
        var keyLimitMs = await RenewStampsAsync(nowMs).ConfigureAwait(false) - (long)olderThan.TotalMilliseconds;
        await VisitPagesAsync(Table.Cursors, FindIdPage, async (statements, after, last) =>
        {
            object[] old = [cursor, after, last, limitMs];
            await statements.ExecuteAsync(LockIds, old).ConfigureAwait(false);
            await statements.ExecuteAsync(DeleteIds, old).ConfigureAwait(false);
            deleted += await statements.CountChangesAsync(DeleteCursorRows, old).ConfigureAwait(false);
            await statements.ExecuteAsync($"DELETE {OldStamps}", old).ConfigureAwait(false);
        }).ConfigureAwait(false);
        await VisitPagesAsync(Table.Keys, FindKeyPage, (statements, after, last) => statements.ExecuteAsync(DeleteKeys, cursor, after, last, keyLimitMs))
            .ConfigureAwait(false);
        return deleted;
    }

    /// <summary>Restarts the age of the records whose transactions the peer has. Returns a time before their publication.</summary>
    private async Task<long> RenewStampsAsync(long nowMs)
    {
        var oldestMs = nowMs;
        var after = 0UL;
        Task<StoredPage> ReadPageAsync()
        {
            var request = new Request(HttpMethod.Get, $"/v1/transactions?after={after}&limit={StoredPageSize}");
            // A retry starts over, because it may reach another peer, which has other positions.
            after = 0;
            return connection.CallAsync(request, Answers.Default.StoredPage, cancellation);
        }
        async Task RenewAsync(Statements statements, StoredTransaction[] stored)
        {
            var renew = $"{Renew} ({string.Join(", ", stored.Select((_, index) => $"@p{index + 3}"))})";
            if (await statements.CountChangesAsync(renew, [cursor, nowMs, .. stored.Select(each => each.Id)]).ConfigureAwait(false) > 0)
            {
                oldestMs = Math.Min(oldestMs, stored.Min(each => each.PublishedUnixMs));
            }
        }
        while (true)
        {
            var page = await connection.RetryAsync(Route.FailoverPeriod, ReadPageAsync, cancellation).ConfigureAwait(false);
            if (page.Transactions.Length > 0)
            {
                await database.CommitAsync(statements => RenewAsync(statements, page.Transactions), cancellation).ConfigureAwait(false);
            }
            if (page.Next >= page.Head)
            {
                return oldestMs;
            }
            after = page.Next;
        }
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
