using System.Diagnostics;
using System.Net.Sockets;

namespace Sorcha.PeerNetwork;

/// <summary>
/// Ends a request whose peer is silent. Reads and writes say little about a slow line: a write ends when a buffer has the bytes, and a read
/// waits for a whole TLS record and for each lost packet. The counters of the kernel show every packet that arrives.
/// </summary>
internal sealed class Watchdog : IDisposable
{
    /// <summary>Checks with progress from which a transfer is slow. A quick request and its answer cause fewer.</summary>
    private const int SlowChecks = 3;

    /// <summary>32 kbit/s.</summary>
    private const double SlowestBytesPerSecond = 4000;

    // TCP_INFO, and the offsets in tcp_info of linux/tcp.h as of Linux 4.18.
    private const int TcpInfo = 11, RoundTripAt = 68, VariationAt = 72, ReceivedAt = 152, DeliveredAt = 192;

    // clients/README.md explains these times, which are the same in all client libraries.
    private static readonly TimeSpan CheckInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan QueueDelayMax = TimeSpan.FromMinutes(1);

    private readonly CancellationTokenSource expiry = new();
    private readonly Lock guard = new();
    private readonly TimeSpan silence;
    private readonly Line line;
    private readonly Timer timer;
    private Socket? socket;

    /// <summary>Null while the caller has the turn.</summary>
    private long? waitingSince = Stopwatch.GetTimestamp();
    private long unansweredBytes;
    private long movedAt;
    private uint? packets;
    private int moves;

    public Watchdog(TimeSpan silence, Line line, Socket? socket)
    {
        this.silence = silence;
        this.line = line;
        this.socket = socket;
        timer = new Timer(_ => Check(), null, CheckInterval, CheckInterval);
    }

    public CancellationToken Token => expiry.Token;

    /// <summary>Becomes true just before <see cref="Token"/> is cancelled.</summary>
    public bool HasExpired { get; private set; }

    /// <summary>Replaces the limit of silence while a connection is being opened.</summary>
    public TimeSpan? ConnectTimeout { get; private set; }

    public void Dispose() => timer.Dispose();

    /// <summary>
    /// Is called with a timeout before connecting, and without one afterwards. A handshake can end after its timeout. This method then throws,
    /// so that the request stays unsent and is reported as such.
    /// </summary>
    public void NoteSocket(Socket? current, TimeSpan? connectTimeout)
    {
        lock (guard)
        {
            if (HasExpired)
            {
                throw new OperationCanceledException();
            }
            socket = current;
            ConnectTimeout = connectTimeout;
            waitingSince = Stopwatch.GetTimestamp();
        }
    }

    /// <summary>The time that the caller takes to give or take a body does not count.</summary>
    public void Pause()
    {
        lock (guard)
        {
            waitingSince = null;
        }
    }

    /// <summary><paramref name="writtenBytes"/> of the request may still be in a buffer.</summary>
    public void Resume(long writtenBytes = 0)
    {
        lock (guard)
        {
            waitingSince = Stopwatch.GetTimestamp();
            unansweredBytes = writtenBytes;
        }
    }

    /// <summary>The packets with data that have arrived at either end, and the time after which TCP sends a lost one again.</summary>
    private (uint Packets, TimeSpan ResendAfter)? ReadCounters()
    {
        var info = new byte[DeliveredAt + sizeof(uint)];
        uint Read(int offset) => BitConverter.ToUInt32(info, offset);
        try
        {
            return OperatingSystem.IsLinux() && socket?.GetRawSocketOption((int)ProtocolType.Tcp, TcpInfo, info) > 0 && Read(DeliveredAt) > 0
                ? (Read(ReceivedAt) + Read(DeliveredAt), TimeSpan.FromMicroseconds(Read(RoundTripAt) + (4L * Read(VariationAt))))
                : null;
        }
        catch (Exception error) when (error is SocketException or ObjectDisposedException)
        {
            return null;
        }
    }

    private void Check()
    {
        lock (guard)
        {
            HasExpired = HasExpired || IsOverdue();
            if (!HasExpired)
            {
                return;
            }
        }
        expiry.Cancel();
    }

    private bool IsOverdue()
    {
        var counters = ReadCounters();
        if (packets is not null && counters is not null && counters.Value.Packets != packets)
        {
            movedAt = Stopwatch.GetTimestamp();
            if (++moves >= SlowChecks)
            {
                line.NoteBusy();
            }
        }
        packets = counters?.Packets;
        if (waitingSince is not { } began)
        {
            return false;
        }
        var since = Math.Max(began, movedAt);
        if (ConnectTimeout is { } timeout)
        {
            return Stopwatch.GetElapsedTime(began) >= (line.IsBusy ? QueueDelayMax : timeout);
        }
        var delay = counters?.ResendAfter ?? TimeSpan.FromSeconds(unansweredBytes / SlowestBytesPerSecond);
        return Stopwatch.GetElapsedTime(Math.Max(since, line.BusyAt)) >= silence + delay
            || Stopwatch.GetElapsedTime(since) >= silence + QueueDelayMax;
    }
}
