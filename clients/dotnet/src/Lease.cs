using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>A batch that a consumer works on. It is extended in the background, which has the connection until <see cref="StopAsync"/> returns.</summary>
internal sealed class Lease
{
    /// <summary>What the peer keeps of a reason.</summary>
    private const int ReasonCharsMax = 200;

    /// <summary>It bounds the work that is repeated after a crash, because each extension saves the progress.</summary>
    private static readonly TimeSpan ExtendPauseMax = TimeSpan.FromSeconds(2);

    private readonly Connection connection;
    private readonly string cursor;
    private readonly Taken taken;
    private readonly SubscribeOptions options;
    private readonly TaskCompletionSource stopping = new();
    private readonly Task keeping;
    private volatile int processed;
    private volatile bool isLost;
    private long extended = Stopwatch.GetTimestamp();
    private long progressed = Stopwatch.GetTimestamp();

    public Lease(Connection connection, string cursor, Taken taken, SubscribeOptions options)
    {
        (this.connection, this.cursor, this.taken, this.options) = (connection, cursor, taken, options);
        keeping = KeepAsync();
    }

    /// <summary>How many events after the processed ones have failed if the work ends now.</summary>
    public int Failed { get; set; }

    public string Reason { get; set; } = "";

    public bool IsReported { get; set; }

    /// <summary>Whether it is lost, or was not extended in time.</summary>
    public bool IsAtRisk => isLost || Stopwatch.GetElapsedTime(Volatile.Read(ref extended)) > options.Lease / 2;

    /// <summary>The parameters of a take that acknowledge the batch.</summary>
    public string Done
    {
        get
        {
            // Peers before 0.2.0 count no attempts, and refuse these parameters.
            var countsAttempts = taken.Events.Any(each => each.Attempt > 0);
            var reason = Failed > 0 ? $"&reason={Uri.EscapeDataString(Reason[..Math.Min(Reason.Length, ReasonCharsMax)])}" : "";
            return $"&done={taken.Batch}&processed={processed}{(countsAttempts ? $"&failed={Failed}{reason}" : "")}";
        }
    }

    public static string CursorPath(string cursor) => $"/v1/cursors/{Uri.EscapeDataString(cursor)}";

    public void Advance(int events)
    {
        (processed, Failed) = (processed + events, 0);
        Volatile.Write(ref progressed, Stopwatch.GetTimestamp());
    }

    public Task StopAsync()
    {
        stopping.TrySetResult();
        return keeping;
    }

    public void ReportLoss()
    {
        if (!IsReported)
        {
            connection.Endpoint.Warn($"the lease of a batch is lost, so its transactions may come again: cursor {cursor}");
        }
        IsReported = true;
    }

    private async Task KeepAsync()
    {
        var pause = options.Lease / 3 < ExtendPauseMax ? options.Lease / 3 : ExtendPauseMax;
        do
        {
            await stopping.Task.WaitAsync(pause).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        while (!stopping.Task.IsCompleted && await ExtendAsync().ConfigureAwait(false));
    }

    /// <summary>Returns whether to extend again. It ignores cancellation, because a program may finish its work after that.</summary>
    private async Task<bool> ExtendAsync()
    {
        var began = Stopwatch.GetTimestamp();
        if (Stopwatch.GetElapsedTime(Volatile.Read(ref progressed)) > options.WorkMax)
        {
            connection.Endpoint.Warn($"the lease is no longer extended, because the work makes no progress: cursor {cursor}");
            return false;
        }
        var query = $"batch={taken.Batch}&lease={(long)options.Lease.TotalMilliseconds}&processed={processed}";
        var request = new Request(HttpMethod.Post, $"{CursorPath(cursor)}/extend?{query}");
        try
        {
            Task<Extension> Attempt() => connection.CallAsync(request, Answers.Default.Extension, CancellationToken.None);
            isLost = !(await connection.RetryAsync(TimeSpan.Zero, Attempt, CancellationToken.None).ConfigureAwait(false)).Extended;
        }
        // The token may be renewed.
        catch (PeerException error) when (error is UnavailableException or RefusedException { Status: 401 })
        {
            return true;
        }
        // At a peer before 0.2.0, the lease runs to its end.
        catch (RefusedException refused) when (refused.Status == 404)
        {
            return false;
        }
        catch (PeerException)
        {
            isLost = true;
        }
        Volatile.Write(ref extended, began);
        if (isLost)
        {
            ReportLoss();
        }
        return !isLost;
    }
}
