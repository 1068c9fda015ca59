using System.Web;

namespace Sorcha.PeerNetwork;

/// <summary>A request for at most <c>Size</c> events, which also ends the batch <c>Done</c>. <c>WaitMax</c> shortens the wait for the first event.</summary>
internal sealed record Take(int Size = 0, TimeSpan WaitMax = default, Lease? Done = null);

/// <summary>Sends the takes and resumptions of one consumer, which is anonymous without a worker. Each method makes one attempt.</summary>
internal sealed class CursorClient(Connection connection, string cursor, SubscribeOptions options, Worker? worker = null)
{
    /// <summary>How long a peer without failover waits for the first transaction of a batch. Some proxies give up after 15 s.</summary>
    private static readonly TimeSpan TakeWait = TimeSpan.FromSeconds(10);

    /// <summary>The longest wait of a take while other batches need the connection for their results. Guess.</summary>
    private static readonly TimeSpan SharedWait = TimeSpan.FromMilliseconds(200);

    /// <summary>The parameters that all these requests share.</summary>
    private readonly string query = $"from={HttpUtility.UrlEncode(options.Start)}"
        + $"&lease={(long)options.Lease.TotalMilliseconds}ms"
        + Selection.Format(options)
        + (options.OnErasure is null ? "" : "&erasures=true")
        + (options.ParkAfter == 0 ? "" : $"&parkAfter={options.ParkAfter}&backoff={(long)options.Backoff.TotalMilliseconds}ms");

    public Connection Connection => connection;

    public Worker? Worker => worker;

    /// <summary>The consumer goes on holding <paramref name="others"/>.</summary>
    public async Task<Taken> TakeAsync(Take take, List<Lease> others, CancellationToken cancellation)
    {
        if (take.Done is { HasSeveralReasons: true })
        {
            // If the peer does not know the batch, its answer to the take says so too.
            await take.Done.ExtendAsync(cancellation).ConfigureAwait(false);
        }
        var waitMs = ChooseWaitMs(take, others.Count);
        var path = $"{FormatPath("take", others.Count, take.Size > 0)}&wait={waitMs}ms&max={take.Size}{take.Done?.FormatDone()}";
        var request = new Request(HttpMethod.Post, path, TimeSpan.FromMilliseconds(waitMs));
        using var batch = new ArrivingBatch(connection, cursor, options.Lease, [.. others.Select(lease => lease.Name)]);
        var taken = await connection.CallAsync(request, Answers.Default.Taken, cancellation, batch.NotePart).ConfigureAwait(false);
        if (!string.IsNullOrEmpty(taken.Warning))
        {
            connection.Endpoint.WarnRarely(taken.Warning);
        }
        return taken;
    }

    public Lease ToLease(Taken taken) => new(connection, cursor, taken, options);

    /// <summary>Returns the batches that are lost. If the peer cannot resume, the next extension or take shows whether it knows a batch.</summary>
    public async Task<List<Lease>> ResumeAsync(List<Lease> leases, CancellationToken cancellation)
    {
        var begun = new BegunBatches([.. leases.Select(lease => lease.CloseAndListBegun())]);
        var body = Source.FromJson(begun, Answers.Default.BegunBatches);
        try
        {
            var post = new Request(HttpMethod.Post, FormatPath("resume", leases.Count, wantsEvents: true), Body: body);
            var answer = await connection.CallAsync(post, Answers.Default.Resumption, cancellation).ConfigureAwait(false);
            return leases.FindAll(lease => answer.Lost.Contains(lease.Name));
        }
        catch (RefusedException refused) when (refused.Status is 400 or 413)
        {
            // The worker holds more than the peer resumes.
            return [];
        }
    }

    private long ChooseWaitMs(Take take, int heldCount)
    {
        // If the answer to failures were lost during a wait, a worker would resume, and the next peer would count them again.
        if (worker is not null && take.Done is { Results.HasUnsentFailure: true })
        {
            return 0;
        }
        var idle = connection.Endpoint.IsSecure ? Route.FailoverWait : TakeWait;
        var longestMs = heldCount == 0 ? idle.TotalMilliseconds : Math.Min(SharedWait.TotalMilliseconds, options.Lease.TotalMilliseconds / 20);
        return (long)Math.Ceiling(Math.Clamp(take.WaitMax.TotalMilliseconds, 0, longestMs));
    }

    private string FormatPath(string route, int heldCount, bool wantsEvents) =>
        $"{CursorCalls.FormatPath(cursor)}/{route}?{query}{worker?.Describe(heldCount)}"
        + (wantsEvents && worker is { IsOrdered: true } ? "&ordered=true" : "")
        + (wantsEvents && connection.Route.TakesOver ? "&takeOver=true" : "");
}
