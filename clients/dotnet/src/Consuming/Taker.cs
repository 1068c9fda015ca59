using System.Web;

namespace Sorcha.PeerNetwork;

/// <summary>A request for at most <c>Size</c> events, which also ends the batch <c>Done</c>. <c>WaitMax</c> shortens the wait for the first event.</summary>
internal sealed record Take(int Size, TimeSpan WaitMax, Lease? Done)
{
    /// <summary>Further parameters, each with a leading ampersand.</summary>
    public string Parameters { get; init; } = "";

    /// <summary>The names of other batches of the connection, whose extensions a slow download would hold up.</summary>
    public string[] Held { get; init; } = [];
}

/// <summary>Sends the takes of one consumer.</summary>
internal sealed class Taker(Connection connection, string cursor, SubscribeOptions options)
{
    private const string NoErasures = "this peer is older than 0.2.0 and reports no erasures: upgrade it";
    private const string NoPatterns = "this peer is older than 0.4.0 and has no register patterns: upgrade the peer";

    /// <summary>How long a consumer that ends tries to return its batch.</summary>
    public static readonly TimeSpan LeavePatience = TimeSpan.FromSeconds(1);

    /// <summary>How long it waits for a silent peer then. Guess.</summary>
    public static readonly TimeSpan LeaveTimeout = TimeSpan.FromSeconds(5);

    /// <summary>How long a cancelled take waits for its answer, because a batch that is on its way would stay leased. Guess.</summary>
    public static readonly TimeSpan CancelGrace = TimeSpan.FromMilliseconds(500);

    /// <summary>How long a peer without failover waits for the first transaction of a batch. Some proxies give up after 15 s.</summary>
    private static readonly TimeSpan TakeWait = TimeSpan.FromSeconds(10);

    /// <summary>The parameters that all takes share.</summary>
    public string Query { get; } = $"from={HttpUtility.UrlEncode(options.Start)}"
        + $"&lease={(long)options.Lease.TotalMilliseconds}"
        + string.Concat(options.Registers.Select(register => $"&register={HttpUtility.UrlEncode(register)}"))
        + string.Concat(options.RegisterPatterns.Select(pattern => $"&registerPattern={HttpUtility.UrlEncode(pattern)}"))
        + (options.OnErasure is null ? "" : "&erasures=true")
        + (options.ParkAfter == 0 ? "" : $"&parkAfter={options.ParkAfter}&backoff={(long)options.Backoff.TotalMilliseconds}");

    /// <summary>Gets the id of each processed transaction that comes again, because its peer accepts results only in order.</summary>
    public Action<string>? OnUnreported { get; init; }

    /// <summary>Asks for an upgrade if the peer is too old for an option. Returns any other error as it is.</summary>
    public static Exception ExplainOldPeer(Exception error) => error switch
    {
        RefusedException refused when refused.IsUnknownParameter("registerPattern") => new RefusedException(refused.Status, NoPatterns),
        RefusedException refused when refused.IsUnknownParameter("erasures") => new RefusedException(refused.Status, NoErasures),
        _ => error,
    };

    /// <summary>Makes one attempt.</summary>
    public async Task<Taken> SendAsync(Take take, CancellationToken cancellation)
    {
        var longest = take.Size == 0 ? TimeSpan.Zero : connection.Endpoint.IsSecure ? Route.FailoverWait : TakeWait;
        var waitMs = (long)Math.Ceiling(Math.Clamp(take.WaitMax.TotalMilliseconds, 0, longest.TotalMilliseconds));
        var isOld = connection.Link.IsOld;
        var path = $"{CursorCalls.FormatPath(cursor)}/take?{Query}{take.Parameters}&wait={waitMs}&max={take.Size}{take.Done?.FormatDone(isOld)}"
            + (connection.Route.TakesOver && take.Size > 0 ? "&takeOver=true" : "");
        if (isOld)
        {
            NoteUnreported(take.Done);
        }
        try
        {
            var request = new Request(HttpMethod.Post, path, TimeSpan.FromMilliseconds(waitMs));
            using var batch = new ArrivingBatch(connection, cursor, options.Lease, take.Held);
            var taken = await connection.CallAsync(request, Answers.Default.Taken, cancellation, batch.NotePart).ConfigureAwait(false);
            if (!string.IsNullOrEmpty(taken.Warning))
            {
                connection.Endpoint.WarnRarely(taken.Warning);
            }
            return taken;
        }
        catch (RefusedException refused) when (!isOld && refused.IsUnknownParameter("results"))
        {
            connection.Link.MarkOld();
            return await SendAsync(take, cancellation).ConfigureAwait(false);
        }
        catch (Exception error) when (take.Done is not null && error is OperationCanceledException or RefusedException { IsFilterConflict: true })
        {
            // The peer has probably got the acknowledgement, and will refuse a second one.
            take.Done.IsReported = true;
            throw;
        }
    }

    /// <summary>The pause after a take that was refused because other consumers use the cursor with another filter.</summary>
    public Task AwaitFilterAsync(RefusedException conflict, CancellationToken cancellation)
    {
        connection.Endpoint.WarnRarely($"this consumer waits for its cursor: {conflict.Message}");
        return Task.Delay(Route.StandbyPause, cancellation);
    }

    private void NoteUnreported(Lease? done)
    {
        foreach (var id in done?.ListUnreportable() ?? [])
        {
            OnUnreported?.Invoke(id);
            connection.Endpoint.WarnRarely(
                $"processed transactions come again, because a peer before 0.3.0 accepts results only in order: upgrade the peer of cursor {cursor}");
        }
    }
}
