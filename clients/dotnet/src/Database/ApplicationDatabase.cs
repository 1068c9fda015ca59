using System.Data;
using System.Data.Common;

namespace Sorcha.PeerNetwork;

/// <summary>Begins transactions in the application's database, on connections of a data source or on a single connection.</summary>
internal sealed class ApplicationDatabase
{
    private readonly DbDataSource? source;
    private readonly DbConnection? single;

    public ApplicationDatabase(DbDataSource database) => source = database ?? throw new ArgumentNullException(nameof(database));

    public ApplicationDatabase(DbConnection database) => single = database ?? throw new ArgumentNullException(nameof(database));

    /// <summary>Runs the work in a new database transaction, and rolls back unless the work commits.</summary>
    public async Task TransactAsync(Func<DbTransaction, Task> work, CancellationToken cancellation)
    {
        using var own = source is null ? null : await source.OpenConnectionAsync(cancellation).ConfigureAwait(false);
        var connection = own ?? single!;
        if (connection.State is ConnectionState.Closed or ConnectionState.Broken)
        {
            await connection.CloseAsync().ConfigureAwait(false);
            await connection.OpenAsync(cancellation).ConfigureAwait(false);
        }
        var open = await connection.BeginTransactionAsync(cancellation).ConfigureAwait(false);
        await using (open.ConfigureAwait(false))
        {
            await work(open).ConfigureAwait(false);
        }
    }

    /// <summary>Runs statements of the library in a database transaction of their own, and commits.</summary>
    public Task CommitAsync(Func<Statements, Task> work, CancellationToken cancellation) => TransactAsync(
        async open =>
        {
            await work(new Statements(open, cancellation)).ConfigureAwait(false);
            await open.CommitAsync(cancellation).ConfigureAwait(false);
        },
        cancellation);
}
