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

    /// <summary>The pause between the attempts of a consumer that waits for other consumers to end.</summary>
    public static readonly TimeSpan StandbyPause = TimeSpan.FromSeconds(1);

    public static readonly TimeSpan SilenceMin = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan SilenceMax = TimeSpan.FromSeconds(30);

    /// <summary>Bounds how late a client notices that its peer has recovered.</summary>
    private const double PauseSecondsMax = 5;

    /// <summary>Applies instead while a worker holds a batch, because a restarted peer waits only 3 s for it to resume.</summary>
    private const double HoldingPauseSecondsMax = 0.5;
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

    /// <summary>Other consumers use the cursor at a peer that this client cannot reach.</summary>
    public bool IsStandby { get; private set; }

    /// <summary>How long the peer may be silent beyond the time for which it was asked to wait.</summary>
    public TimeSpan Silence { get; private set; }

    public void EndOutage()
    {
        (failingSince, misdirectedSince, pauseSeconds, TakesOver, IsStandby) = (null, null, 0, false, false);
        Silence = endpoint.IsSecure ? SilenceMin : SilenceMax;
    }

    /// <summary>Goes to one of the client's addresses, at which new connections then start, too.</summary>
    public void MoveTo(string address)
    {
        (index, redirect) = (Array.IndexOf(endpoint.Addresses, address), null);
        if (endpoint.Preferred != index)
        {
            (endpoint.Preferred, endpoint.FailedAt) = (index, Stopwatch.GetTimestamp());
        }
    }

    /// <summary>Leaves a peer that refuses what another one may accept.</summary>
    public void SkipPeer() => FailOver(0);

    public (TimeSpan Pause, bool Reconnects) Recover(UnavailableException error, bool holdsBatch)
    {
        IsStandby &= IsRedirected;
        if (error.IsSilent)
        {
            Silence = 2 * Silence < SilenceMax ? 2 * Silence : SilenceMax;
        }
        var outage = Stopwatch.GetElapsedTime(failingSince ??= Stopwatch.GetTimestamp());
        if (outage > WarnAfter)
        {
            endpoint.WarnRarely("the peer is unavailable, and is tried again", $": {error.Message}");
        }
        var longestSeconds = holdsBatch ? HoldingPauseSecondsMax : PauseSecondsMax;
        if (!endpoint.IsSecure || error.Status == 429)
        {
            var pause = BackOff(0.1, longestSeconds);
            return (pause > error.RetryAfter ? pause : error.RetryAfter, false);
        }
        if (Uri.TryCreate($"https://{error.ServedBy}", UriKind.Absolute, out var url))
        {
            Follow($"https://{url.Authority}", error.IsInUse);
        }
        else
        {
            FailOver(error.Status);
        }
        if (IsStandby && error.IsInUse)
        {
            (failingSince, pauseSeconds) = (null, 0);
            return (StandbyPause, true);
        }
        return (outage < FailoverPeriod ? BackOff(0.04, 0.25) : BackOff(0.25, longestSeconds), !TakesOver);
    }

    /// <summary>Goes to the peer that serves the cursor, or stays and takes the cursor over if that has not helped for long.</summary>
    private void Follow(string address, bool isInUse)
    {
        if (misdirectedSince is null)
        {
            followed.Clear();
        }
        // A peer that is named for the first time may just have taken over.
        var isNew = followed.Add(address);
        var misdirected = Stopwatch.GetElapsedTime(misdirectedSince ??= Stopwatch.GetTimestamp());
        TakesOver = misdirected > TakeOverAfter && !isNew && !isInUse;
        IsStandby = misdirected > StandbyPause && !isNew && isInUse;
        if (IsStandby && misdirected > TakeOverAfter)
        {
            endpoint.WarnRarely($"this consumer waits as a standby, because its cursor is in use at {address}, which it cannot reach");
        }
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
