namespace Sorcha.PeerNetwork;

/// <summary>How long connecting may take. It adapts to a slow network. All connections of a client share it.</summary>
internal sealed class ConnectTimeout(TimeProvider clock)
{
    // clients/README.md explains these times, which are the same in all client libraries.
    private static readonly TimeSpan Shortest = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan Longest = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan LongestAfterIdle = TimeSpan.FromSeconds(2);

    /// <summary>Exceeds the longest pause between two attempts.</summary>
    private static readonly TimeSpan IdleAfter = TimeSpan.FromSeconds(8);

    private TimeSpan current = Shortest;
    private long usedAt;

    /// <summary>Returns the timeout. A long one is not kept while the client is idle, because its outage may be over.</summary>
    public TimeSpan BeginAttempt()
    {
        var wasIdle = clock.GetElapsedTime(usedAt) > IdleAfter;
        Set(wasIdle && current > LongestAfterIdle ? LongestAfterIdle : current);
        return current;
    }

    public void NoteSuccess(TimeSpan elapsed) => Set(4 * elapsed);

    public void NoteTimeout(TimeSpan timeout)
    {
        // Another connection may have measured the network meanwhile.
        if (current == timeout)
        {
            Set(1.5 * timeout);
        }
    }

    private void Set(TimeSpan timeout)
    {
        current = TimeSpan.FromTicks(Math.Clamp(timeout.Ticks, Shortest.Ticks, Longest.Ticks));
        usedAt = clock.GetTimestamp();
    }
}
