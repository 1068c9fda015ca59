using System.Data.Common;

namespace Sorcha.PeerNetwork;

/// <summary>Runs SQL in a transaction of SQLite or PostgreSQL. Parameters are named @p1, @p2 and so on.</summary>
internal sealed class Statements(DbTransaction database, CancellationToken cancellation)
{
    /// <summary>The SQLSTATE of PostgreSQL for a missing table. SQLite has none.</summary>
    private const string UndefinedTable = "42P01";

    public DbConnection Connection { get; } =
        database.Connection ?? throw new InvalidOperationException("the database transaction has ended: begin a new one");

    public static DbCommand CreateCommand(DbConnection connection, DbTransaction? open, string statement, params object[] values)
    {
        var command = connection.CreateCommand();
        (command.Transaction, command.CommandText) = (open, statement);
        foreach (var (index, value) in values.Index())
        {
            var parameter = command.CreateParameter();
            (parameter.ParameterName, parameter.Value) = ($"@p{index + 1}", value);
            command.Parameters.Add(parameter);
        }
        return command;
    }

    public async Task<int> ExecuteAsync(string statement, params object[] values)
    {
        using var command = CreateCommand(Connection, database, statement, values);
        return await command.ExecuteNonQueryAsync(cancellation).ConfigureAwait(false);
    }

    public async Task<int> CountChangesAsync(string statement, params object[] values) =>
        await ExecuteAsync(statement, values).ConfigureAwait(false) is >= 0 and var rows
            ? rows
            : throw new NotSupportedException("once needs a database driver that counts changed rows");

    public async Task<string?> ReadTextAsync(string query, params object[] values)
    {
        using var command = CreateCommand(Connection, database, query, values);
        return await command.ExecuteScalarAsync(cancellation).ConfigureAwait(false) as string;
    }

    /// <summary>Creates only missing tables, because PostgreSQL demands the right to create even with IF NOT EXISTS.</summary>
    public async Task EnsureTablesAsync(params Table[] tables)
    {
        foreach (var table in tables)
        {
            // In PostgreSQL the creation fails if another worker creates the table at the same time.
            if (!await HasTableAsync(table).ConfigureAwait(false)
                && await TryAsync($"CREATE TABLE IF NOT EXISTS {table.Name} ({table.Columns})").ConfigureAwait(false) is { } error
                && !await HasTableAsync(table).ConfigureAwait(false))
            {
                throw error;
            }
        }
    }

    /// <summary>Asks with an empty write, because SQLite does not wait for its lock in a transaction that began with a read.</summary>
    public async Task<bool> HasTableAsync(Table table) =>
        await TryAsync($"INSERT INTO {table.Name} SELECT * FROM {table.Name} WHERE 1 = 0").ConfigureAwait(false) switch
        {
            null => true,
            { SqlState: null or UndefinedTable } => false,
            var error => throw error,
        };

    /// <summary>Returns the error of a statement, and keeps the transaction usable.</summary>
    private async Task<DbException?> TryAsync(string statement)
    {
        DbException? failure = null;
        await ExecuteAsync("SAVEPOINT sorcha").ConfigureAwait(false);
        try
        {
            await ExecuteAsync(statement).ConfigureAwait(false);
        }
        catch (DbException error)
        {
            failure = error;
            await ExecuteAsync("ROLLBACK TO SAVEPOINT sorcha").ConfigureAwait(false);
        }
        await ExecuteAsync("RELEASE SAVEPOINT sorcha").ConfigureAwait(false);
        return failure;
    }
}
