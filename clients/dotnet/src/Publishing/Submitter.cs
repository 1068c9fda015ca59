namespace Sorcha.PeerNetwork;

/// <summary>Sends one transaction until a peer has it, and waits for its holders.</summary>
internal sealed class Submitter(Connection connection, SubmitManyOptions options)
{
    public TimeSpan Wait { get; set; } = options.Wait;

    private string? Outside => options.AckOutside switch { null => null, FailureDomain.Site => "site", _ => "zone" };

    public async Task<Receipt> SendAsync(SubmissionState item, Source source, CancellationToken cancellation)
    {
        if (item.Validate() is { } invalid)
        {
            throw invalid;
        }
        var path = $"{(item.IsPrivate ? "/v1/private-transactions" : "/v1/transactions")}?register={Uri.EscapeDataString(item.Register)}";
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

    /// <summary>A long wait for holders would hide a silent peer. Each MiB adds a second for the peer to store it.</summary>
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
        new HolderQuery(connection, FormatAck(wait), wait).AskAsync(items, cancellation);

    public void Record(SubmissionState item, Submitted answer)
    {
        // A peer of 0.4.0 reports a reused key in an answer that looks like a success.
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
        catch (UnavailableException error)
        {
            item.MayBeStored |= error.MayHaveTakenEffect;
            throw;
        }
    }
}
