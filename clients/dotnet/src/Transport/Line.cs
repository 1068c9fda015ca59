using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>The way to one address. A slow transfer fills its buffers, and the client's other requests wait behind it.</summary>
internal sealed class Line
{
    /// <summary>How long a line counts as busy after a packet of a slow transfer. Guess.</summary>
    private static readonly TimeSpan BusyPeriod = TimeSpan.FromSeconds(3);

    private long busyAt;

    public long BusyAt => Volatile.Read(ref busyAt);

    public bool IsBusy => Stopwatch.GetElapsedTime(BusyAt) < BusyPeriod;

    public void NoteBusy() => Volatile.Write(ref busyAt, Stopwatch.GetTimestamp());
}
