using System.Collections.Concurrent;
using System.Data.Common;

namespace Sorcha.PeerNetwork;

/// <summary>Runs SQL in a transaction of SQLite or PostgreSQL. Parameters are named @p1, @p2 and so on.</summary>
internal sealed class Statements(DbTransaction database, CancellationToken cancellation)
{
    /// <summary>A SQLSTATE of PostgreSQL, which demands the right to create tables even with IF NOT EXISTS.</summary>
    private const string InsufficientPrivilege = "42501";

    /// <summary>The drivers that have reported it. Their refusals are then caught in the server, which would log each one.</summary>
    private static readonly ConcurrentDictionary<Type, bool> RefusedDrivers = new();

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

    /// <summary>A table later in the search path may be another tenant's. It counts only if the role cannot create its own.</summary>
    public async Task EnsureTablesAsync(params Table[] tables)
    {
        foreach (var table in tables)
        {
            var create = $"CREATE TABLE IF NOT EXISTS {table.Name} ({table.Columns})";
            var tolerant = $"DO $$ BEGIN {create}; EXCEPTION WHEN insufficient_privilege THEN"
                + $" IF to_regclass('{table.Name}') IS NULL THEN RAISE; END IF; END $$";
            // The first attempt also fails if another worker creates the table at the same time.
            if (await TryAsync(RefusedDrivers.ContainsKey(Connection.GetType()) ? tolerant : create).ConfigureAwait(false) is { } error)
            {
                var isRefused = error.SqlState == InsufficientPrivilege;
                if (isRefused)
                {
                    RefusedDrivers[Connection.GetType()] = true;
                }
                await ExecuteAsync(isRefused ? tolerant : create).ConfigureAwait(false);
            }
        }
    }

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
