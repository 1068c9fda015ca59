using System.Diagnostics;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json;

namespace Sorcha.PeerNetwork;

/// <summary>A request. <c>Wait</c> is how long the peer may take on purpose.</summary>
internal sealed record Request(HttpMethod Method, string Path, TimeSpan Wait = default, Source? Body = null, string? Key = null);

/// <summary>
/// One TCP connection, which is opened again when it has ended. It has a handler of its own, because each connection to one address may
/// lead to another peer.
/// </summary>
internal sealed class PeerLink(Endpoint endpoint, string address) : IDisposable
{
    /// <summary>An abandoned attempt to connect may go on beside the next request, and must not touch that request's watchdog.</summary>
    private static readonly HttpRequestOptionsKey<Watchdog> WatchdogKey = new(nameof(Watchdog));

    private readonly Line line = endpoint.Lines.GetOrAdd(address, _ => new Line());
    private HttpMessageInvoker? http;
    private Socket? socket;

    /// <summary>That of the last request.</summary>
    private Watchdog? current;
    private long began;

    public string Address => address;

    /// <summary>The last answer said that the peer has lost all other serving peers.</summary>
    public bool IsAlone { get; private set; }

    /// <summary>The next request connects again.</summary>
    public void Dispose()
    {
        http?.Dispose();
        // The handler would let an attempt to connect go on.
        socket?.Dispose();
        current?.Dispose();
        (http, IsAlone) = (null, false);
    }

    /// <summary>Makes one attempt, and returns the body of the answer if the peer accepts the request.</summary>
    public async Task<Answer> SendAsync(Request request, string token, TimeSpan silence, CancellationToken cancellation)
    {
        began = Stopwatch.GetTimestamp();
        current?.Dispose();
        var watchdog = current = new Watchdog(silence, line, socket);
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(cancellation, watchdog.Token);
        using var message = new HttpRequestMessage(request.Method, address + request.Path);
        message.Options.Set(WatchdogKey, watchdog);
        message.Content = request.Body?.ToContent(watchdog);
        if (token.Length > 0)
        {
            message.Headers.TryAddWithoutValidation("Authorization", $"Bearer {token}");
        }
        if (request.Key is not null)
        {
            message.Headers.TryAddWithoutValidation("Idempotency-Key", request.Key);
        }
        if (request.Body is not null && message.RequestUri?.Scheme == Uri.UriSchemeHttps)
        {
            // Lets consumers recognise a retry at another peer even if a peer's clock is wrong.
            message.Headers.TryAddWithoutValidation("Sorcha-Time", $"{DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()}");
        }
        HttpResponseMessage response;
        try
        {
            response = await (http ??= CreateHttp()).SendAsync(message, ended.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is HttpRequestException or IOException or OperationCanceledException)
        {
            Dispose();
            cancellation.ThrowIfCancellationRequested();
            request.Body?.ThrowIfUnreadable();
            throw Explain(error, watchdog);
        }
        watchdog.Pause();
        var answer = new Answer(await response.Content.ReadAsStreamAsync(CancellationToken.None).ConfigureAwait(false), watchdog);
        IsAlone = endpoint.IsSecure && response.Headers.TryGetValues("Sorcha-Alone", out var values) && values.Contains("true");
        var status = (int)response.StatusCode;
        if (status < 400)
        {
            return answer;
        }
        using var refusal = answer;
        var problem = await ReadProblemAsync(refusal, cancellation).ConfigureAwait(false);
        var reason = problem?.Detail ?? $"{status} {response.ReasonPhrase}";
        throw status == 421 && endpoint.IsSecure
            ? new UnavailableException(reason) { Status = status, ServedBy = problem?.Peer, IsInUse = problem?.InUse == true }
            : PeerException.FromStatus(status, reason, problem?.Field, response.Headers.RetryAfter?.Delta ?? TimeSpan.Zero);
    }

    private static async Task<Problem?> ReadProblemAsync(Answer answer, CancellationToken cancellation)
    {
        try
        {
            return await JsonSerializer.DeserializeAsync(answer, Answers.Default.Problem, cancellation).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or JsonException)
        {
            return null;
        }
    }

    private static Watchdog? FindWatchdog(HttpRequestMessage message) => message.Options.TryGetValue(WatchdogKey, out var watchdog) ? watchdog : null;

    private PeerException Explain(Exception error, Watchdog watchdog)
    {
        if (error.InnerException is AuthenticationException { InnerException: null } untrusted)
        {
            return new CertificateException(address, untrusted);
        }
        var isUnsent = error is HttpRequestException
        {
            HttpRequestError: HttpRequestError.NameResolutionError or HttpRequestError.ConnectionError or HttpRequestError.SecureConnectionError,
        };
        var isSilent = watchdog.HasExpired;
        var problem = isSilent ? "it is silent for too long" : error.GetBaseException().Message;
        if (isSilent && watchdog.ConnectTimeout is { } timeout)
        {
            endpoint.ConnectTimeout.NoteTimeout(timeout);
            return new UnavailableException($"the peer does not answer: {address}: no connection within {timeout.TotalMilliseconds:F0} ms", error);
        }
        return new UnavailableException($"the peer does not answer: {address}: {problem}", error) { IsSilent = isSilent, IsAnswerLost = !isUnsent };
    }

    private async ValueTask<Stream> ConnectAsync(SocketsHttpConnectionContext context, CancellationToken cancellation)
    {
        var opened = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        try
        {
            // Connecting to a dead machine hangs, so the timeout is short. It adapts to a slow network.
            FindWatchdog(context.InitialRequestMessage)?.NoteSocket(opened, endpoint.IsSecure ? endpoint.ConnectTimeout.BeginAttempt() : null);
            socket = opened;
            await opened.ConnectAsync(context.DnsEndPoint, cancellation).ConfigureAwait(false);
            return new NetworkStream(opened, ownsSocket: true);
        }
        catch
        {
            opened.Dispose();
            throw;
        }
    }

    private HttpMessageInvoker CreateHttp()
    {
        var handler = new SocketsHttpHandler { AllowAutoRedirect = false, UseCookies = false, UseProxy = false, ConnectCallback = ConnectAsync };
        if (endpoint.IsSecure)
        {
            handler.PlaintextStreamFilter = (connected, _) =>
            {
                FindWatchdog(connected.InitialRequestMessage)?.NoteSocket(socket, connectTimeout: null);
                endpoint.ConnectTimeout.NoteSuccess(Stopwatch.GetElapsedTime(began));
                return ValueTask.FromResult(connected.PlaintextStream);
            };
        }
        if (endpoint.Roots is { } roots)
        {
            var policy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                RevocationMode = X509RevocationMode.NoCheck,
                DisableCertificateDownloads = true,
            };
            policy.CustomTrustStore.AddRange(roots);
            handler.SslOptions.CertificateChainPolicy = policy;
        }
        return new HttpMessageInvoker(handler);
    }
}
