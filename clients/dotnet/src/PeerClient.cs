using System.Collections.Concurrent;
using System.Data.Common;
using System.Runtime.CompilerServices;
using System.Text;

namespace Sorcha.PeerNetwork;

/// <summary>A client of a Sorcha network. It talks to one peer at a time; any number of threads may use it.</summary>
public sealed class PeerClient : IDisposable
{
    private const string DefaultAddress = "127.0.0.1:7451";

    private readonly Endpoint endpoint;
    private readonly Pool pool;

    /// <summary>The connections of fetches by cursor, because different peers may serve the cursors.</summary>
    private readonly ConcurrentDictionary<string, Pool> fetchPools = new();

    /// <summary>Shutdown replaces it, so that running handlers can still submit.</summary>
    private CancellationTokenSource closing = new();
    private volatile bool isShutDown;

    /// <summary>A client of the peer at <c>HOST:PORT</c>, or of the peers at one or more <c>https://HOST:PORT</c> with commas between them.</summary>
    /// <exception cref="ArgumentException">The address, the roots or the token cannot be used.</exception>
    public PeerClient(string address = DefaultAddress, PeerOptions? options = null)
    {
        endpoint = new Endpoint(address, options ?? new PeerOptions());
        pool = new Pool(endpoint);
    }

    /// <summary>The client that SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA and SORCHA_CA_FILE describe.</summary>
    /// <param name="onWarning">As <see cref="PeerOptions.OnWarning"/>.</param>
    public static PeerClient FromEnvironment(Action<string>? onWarning = null)
    {
        static string? Get(string name) => Environment.GetEnvironmentVariable(name) is { Length: > 0 } value ? value : null;
        return new PeerClient(Get("SORCHA_API") ?? DefaultAddress, new PeerOptions
        {
            Token = Get("SORCHA_TOKEN"),
            TokenFile = Get("SORCHA_TOKEN_FILE"),
            CA = Get("SORCHA_CA"),
            CAFile = Get("SORCHA_CA_FILE"),
            OnWarning = onWarning,
        });
    }

    /// <summary>Publishes a transaction, once. A stream that cannot seek is sent only once, even if the peer is busy.</summary>
    /// <exception cref="ArgumentException">The stream is null, cannot be read, or is at its end.</exception>
    /// <exception cref="PendingException">It is stored, but too few other peers hold it.</exception>
    /// <exception cref="RefusedException">It is not stored.</exception>
    /// <exception cref="UnavailableException">It may be stored: submit it again with the same key.</exception>
    /// <exception cref="CertificateException">The server is not the peer.</exception>
    public async Task<Receipt> SubmitAsync(Stream body, SubmitOptions? options = null, CancellationToken cancellationToken = default)
    {
        var source = Source.Open(body);
        options ??= new();
        var shared = new SubmitManyOptions { Ack = options.Ack, AckOutside = options.AckOutside, Wait = options.Wait, Patience = options.Patience };
        var item = new SubmissionState(options.Register, options.Key, options.Headers, options.Private);
        using var call = LinkToClosing(cancellationToken);
        try
        {
            return await pool.UseAsync(connection => new Submitter(connection, shared).SendAsync(item, source, call.Token), call.Token)
                .ConfigureAwait(false);
        }
        catch (Exception error)
        {
            source.Rewind();
            ThrowIfCancelledByCaller(error, cancellationToken);
            throw;
        }
    }

    /// <summary>Publishes bytes as a transaction, once.</summary>
    public Task<Receipt> SubmitAsync(byte[] body, SubmitOptions? options = null, CancellationToken cancellationToken = default) =>
        SubmitAsync(new MemoryStream(body ?? throw Source.NullBody(nameof(body)), writable: false), options, cancellationToken);

    /// <summary>Publishes a text in UTF-8 as a transaction, once.</summary>
    public Task<Receipt> SubmitAsync(string body, SubmitOptions? options = null, CancellationToken cancellationToken = default) =>
        SubmitAsync(Encoding.UTF8.GetBytes(body ?? throw Source.NullBody(nameof(body))), options, cancellationToken);

    /// <summary>
    /// Publishes any number of transactions in order, many with each request, and returns a result for each. Check every result: the
    /// refusal of one submission neither throws nor affects the others.
    /// </summary>
    public async Task<IReadOnlyList<SubmitResult>> SubmitManyAsync(
        IEnumerable<Submission> submissions, SubmitManyOptions? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(submissions);
        using var call = BeginCall(cancellationToken);
        return await pool.UseAsync(connection => new BulkSubmitter(connection, options ?? new()).SendAsync(submissions, call.Token), call.Token)
            .ConfigureAwait(false);
    }

    /// <summary>
    /// Calls the handler for every transaction of the cursor. Returning acknowledges the transaction, and throwing makes it come again.
    /// After cancellation or <see cref="Shutdown"/>, it waits for the running handlers, reports their results, and returns normally.
    /// </summary>
    /// <exception cref="RefusedException">No peer accepts the token or the options.</exception>
    /// <exception cref="MissedException">Transactions were removed, and <see cref="CursorOptions.OnMissed"/> is not set.</exception>
    public Task ConsumeAsync(
        string cursor, Func<Transaction, Task> handler, ConsumeOptions? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(handler);
        return DispatchAsync(cursor, (transaction, _, _) => handler(transaction), options, cancellationToken);
    }

    /// <summary>
    /// Consumes every transaction exactly once for a SQLite or PostgreSQL database. The handler stores its results with the database
    /// transaction that it gets. The library commits when the handler returns, and rolls back when it throws.
    /// </summary>
    public Task ConsumeAsync(
        string cursor, DbDataSource database, Func<Transaction, DbTransaction, Task> handler, ConsumeOptions? options = null,
        CancellationToken cancellationToken = default) =>
        DispatchAsync(cursor, new DatabaseHandler(new(database), handler).HandleAsync, options, cancellationToken);

    /// <summary>Consumes every transaction exactly once with a single connection, which allows no concurrency.</summary>
    public Task ConsumeAsync(
        string cursor, DbConnection database, Func<Transaction, DbTransaction, Task> handler, ConsumeOptions? options = null,
        CancellationToken cancellationToken = default) =>
        options is { Concurrency: > 1 }
            ? throw new ArgumentException($"a concurrency of {options.Concurrency} needs several connections: pass a DbDataSource", nameof(database))
            : DispatchAsync(cursor, new DatabaseHandler(new(database), handler).HandleAsync, options, cancellationToken);

    /// <summary>
    /// Takes one batch, which is empty if nothing comes within <see cref="FetchOptions.Timeout"/>. Call <see cref="Transaction.Ack"/> or
    /// <see cref="Transaction.Fail"/> for each transaction, and dispose of the batch.
    /// </summary>
    /// <exception cref="UnavailableException">No peer has answered in time.</exception>
    public async Task<FetchedBatch> FetchAsync(string cursor, FetchOptions? options = null, CancellationToken cancellationToken = default)
    {
        var closed = closing.Token;
        using var call = BeginCall(cancellationToken);
        var connections = fetchPools.GetOrAdd(cursor, _ => new Pool(endpoint));
        return await new Fetcher(connections, cursor, options ?? new(), closed).FetchAsync(call.Token).ConfigureAwait(false);
    }

    /// <summary>
    /// Every transaction, one at a time, until it is cancelled. The peer keeps the place under the name of the cursor. A transaction counts
    /// as processed when the next one is asked for, unless its <see cref="Transaction.Fail"/> was called.
    /// </summary>
    public async IAsyncEnumerable<Transaction> SubscribeAsync(
        string cursor, SubscribeOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await foreach (var run in LoopAsync(cursor, options, options?.Size ?? 100, 1, cancellationToken).ConfigureAwait(false))
        {
            yield return run[0];
        }
    }

    /// <summary>
    /// Every transaction, in batches, until it is cancelled. Several programs may use the same cursor: each batch goes to one of them, and
    /// to another one if that one fails.
    /// </summary>
    public IAsyncEnumerable<Batch> BatchesAsync(string cursor, SubscribeOptions? options = null, CancellationToken cancellationToken = default) =>
        LoopAsync(cursor, options, options?.Size ?? 1000, int.MaxValue, cancellationToken);

    /// <summary>Reads the state of a cursor, such as its lag.</summary>
    /// <exception cref="RefusedException">With the status 404: no consumer has used the cursor yet.</exception>
    public Task<CursorInfo> GetCursorAsync(string cursor, CancellationToken cancellationToken = default) =>
        CallCursorAsync(cursor, calls => calls.GetAsync(), cancellationToken);

    /// <summary>Moves a cursor to <c>earliest</c>, <c>latest</c>, or a time such as <c>2026-01-31T12:00:00Z</c>.</summary>
    public Task<CursorInfo> MoveCursorAsync(string cursor, string to, CancellationToken cancellationToken = default) =>
        CallCursorAsync(cursor, calls => calls.MoveAsync(to), cancellationToken);

    /// <summary>Moves a cursor, so that it continues with the transactions that the peer received at this time or later.</summary>
    public Task<CursorInfo> MoveCursorAsync(string cursor, DateTimeOffset to, CancellationToken cancellationToken = default) =>
        MoveCursorAsync(cursor, FormattableString.Invariant($"{to.UtcDateTime:yyyy-MM-dd'T'HH:mm:ss.fff'Z'}"), cancellationToken);

    /// <summary>Deletes a cursor, and ends its consumers.</summary>
    /// <exception cref="RefusedException">With the status 404: there is no such cursor.</exception>
    public Task DeleteCursorAsync(string cursor, CancellationToken cancellationToken = default) =>
        CallCursorAsync(cursor, calls => calls.DeleteAsync(), cancellationToken);

    /// <summary>
    /// Creates a private register whose only member and owner is the peer, and returns its full name. It needs the administrator's rights,
    /// which every caller of <c>sorcha-peer dev</c> has.
    /// </summary>
    public async Task<string> CreateRegisterAsync(string name, CancellationToken cancellationToken = default)
    {
        using var call = BeginCall(cancellationToken);
        using var connection = new Connection(endpoint);
        Task<RegisterName> CreateAsync()
        {
            var body = Source.FromJson(new RegisterName(name), Answers.Default.RegisterName);
            return connection.CallAsync(new Request(HttpMethod.Post, "/v1/registers", Body: body), Answers.Default.RegisterName, call.Token);
        }
        return (await connection.RetryAsync(Route.FailoverPeriod, CreateAsync, call.Token).ConfigureAwait(false)).Name;
    }

    /// <summary>
    /// Deletes a cursor's old records of processed transactions from the database, and returns their number. Call this daily.
    /// A record stays while the peer has its transaction, and for at least <paramref name="olderThan"/> after the first call that sees it.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The age is too short to recognise duplicates.</exception>
    public Task<long> PruneAsync(DbDataSource database, string cursor, TimeSpan olderThan, CancellationToken cancellationToken = default) =>
        PruneAsync(new ApplicationDatabase(database), cursor, olderThan, cancellationToken);

    /// <inheritdoc cref="PruneAsync(DbDataSource, string, TimeSpan, CancellationToken)"/>
    public Task<long> PruneAsync(DbConnection database, string cursor, TimeSpan olderThan, CancellationToken cancellationToken = default) =>
        PruneAsync(new ApplicationDatabase(database), cursor, olderThan, cancellationToken);

    /// <summary>
    /// Cancels the running calls, sends the results of open fetched batches, and closes the connections. It does not wait for handlers:
    /// await the task of <c>ConsumeAsync</c> for that. Later calls throw <see cref="ObjectDisposedException"/>, except for
    /// <c>SubmitAsync</c> and subscriptions.
    /// </summary>
    public void Shutdown()
    {
        isShutDown = true;
        Interlocked.Exchange(ref closing, new()).Cancel();
        Dispose();
    }

    /// <summary>Closes the connections that are kept for later calls. Running calls go on: to end them, use <see cref="Shutdown"/>.</summary>
    public void Dispose()
    {
        pool.Dispose();
        foreach (var connections in fetchPools.Values)
        {
            connections.Dispose();
        }
    }

    /// <summary>Callers may compare the token of the exception with their own, which a linked token would not equal.</summary>
    private static void ThrowIfCancelledByCaller(Exception error, CancellationToken cancellation)
    {
        if (error is OperationCanceledException && cancellation.IsCancellationRequested)
        {
            throw new TaskCanceledException(error.Message, error, cancellation);
        }
    }

    private CancellationTokenSource LinkToClosing(CancellationToken cancellation) =>
        CancellationTokenSource.CreateLinkedTokenSource(cancellation, closing.Token);

    private CancellationTokenSource BeginCall(CancellationToken cancellation)
    {
        // The token is read first, so that a concurrent Shutdown either cancels it or is noticed.
        var closed = Volatile.Read(ref closing).Token;
        ObjectDisposedException.ThrowIf(isShutDown, this);
        return CancellationTokenSource.CreateLinkedTokenSource(cancellation, closed);
    }

    private async Task DispatchAsync(string cursor, Handler handler, ConsumeOptions? options, CancellationToken cancellation)
    {
        options ??= new();
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(options.Concurrency);
        using var call = BeginCall(cancellation);
        using var dispatcher = new Dispatcher(endpoint, cursor, handler, options, call);
        await dispatcher.RunAsync().ConfigureAwait(false);
    }

    private async Task<T> CallCursorAsync<T>(string cursor, Func<CursorCalls, Task<T>> send, CancellationToken cancellation)
    {
        using var call = BeginCall(cancellation);
        return await pool.UseAsync(connection => send(new CursorCalls(connection, cursor, call.Token)), call.Token).ConfigureAwait(false);
    }

    private async Task<long> PruneAsync(ApplicationDatabase database, string cursor, TimeSpan olderThan, CancellationToken cancellation)
    {
        using var call = BeginCall(cancellation);
        var empty = await CallCursorAsync(cursor, calls => calls.TakeNothingAsync(), call.Token).ConfigureAwait(false);
        using var connection = new Connection(endpoint);
        var pruner = new Pruner(database, connection, empty.Cursor ?? cursor, call.Token);
        return await pruner.PruneAsync(olderThan, TimeSpan.FromMilliseconds(empty.DuplicateWindowMs)).ConfigureAwait(false);
    }

    private async IAsyncEnumerable<Batch> LoopAsync(
        string cursor, SubscribeOptions? options, int size, int runMax, [EnumeratorCancellation] CancellationToken cancellation)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(size);
        using var call = LinkToClosing(cancellation);
        using var connection = new Connection(endpoint);
        var loop = new SubscriptionLoop(connection, cursor, options ?? new());
        var runs = loop.RunAsync(size, runMax, call.Token).GetAsyncEnumerator(call.Token);
        await using var disposal = runs.ConfigureAwait(false);
        while (true)
        {
            try
            {
                if (!await runs.MoveNextAsync().ConfigureAwait(false))
                {
                    yield break;
                }
            }
            catch (OperationCanceledException error)
            {
                ThrowIfCancelledByCaller(error, cancellation);
                throw;
            }
            yield return runs.Current;
        }
    }
}
