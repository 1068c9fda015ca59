using System.Runtime.CompilerServices;
using System.Text;

namespace Sorcha.PeerNetwork;

/// <summary>A client of a Sorcha network. It talks to one peer at a time; any number of threads may use it.</summary>
public sealed class PeerClient : IDisposable
{
    private const string DefaultAddress = "127.0.0.1:7451";

    private readonly Endpoint endpoint;
    private readonly Pool pool;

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
        var connection = pool.Acquire();
        try
        {
            var receipt = await new Submission(connection, source, options ?? new()).SendAsync(cancellationToken).ConfigureAwait(false);
            pool.Release(connection);
            return receipt;
        }
        catch
        {
            connection.Dispose();
            source.Rewind();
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
    /// Every transaction, one at a time, until it is cancelled. The peer keeps the place under the name of the cursor. A transaction counts
    /// as processed when the next one is asked for, unless its <see cref="Transaction.Fail"/> was called.
    /// </summary>
    public async IAsyncEnumerable<Transaction> SubscribeAsync(
        string cursor, SubscribeOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await foreach (var run in ConsumeAsync(cursor, options, options?.Size ?? 100, 1, cancellationToken).ConfigureAwait(false))
        {
            yield return run[0];
        }
    }

    /// <summary>
    /// Every transaction, in batches, until it is cancelled. Several programs may use the same cursor: each batch goes to one of them, and
    /// to another one if that one fails.
    /// </summary>
    public IAsyncEnumerable<Batch> BatchesAsync(string cursor, SubscribeOptions? options = null, CancellationToken cancellationToken = default) =>
        ConsumeAsync(cursor, options, options?.Size ?? 1000, int.MaxValue, cancellationToken);

    /// <summary>Closes the connections that are kept for later submissions.</summary>
    public void Dispose() => pool.Dispose();

    private async IAsyncEnumerable<Batch> ConsumeAsync(
        string cursor, SubscribeOptions? options, int size, int runMax, [EnumeratorCancellation] CancellationToken cancellation)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(size);
        using var connection = new Connection(endpoint);
        await foreach (var run in new Consumer(connection, cursor, options ?? new()).RunAsync(size, runMax, cancellation).ConfigureAwait(false))
        {
            yield return run;
        }
    }
}
