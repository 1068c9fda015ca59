using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>Searches the client's addresses for a peer that is not alone. While there is none, searches are rare and delay no call.</summary>
internal sealed class LinkedPeerFinder(Endpoint endpoint)
{
    // These times are guesses.
    private static readonly TimeSpan SearchPause = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan WaitMax = TimeSpan.FromSeconds(1);

    /// <summary>The next address is tried after this time, because connecting to a dead machine hangs. From RFC 8305.</summary>
    private static readonly TimeSpan ProbeDelay = TimeSpan.FromMilliseconds(250);

    private readonly Lock guard = new();
    private long started;
    private volatile bool hasFoundNone;

    /// <summary>Closes the connection that a search or probe yields.</summary>
    public static void Discard(Task<PeerLink?>? search) => search?.ContinueWith(
        done => done.Result?.Dispose(), CancellationToken.None, TaskContinuationOptions.OnlyOnRanToCompletion, TaskScheduler.Default);

    /// <summary>Starts a search unless one has just failed. It yields an open connection, because a Service may send the next one elsewhere.</summary>
    public Task<PeerLink?>? TryStart(string loneAddress, string token)
    {
        lock (guard)
        {
            if (hasFoundNone && Stopwatch.GetElapsedTime(started) < SearchPause)
            {
                return null;
            }
            started = Stopwatch.GetTimestamp();
        }
        return SearchAsync(loneAddress, token);
    }

    public async Task WaitBrieflyAsync(Task? search, CancellationToken cancellation)
    {
        if (search is not null && !hasFoundNone)
        {
            await search.WaitAsync(WaitMax, cancellation).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task<PeerLink?> SearchAsync(string loneAddress, string token)
    {
        var untried = new Queue<string>(endpoint.Addresses is [var only]
            ? Enumerable.Repeat(only, Endpoint.ConnectionsPerService)
            : endpoint.Addresses.OrderBy(each => each == loneAddress));
        var probes = new List<Task<PeerLink?>>();
        PeerLink? found = null;
        while (found is null && untried.Count + probes.Count > 0)
        {
            if (untried.TryDequeue(out var address))
            {
                probes.Add(ProbeAsync(address, token));
            }
            await Task.WhenAny([.. probes, Task.Delay(ProbeDelay)]).ConfigureAwait(false);
            if (probes.Find(probe => probe.IsCompleted) is { } ended)
            {
                probes.Remove(ended);
                found = await ended.ConfigureAwait(false);
            }
        }
        probes.ForEach(Discard);
        hasFoundNone = found is null;
        if (found is null)
        {
            endpoint.WarnRarely($"the peer at {loneAddress} is alone, and no linked peer answers: check the connections between the peers");
        }
        return found;
    }

    private async Task<PeerLink?> ProbeAsync(string address, string token)
    {
        var link = new PeerLink(endpoint, address);
        try
        {
            using var answer = await link.SendAsync(new Request(HttpMethod.Get, "/v1/status"), token, Route.SilenceMin, CancellationToken.None)
                .ConfigureAwait(false);
            await answer.CopyToAsync(Stream.Null).ConfigureAwait(false);
            if (!link.IsAlone)
            {
                return link;
            }
        }
        catch (Exception error) when (error is PeerException or IOException)
        {
            // A peer that fails is no better than the lone one.
        }
        link.Dispose();
        return null;
    }
}
