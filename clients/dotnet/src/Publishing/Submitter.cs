namespace Sorcha.PeerNetwork;

/// <summary>Sends one transaction until a peer has it, and waits for its holders.</summary>
internal sealed class Submitter(Connection connection, SubmitManyOptions options)
{
    /// <summary>Came with version 0.3.0, as headers did.</summary>
    public const string BulkRoute = "/v1/submissions";

    /// <summary>A route of its own, because older peers would ignore a parameter and publish the transaction.</summary>
    private const string PrivateRoute = "/v1/private-transactions";
    private const string TooOldForPrivate = "this peer is older than 0.2.0 and cannot promise that a submission stays private: upgrade it";
    private const string TooOldForHeaders = "a peer before 0.3.0 cannot publish headers: upgrade the peer";

    /// <summary>A body that a peer receives with the head of its request. Guess.</summary>
    private const int SmallBodyBytes = 16 * 1024;

    public TimeSpan Wait { get; set; } = options.Wait;

    private string? Outside => options.AckOutside switch { null => null, FailureDomain.Site => "site", _ => "zone" };

    public async Task<Receipt> SendAsync(SubmissionState item, Source source, CancellationToken cancellation)
    {
        if (item.Validate() is { } invalid)
        {
            throw invalid;
        }
        var path = $"{(item.IsPrivate ? PrivateRoute : "/v1/transactions")}?register={Uri.EscapeDataString(item.Register)}";
        var headers = string.Concat(item.Headers.Select(header => $"&header={Uri.EscapeDataString($"{header.Key}:{header.Value}")}"));
        foreach (var wait in SplitWait(source.Size))
        {
            await connection.PreferLinkedPeerAsync(cancellation).ConfigureAwait(false);
            var request = new Request(HttpMethod.Post, $"{path}&{FormatAck(wait)}{headers}", wait, source, item.Key);
            try
            {
                var answer = await connection
                    .RetryAsync(options.Patience, () => AttemptAsync(item, request, cancellation), cancellation, source.CanRepeat)
                    .ConfigureAwait(false);
                Record(item, answer);
            }
            catch (PeerException error) when (error is RefusedException or CertificateException)
            {
                // A pending transaction stays stored, whatever a repetition is answered with.
                item.Error = item.Error as PendingException ?? error;
                break;
            }
            if (item.Error is not PendingException)
            {
                break;
            }
        }
        return item.ToResult().EnsureSuccess();
    }

    /// <summary>A long wait for holders would hide a silent peer. An older peer may need the body each time, so a MiB adds a second.</summary>
    public IEnumerable<TimeSpan> SplitWait(long? bodyBytes)
    {
        var longest = connection.Endpoint.IsSecure && bodyBytes is { } size ? Route.FailoverWait + TimeSpan.FromSeconds(size >> 20) : Wait;
        var left = Wait;
        do
        {
            yield return left < longest ? left : longest;
        }
        while ((left -= longest) > TimeSpan.Zero);
    }

    public string FormatAck(TimeSpan wait) => $"wait={Math.Max((long)wait.TotalMilliseconds, 1)}ms" + options.Ack switch
    {
        _ when Outside is not null => $"&ack={Outside}",
        null => "",
        0 => "&ack=local",
        var holders => $"&ack={holders}",
    };

    /// <summary>See <see cref="HolderQuery.AskAsync"/>.</summary>
    public Task<Submitted[]?> AskHoldersAsync(List<SubmissionState> items, TimeSpan wait, CancellationToken cancellation) =>
        new HolderQuery(connection, options, FormatAck(wait), wait).AskAsync(items, cancellation);

    public void Record(SubmissionState item, Submitted answer)
    {
        // A peer before 0.5.0 reports a reused key in an answer that looks like a success.
        if (answer.OtherBody || answer.OtherRegister is not null)
        {
            var owner = $"the idempotency key '{item.Key}' belongs to transaction {answer.Id}, which has another body or register";
            item.Error = new RefusedException(422, $"{owner}: give each transaction its own key") { Field = "idempotencyKey" };
            return;
        }
        var earlier = item.Receipt?.Id == answer.Id ? item.Receipt : null;
        if (earlier is null && !string.IsNullOrEmpty(answer.Warning))
        {
            connection.Endpoint.Warn(answer.Warning);
        }
        item.Receipt = new Receipt(answer.Id, answer.Private, earlier?.Duplicate ?? answer.Duplicate, answer.Holders);
        item.Error = answer.Pending ? new PendingException(item.Receipt, options.Ack ?? 1, item.Key, Outside) : null;
    }

    /// <summary>Whether a peer before 0.3.0 has closed the connection during a large body, so that its refusal was lost.</summary>
    public async Task<bool> HidesOldPeerAsync(UnavailableException error, Request request, CancellationToken cancellation) =>
        error is { IsAnswerLost: true, IsSilent: false } && request.Body?.Size is null or > SmallBodyBytes
        && await connection.LacksRouteAsync(BulkRoute, cancellation).ConfigureAwait(false);

    private async Task<Submitted> AttemptAsync(SubmissionState item, Request request, CancellationToken cancellation)
    {
        if (item.Receipt is not null && await AskHoldersAsync([item], request.Wait, cancellation).ConfigureAwait(false) is [var counted])
        {
            return counted;
        }
        try
        {
            return await connection.CallAsync(request, Answers.Default.Submitted, cancellation).ConfigureAwait(false);
        }
        catch (RefusedException refused) when (item.IsPrivate && refused.Status is 404 or 405 && !UnfitPeers.IsSymptom(refused))
        {
            throw new RefusedException(refused.Status, TooOldForPrivate);
        }
        catch (RefusedException refused) when (refused.IsUnknownParameter("header") && !refused.Mentions("is given"))
        {
            throw new RefusedException(refused.Status, TooOldForHeaders);
        }
        catch (UnavailableException error)
        {
            // The refusal is lost when an old peer closes the connection during a large body. Every peer with TLS has the route.
            if (item.IsPrivate && !connection.Endpoint.IsSecure && await connection.LacksRouteAsync(PrivateRoute, cancellation).ConfigureAwait(false))
            {
                throw new RefusedException(404, TooOldForPrivate);
            }
            if (item.Headers.Length > 0 && await HidesOldPeerAsync(error, request, cancellation).ConfigureAwait(false))
            {
                throw new RefusedException(400, TooOldForHeaders);
            }
            item.MayBeStored |= error.MayHaveTakenEffect;
            throw;
        }
    }
}
