using System.Text.Json.Serialization.Metadata;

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
                await connection.RetryAsync(options.Patience, () => AttemptAsync(item, request, cancellation), cancellation, source.CanRepeat)
                    .ConfigureAwait(false);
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

    /// <summary>
    /// Waits for the holders of stored transactions by their ids, so that no body is sent again, and records the results. Returns false if
    /// the transactions must be submitted, because one has no receipt yet or this peer cannot tell.
    /// </summary>
    public async Task<bool> TryAskHoldersAsync(List<SubmissionState> items, TimeSpan wait, CancellationToken cancellation)
    {
        List<Receipt> receipts = [.. items.Select(item => item.Receipt).OfType<Receipt>()];
        if (receipts.Count < items.Count)
        {
            return false;
        }
        var ids = Source.FromJson(new IdList(receipts.ConvertAll(receipt => receipt.Id)), Answers.Default.IdList);
        try
        {
            var request = new Request(HttpMethod.Post, $"/v1/holders?{FormatAck(wait)}", wait, ids);
            var counts = (await connection.CallAsync(request, Answers.Default.HolderCounts, cancellation).ConfigureAwait(false)).Results;
            if (counts?.Length != items.Count)
            {
                return false;
            }
            foreach (var (item, receipt, count) in items.Zip(receipts, counts))
            {
                Record(item, receipt with { Holders = count.Holders }, count.Pending);
            }
            return true;
        }
        catch (RefusedException)
        {
            return false;
        }
    }

    /// <summary>Makes one attempt, and notes if it may have stored the submissions without an answer.</summary>
    public async Task<T> PostAsync<T>(List<SubmissionState> items, Request request, JsonTypeInfo<T> type, CancellationToken cancellation)
    {
        try
        {
            return await connection.CallAsync(request, type, cancellation).ConfigureAwait(false);
        }
        catch (UnavailableException error)
        {
            items.ForEach(item => item.MayBeStored |= error.MayHaveTakenEffect);
            throw;
        }
    }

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
        Record(item, new Receipt(answer.Id, answer.Private, earlier?.Duplicate ?? answer.Duplicate, answer.Holders), answer.Pending);
    }

    private void Record(SubmissionState item, Receipt receipt, bool isPending)
    {
        item.Receipt = receipt;
        item.Error = isPending ? new PendingException(receipt, options.Ack ?? 1, item.Key, Outside) : null;
    }

    private async Task<SubmissionState> AttemptAsync(SubmissionState item, Request request, CancellationToken cancellation)
    {
        if (!await TryAskHoldersAsync([item], request.Wait, cancellation).ConfigureAwait(false))
        {
            Record(item, await PostAsync([item], request, Answers.Default.Submitted, cancellation).ConfigureAwait(false));
        }
        return item;
    }
}
