using System.Diagnostics;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Sorcha.PeerNetwork;

/// <summary>A request. <c>Wait</c> is how long the peer may take on purpose.</summary>
internal sealed record Request(HttpMethod Method, string Path, TimeSpan Wait = default, Source? Body = null, string? Key = null);

/// <summary>
/// Sends one request at a time to the peer that its <see cref="Route"/> names. It has a handler of its own, because each TCP connection
/// to one address may lead to another peer.
/// </summary>
internal sealed class Connection(Endpoint endpoint, string? address = null) : IDisposable
{
    // clients/README.md explains these times, which are the same in all client libraries.
    private static readonly TimeSpan ConnectTimeoutMin = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan ConnectTimeoutMax = TimeSpan.FromSeconds(10);

    private HttpMessageInvoker? http;
    private TimeSpan connectTimeout;

    // Of the last request: when it began, the token, the status or 0, and the peer that a 421 has named.
    private long began;
    private string token = "";
    private int status;
    private string? servedBy;

    public Endpoint Endpoint => endpoint;

    public Route Route { get; } = new(endpoint, address);

    /// <summary>The next request connects again.</summary>
    public void Dispose()
    {
        http?.Dispose();
        http = null;
    }

    /// <summary>Makes one attempt, and returns the body of the answer if the peer accepts the request.</summary>
    public async Task<Answer> SendAsync(Request request, CancellationToken cancellation)
    {
        (began, token, status, servedBy) = (Stopwatch.GetTimestamp(), endpoint.ReadToken(), 0, null);
        var silence = Route.Silence + request.Wait;
        using var watchdog = CancellationTokenSource.CreateLinkedTokenSource(cancellation);
        watchdog.CancelAfter(silence);
        using var message = new HttpRequestMessage(request.Method, Route.Address + request.Path);
        message.Content = request.Body?.ToContent(watchdog, silence);
        if (token.Length > 0)
        {
            message.Headers.TryAddWithoutValidation("Authorization", $"Bearer {token}");
        }
        if (request.Key is not null)
        {
            message.Headers.TryAddWithoutValidation("Idempotency-Key", request.Key);
        }
        HttpResponseMessage response;
        try
        {
            response = await (http ??= CreateHttp()).SendAsync(message, watchdog.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is HttpRequestException or IOException or OperationCanceledException)
        {
            Dispose();
            cancellation.ThrowIfCancellationRequested();
            request.Body?.ThrowIfUnreadable();
            throw Explain(error, watchdog.IsCancellationRequested);
        }
        var answer = new Answer(await response.Content.ReadAsStreamAsync(CancellationToken.None).ConfigureAwait(false), silence);
        if ((status = (int)response.StatusCode) < 400)
        {
            return answer;
        }
        var problem = await ReadProblemAsync(answer, cancellation).ConfigureAwait(false);
        var reason = problem?.Detail ?? $"{status} {response.ReasonPhrase}";
        if (status == 421 && endpoint.IsSecure)
        {
            servedBy = problem?.Peer;
        }
        // With these the peer is busy, stops, or has no room at the moment.
        else if (status is not (408 or 429 or 502 or 503 or 504 or 507))
        {
            throw new RefusedException(status, reason);
        }
        throw new UnavailableException(reason) { RetryAfter = response.Headers.RetryAfter?.Delta ?? TimeSpan.Zero };
    }

    /// <summary>Like <see cref="SendAsync"/>, and parses the answer. One that ends early or is not a peer's counts as no answer.</summary>
    public async Task<T> CallAsync<T>(Request request, JsonTypeInfo<T> type, CancellationToken cancellation)
    {
        using var answer = await SendAsync(request, cancellation).ConfigureAwait(false);
        try
        {
            return await JsonSerializer.DeserializeAsync(answer, type, cancellation).ConfigureAwait(false) ?? throw new JsonException();
        }
        catch (Exception error) when (error is IOException or JsonException)
        {
            var problem = error is IOException ? error.Message : "check that the address is that of a peer";
            throw new UnavailableException($"the peer's answer cannot be read: {problem}", error);
        }
    }

    /// <summary>Repeats an attempt while its error is temporary, for at most <paramref name="patience"/>.</summary>
    public async Task<T> RetryAsync<T>(TimeSpan patience, Func<Task<T>> attempt, CancellationToken cancellation, Func<bool>? canRepeat = null)
    {
        for (var first = Stopwatch.GetTimestamp(); ;)
        {
            try
            {
                var result = await attempt().ConfigureAwait(false);
                Route.EndOutage();
                return result;
            }
            catch (PeerException error)
            {
                var left = patience - Stopwatch.GetElapsedTime(first);
                if (PrepareRetry(error) is not { } pause || left <= TimeSpan.Zero || canRepeat?.Invoke() == false)
                {
                    throw;
                }
                await Task.Delay(pause < left ? pause : left, cancellation).ConfigureAwait(false);
            }
        }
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
        finally
        {
            answer.Dispose();
        }
    }

    /// <summary>Returns the pause before the next attempt, if one may succeed.</summary>
    private TimeSpan? PrepareRetry(PeerException error)
    {
        if (error is not UnavailableException unavailable)
        {
            Route.EndOutage();
            return status == 401 && endpoint.ReadToken() != token ? TimeSpan.Zero : null;
        }
        var (pause, reconnects) = Route.Recover(unavailable, status, servedBy);
        if (reconnects)
        {
            Dispose();
        }
        return pause;
    }

    private PeerException Explain(Exception error, bool isSilent)
    {
        var problem = error.GetBaseException().Message;
        if (isSilent)
        {
            Route.AllowLongerSilence();
            problem = "it is silent for too long";
        }
        else if (error is OperationCanceledException)
        {
            endpoint.ConnectTimeout = 1.5 * connectTimeout;
        }
        // The name of a peer that is gone may lead to another server for a while.
        return error.InnerException is AuthenticationException { InnerException: null } untrusted && !Route.IsRedirected
            ? new CertificateException(Route.Address, untrusted)
            : new UnavailableException($"the peer does not answer: {Route.Address}: {problem}", error);
    }

    private HttpMessageInvoker CreateHttp()
    {
        var handler = new SocketsHttpHandler { AllowAutoRedirect = false, UseCookies = false, UseProxy = false };
        if (endpoint.IsSecure)
        {
            // Connecting to a dead machine hangs, so the timeout is short. It adapts to a slow network.
            connectTimeout = TimeSpan.FromTicks(Math.Clamp(endpoint.ConnectTimeout.Ticks, ConnectTimeoutMin.Ticks, ConnectTimeoutMax.Ticks));
            handler.ConnectTimeout = connectTimeout;
            handler.PlaintextStreamFilter = (connected, _) =>
            {
                endpoint.ConnectTimeout = 4 * Stopwatch.GetElapsedTime(began);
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
