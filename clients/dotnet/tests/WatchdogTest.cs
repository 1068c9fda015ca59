using Xunit;

namespace Sorcha.PeerNetwork;

public sealed class WatchdogTest
{
    [Fact]
    public async Task AHandshakeThatEndsAfterItsTimeoutLeavesTheRequestUnsent()
    {
        using var watchdog = new Watchdog(TimeSpan.FromMinutes(1), new Line(), socket: null);
        watchdog.NoteSocket(null, connectTimeout: TimeSpan.Zero);
        await Task.Delay(Timeout.Infinite, watchdog.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        var lateHandshake = Task.Run(() => watchdog.NoteSocket(null, connectTimeout: null));
        await lateHandshake.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.True(!lateHandshake.IsCompletedSuccessfully, "the request may still be sent");
        Assert.Equal(TimeSpan.Zero, watchdog.ConnectTimeout);
    }
}
