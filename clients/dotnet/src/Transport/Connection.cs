using System.Diagnostics;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Sorcha.PeerNetwork;

/// <summary>Sends one request at a time to the peer that its <see cref="Route"/> names, and retries there or at other peers.</summary>
internal sealed class Connection(Endpoint endpoint, string? address = null) : IDisposable
{
    private PeerLink? link;
    private PeerLink? lastSuccessful;
    private Task<PeerLink?>? search;
    private long? leftLonePeer;

    /// <summary>That of the last request.</summary>
    private string token = "";

    public Endpoint Endpoint => endpoint;

    public Route Route { get; } = new(endpoint, address);

    /// <summary>Set by a worker. Says whether it has a batch to resume.</summary>
    public Func<bool>? HoldsBatch { get; set; }

    /// <summary>A peer has served this consumer, so its settings are right, and it waits for such a peer to return.</summary>
    public bool IsEstablished { get; set; }

    /// <summary>Runs before an attempt that may reach another peer than the last successful one did.</summary>
    public Func<Task>? AfterMove { get; set; }

    /// <summary>The next request connects again.</summary>
    public void Dispose()
    {
        link?.Dispose();
        link = null;
        DiscardSearch();
    }

    /// <summary>Makes one attempt, and returns the body of the answer if the peer accepts the request.</summary>
    public async Task<Answer> SendAsync(Request request, CancellationToken cancellation)
    {
        var current = Route.Address;
        if (!endpoint.CheckedAddresses.ContainsKey(current))
        {
            PeerVersion.Check(current, await ReadVersionAsync(cancellation).ConfigureAwait(false));
            endpoint.CheckedAddresses[current] = true;
        }
        return await ExchangeAsync(request, cancellation).ConfigureAwait(false);
    }

    /// <summary>Like <see cref="SendAsync"/>, and parses the answer. One that ends early or is not a peer's counts as no answer.</summary>
    public async Task<T> CallAsync<T>(Request request, JsonTypeInfo<T> type, CancellationToken cancellation, Action<ReadOnlyMemory<byte>>? onPart = null)
    {
        using var answer = await SendAsync(request, cancellation).ConfigureAwait(false);
        answer.OnPart = onPart;
        try
        {
            return await JsonSerializer.DeserializeAsync(answer, type, cancellation).ConfigureAwait(false) ?? throw new JsonException();
        }
        catch (Exception error) when (error is IOException or JsonException)
        {
            var problem = error is IOException ? error.Message : "check that the address is that of a peer";
            throw new UnavailableException($"the peer's answer cannot be read: {problem}", error) { IsAnswerLost = true };
        }
    }

    /// <summary>Repeats an attempt while its error is temporary, for at most <paramref name="patience"/>, or while a fit peer may be left.</summary>
    public async Task<T> RetryAsync<T>(TimeSpan patience, Func<Task<T>> attempt, CancellationToken cancellation, Func<bool>? canRepeat = null)
    {
        var unfit = new UnfitPeers(endpoint, IsEstablished, reportsLostAnswers: patience != TimeSpan.MaxValue);
        for (var first = Stopwatch.GetTimestamp(); ; cancellation.ThrowIfCancellationRequested())
        {
            if (AfterMove is { } afterMove && link != lastSuccessful)
            {
                AfterMove = null;
                await afterMove().ConfigureAwait(false);
                AfterMove = afterMove;
            }
            try
            {
                var result = await attempt().ConfigureAwait(false);
                lastSuccessful = link;
                Route.EndOutage();
                return result;
            }
            catch (RefusedException refused) when (refused.Status == 401 && endpoint.ReadToken() != token && canRepeat?.Invoke() != false)
            {
                Route.EndOutage();
            }
            catch (PeerException error) when (endpoint.IsSecure && UnfitPeers.IsSymptom(error))
            {
                var isAnyLeft = unfit.NoteRefusal(error, Route);
                Route.SkipPeer();
                Dispose();
                if (!isAnyLeft || canRepeat?.Invoke() == false)
                {
                    Route.EndOutage();
                    throw unfit.ChooseError(error);
                }
            }
            catch (UnavailableException error)
            {
                unfit.NoteOutage(error, Route.Address);
                var (pause, reconnects) = Route.Recover(error, HoldsBatch?.Invoke() == true);
                if (reconnects)
                {
                    Dispose();
                }
                var left = patience - Stopwatch.GetElapsedTime(first);
                if (left <= TimeSpan.Zero || canRepeat?.Invoke() == false)
                {
                    throw unfit.ChooseError(error);
                }
                await Task.Delay(pause < left ? pause : left, cancellation).ConfigureAwait(false);
            }
            catch (PeerException)
            {
                Route.EndOutage();
                throw;
            }
        }
    }

    /// <summary>Returns whether this peer is alone and a linked one is ready for <see cref="MoveToLinkedPeer"/>.</summary>
    public async ValueTask<bool> FindLinkedPeerAsync(CancellationToken cancellation)
    {
        if (link?.IsAlone != true)
        {
            DiscardSearch();
            return false;
        }
        // The linked peer may have sent this connection back, or have refused its work.
        var hasJustLeft = leftLonePeer is { } left && Stopwatch.GetElapsedTime(left) < Route.FailoverWait;
        if (!hasJustLeft && search is null or { IsCompletedSuccessfully: true, Result: null })
        {
            search = endpoint.Finder.TryStart(Route.Address, token);
            await endpoint.Finder.WaitBrieflyAsync(search, cancellation).ConfigureAwait(false);
        }
        return search is { IsCompletedSuccessfully: true, Result: not null };
    }

    public void MoveToLinkedPeer()
    {
        if (search is { IsCompletedSuccessfully: true, Result: { } found })
        {
            link?.Dispose();
            (link, search, leftLonePeer) = (found, null, Stopwatch.GetTimestamp());
            Route.MoveTo(found.Address);
        }
    }

    public async ValueTask PreferLinkedPeerAsync(CancellationToken cancellation)
    {
        await FindLinkedPeerAsync(cancellation).ConfigureAwait(false);
        MoveToLinkedPeer();
    }

    private Task<Answer> ExchangeAsync(Request request, CancellationToken cancellation)
    {
        link ??= new PeerLink(endpoint, Route.Address);
        token = endpoint.ReadToken();
        return link.SendAsync(request, token, Route.Silence + request.Wait, cancellation);
    }

    /// <summary>Null if the answer has no version, or the request is refused for another reason than its token, as by a proxy.</summary>
    private async Task<string?> ReadVersionAsync(CancellationToken cancellation)
    {
        try
        {
            using var answer = await ExchangeAsync(new Request(HttpMethod.Get, "/v1/status"), cancellation).ConfigureAwait(false);
            return (await JsonSerializer.DeserializeAsync(answer, Answers.Default.PeerStatus, cancellation).ConfigureAwait(false))?.Version;
        }
        catch (Exception error) when (error is JsonException or RefusedException { Status: not 401 })
        {
            return null;
        }
        catch (IOException error)
        {
            throw new UnavailableException($"the peer's answer cannot be read: {error.Message}", error);
        }
        catch (UnavailableException error)
        {
            error.MarkUnsent();
            throw;
        }
    }

    private void DiscardSearch()
    {
        LinkedPeerFinder.Discard(search);
        search = null;
    }
}
