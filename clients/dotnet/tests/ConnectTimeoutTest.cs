using Xunit;

namespace Sorcha.PeerNetwork;

public sealed class ConnectTimeoutTest
{
    private readonly ManualClock clock = new();

    [Fact]
    public void ALateTimeoutDoesNotReplaceWhatAnotherConnectionHasMeasured()
    {
        var timeout = new ConnectTimeout(clock);
        timeout.NoteTimeout(timeout.BeginAttempt());
        var late = timeout.BeginAttempt();
        timeout.NoteSuccess(TimeSpan.FromMilliseconds(10));
        timeout.NoteTimeout(late);
        Assert.Equal((0.75, 0.5), (late.TotalSeconds, timeout.BeginAttempt().TotalSeconds));
    }

    [Fact]
    public void TheTimeoutGrowsInAnOutageAndIsShortAfterIdling()
    {
        var timeout = new ConnectTimeout(clock);
        for (var attempt = 0; attempt < 10; attempt++)
        {
            var waited = timeout.BeginAttempt();
            clock.Now += waited;
            timeout.NoteTimeout(waited);
            clock.Now += TimeSpan.FromSeconds(5);
        }
        Assert.Equal(TimeSpan.FromSeconds(10), timeout.BeginAttempt());
        clock.Now += TimeSpan.FromSeconds(9);
        Assert.Equal(TimeSpan.FromSeconds(2), timeout.BeginAttempt());
    }

    private sealed class ManualClock : TimeProvider
    {
        public TimeSpan Now { get; set; }

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override long GetTimestamp() => Now.Ticks;
    }
}
