using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>Chooses the peer of a connection, and where and after what pause it goes on when that one fails.</summary>
internal sealed class Route
{
    // clients/README.md explains these times, which are the same in all client libraries.

    /// <summary>The longest time for which a peer is asked to wait if another one could take its place.</summary>
    public static readonly TimeSpan FailoverWait = TimeSpan.FromSeconds(2);

    /// <summary>The beginning of an outage, in which attempts follow each other quickly.</summary>
    public static readonly TimeSpan FailoverPeriod = TimeSpan.FromSeconds(15);

    private static readonly TimeSpan SilenceMin = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan SilenceMax = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan WarnAfter = TimeSpan.FromSeconds(5);

    /// <summary>The peers need 3 s to notice that one is gone, and then name its successor.</summary>
    private static readonly TimeSpan TakeOverAfter = TimeSpan.FromSeconds(4);

    private readonly Endpoint endpoint;
    private int index;

    /// <summary>The peer that serves the cursor, if another one has named it.</summary>
    private string? redirect;
    private long? failingSince;
    private long? misdirectedSince;

    /// <summary>The peers that have been named since then.</summary>
    private readonly HashSet<string> followed = [];
    private double pauseSeconds;

    public Route(Endpoint endpoint, string? address)
    {
        (this.endpoint, index) = (endpoint, endpoint.Preferred);
        redirect = address == Address ? null : address;
        EndOutage();
    }

    /// <summary>Where the next request goes.</summary>
    public string Address => redirect ?? endpoint.Addresses[index];

    public bool IsRedirected => redirect is not null;

    /// <summary>The next take asks to move the cursor to this peer.</summary>
    public bool TakesOver { get; private set; }

    /// <summary>How long the peer may be silent beyond the time for which it was asked to wait.</summary>
    public TimeSpan Silence { get; private set; }

    public void AllowLongerSilence() => Silence = 2 * Silence < SilenceMax ? 2 * Silence : SilenceMax;

    public void EndOutage()
    {
        (failingSince, misdirectedSince, pauseSeconds, TakesOver) = (null, null, 0, false);
        Silence = endpoint.IsSecure ? SilenceMin : SilenceMax;
    }

    /// <summary>Takes a failure with its status or 0, and the peer that a 421 has named.</summary>
    public (TimeSpan Pause, bool Reconnects) Recover(UnavailableException error, int status, string? servedBy)
    {
        var outage = Stopwatch.GetElapsedTime(failingSince ??= Stopwatch.GetTimestamp());
        if (outage > WarnAfter)
        {
            endpoint.WarnRarely("the peer is unavailable, and is tried again", $": {error.Message}");
        }
        if (!endpoint.IsSecure || status == 429)
        {
            var pause = BackOff(0.1, 30);
            return (pause > error.RetryAfter ? pause : error.RetryAfter, false);
        }
        if (Uri.TryCreate($"https://{servedBy}", UriKind.Absolute, out var url))
        {
            Follow($"https://{url.Authority}");
        }
        else
        {
            FailOver(status);
        }
        return (outage < FailoverPeriod ? BackOff(0.04, 0.25) : BackOff(0.25, 5), !TakesOver);
    }

    /// <summary>Goes to the peer that serves the cursor, or stays and takes the cursor over if that has not helped for long.</summary>
    private void Follow(string address)
    {
        if (misdirectedSince is null)
        {
            followed.Clear();
        }
        // A peer that is named for the first time may just have taken over.
        var isNew = followed.Add(address);
        TakesOver = Stopwatch.GetElapsedTime(misdirectedSince ??= Stopwatch.GetTimestamp()) > TakeOverAfter && !isNew;
        if (TakesOver)
        {
            misdirectedSince = null;
        }
        else
        {
            redirect = address;
        }
    }

    private void FailOver(int status)
    {
        index = (index + 1) % endpoint.Addresses.Length;
        if (redirect is null)
        {
            (endpoint.Preferred, endpoint.FailedAt) = (index, Stopwatch.GetTimestamp());
        }
        else if (status != 0)
        {
            // The peer that serves the cursor can be reached, and hands it over by itself.
            misdirectedSince = null;
        }
        (redirect, TakesOver) = (null, false);
    }

    /// <summary>A pause that is longer after each failure, and different for each client.</summary>
    private TimeSpan BackOff(double shortestSeconds, double longestSeconds)
    {
        pauseSeconds = Math.Clamp(2 * pauseSeconds, shortestSeconds, longestSeconds);
        return TimeSpan.FromSeconds(pauseSeconds * (1 + Random.Shared.NextDouble()) / 2);
    }
}
