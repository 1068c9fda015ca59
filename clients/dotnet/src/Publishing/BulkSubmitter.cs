namespace Sorcha.PeerNetwork;

/// <summary>Sends many transactions in order, in chunks of one request each. All are stored before the first one waits for holders.</summary>
internal sealed class BulkSubmitter(Connection connection, SubmitManyOptions options)
{
    /// <summary>The peer's limit.</summary>
    private const int ChunkItemsMax = 1_000;

    /// <summary>Half of the peer's limit for the JSON of a request.</summary>
    private const int ChunkBytesMax = 2 << 20;

    /// <summary>Above this size, a request of its own costs less than base64 does. Guess.</summary>
    private const int ItemBytesMax = 256 << 10;

    /// <summary>The wait for holders once a whole wait has run out, which would otherwise be repeated for each chunk. Guess.</summary>
    private static readonly TimeSpan BriefWait = TimeSpan.FromMilliseconds(250);

    private readonly Submitter submitter = new(connection, options);

    /// <summary>Once it is set, nothing more is sent, so that the caller can submit the rest again in order.</summary>
    private PeerException? outage;

    /// <summary>False once a proxy has refused the size of a chunk.</summary>
    private bool maySendWhole = true;

    public async Task<IReadOnlyList<SubmitResult>> SendAsync(IEnumerable<Submission> submissions, CancellationToken cancellation)
    {
        List<Item> items = [.. submissions.Select(each => new Item(each.Body, new(each.Register, each.Key, each.Headers, each.Private)))];
        items.ForEach(item => item.State.Error = item.State.Validate());
        List<List<Item>> chunks = [.. SplitIntoChunks(items.FindAll(item => item.State.Error is null))];
        // A single request holds up no other, so it can wait at once.
        if (chunks is [var only] && await TrySendWholeAsync(only, cancellation).ConfigureAwait(false))
        {
            return items.ConvertAll(item => item.State.ToResult());
        }
        submitter.Wait = TimeSpan.Zero;
        connection.AfterMove = () => StoreAgainAsync(chunks, cancellation);
        try
        {
            foreach (var chunk in chunks)
            {
                await SendChunkAsync(chunk, cancellation).ConfigureAwait(false);
            }
        }
        finally
        {
            connection.AfterMove = null;
        }
        submitter.Wait = options.Wait;
        await AwaitHoldersAsync(chunks, cancellation).ConfigureAwait(false);
        return items.ConvertAll(item => item.State.ToResult());
    }

    private static IEnumerable<List<Item>> SplitIntoChunks(List<Item> items)
    {
        for (var (start, end) = (0, 0); start < items.Count; start = end)
        {
            for (var bytes = 0L; end < items.Count && end - start < ChunkItemsMax; end++)
            {
                bytes += items[end].JsonBytesMax > ItemBytesMax ? ChunkBytesMax : items[end].JsonBytesMax;
                if (bytes > ChunkBytesMax)
                {
                    break;
                }
            }
            yield return items[start..end];
        }
    }

    /// <summary>Gives another peer the earlier submissions before it gets the current one.</summary>
    private async Task StoreAgainAsync(List<List<Item>> chunks, CancellationToken cancellation)
    {
        await AwaitHoldersAsync(chunks, cancellation).ConfigureAwait(false);
        if (outage is not null)
        {
            throw outage;
        }
    }

    private async Task AwaitHoldersAsync(List<List<Item>> chunks, CancellationToken cancellation)
    {
        foreach (var chunk in chunks)
        {
            if (outage is null && chunk.FindAll(item => item.State.Error is PendingException) is [_, ..] pending)
            {
                await SendChunkAsync(pending, cancellation).ConfigureAwait(false);
            }
        }
    }

    private async Task SendChunkAsync(List<Item> chunk, CancellationToken cancellation)
    {
        if (await TrySendWholeAsync(chunk, cancellation).ConfigureAwait(false))
        {
            chunk.ForEach(NoteResult);
            return;
        }
        foreach (var item in chunk.Where(item => item.State.Receipt is null || item.State.Error is not null))
        {
            await SendAloneAsync(item, cancellation).ConfigureAwait(false);
            NoteResult(item);
        }
    }

    private async Task<bool> TrySendWholeAsync(List<Item> chunk, CancellationToken cancellation) =>
        outage is null && maySendWhole && chunk[0].JsonBytesMax <= ItemBytesMax
        && await TrySendChunkAsync(chunk, cancellation).ConfigureAwait(false);

    private void NoteResult(Item item)
    {
        if (item.State.Error is UnavailableException or CertificateException or RefusedException { Status: 401 })
        {
            outage ??= item.State.Error;
        }
        else if (item.State.Error is PendingException && submitter.Wait > BriefWait)
        {
            submitter.Wait = BriefWait;
        }
    }

    private async Task SendAloneAsync(Item item, CancellationToken cancellation)
    {
        if (outage is not null)
        {
            item.State.Error = outage;
            return;
        }
        try
        {
            await submitter.SendAsync(item.State, new Source(new MemoryStream(item.Body, writable: false)), cancellation).ConfigureAwait(false);
        }
        catch (PeerException error)
        {
            item.State.Error = error;
        }
    }

    /// <summary>Returns false if the request is too large, as for a proxy before the peer.</summary>
    private async Task<bool> TrySendChunkAsync(List<Item> chunk, CancellationToken cancellation)
    {
        List<Item> open = [.. chunk];
        foreach (var wait in submitter.SplitWait(chunk.Sum(item => item.JsonBytesMax)))
        {
            await connection.PreferLinkedPeerAsync(cancellation).ConfigureAwait(false);
            try
            {
                while (open.Count > 0)
                {
                    open = await connection.RetryAsync(options.Patience, () => AttemptAsync(open, wait, cancellation), cancellation)
                        .ConfigureAwait(false);
                }
            }
            catch (RefusedException refused) when (refused.Status == 413)
            {
                maySendWhole = false;
                return false;
            }
            catch (PeerException error)
            {
                // A submission keeps its own error, unless a later request may have stored it.
                var isLost = error is UnavailableException { IsAnswerLost: true };
                open.ForEach(item => item.State.Error = isLost ? error : item.State.Error ?? error);
                if (error is UnavailableException)
                {
                    break;
                }
            }
            open = chunk.FindAll(item => item.State.Error is PendingException);
            if (open.Count == 0)
            {
                break;
            }
        }
        return true;
    }

    /// <summary>Returns the submissions to send again. If that is all of them, it throws, so that the connection pauses or fails over.</summary>
    private async Task<List<Item>> AttemptAsync(List<Item> items, TimeSpan wait, CancellationToken cancellation)
    {
        var states = items.ConvertAll(item => item.State);
        if (await submitter.TryAskHoldersAsync(states, wait, cancellation).ConfigureAwait(false))
        {
            return [];
        }
        var body = Source.FromJson(new SubmissionList(items.ConvertAll(item => item.ToFields())), Answers.Default.SubmissionList);
        var request = new Request(HttpMethod.Post, $"/v1/submissions?{submitter.FormatAck(wait)}", wait, body);
        var results = (await submitter.PostAsync(states, request, Answers.Default.SubmittedItems, cancellation).ConfigureAwait(false)).Results;
        if (results?.Length != items.Count || results.Any(result => result is null or { Status: < 400, Id: null }))
        {
            items.ForEach(item => item.State.MayBeStored = true);
            throw new UnavailableException("the peer's answer lacks results: check that the address is that of a peer") { IsAnswerLost = true };
        }
        var (again, errors) = (new List<Item>(), new List<PeerException>());
        foreach (var (item, result) in items.Zip(results))
        {
            if (result is { Status: < 400, Id: { } id })
            {
                submitter.Record(
                    item.State,
                    new(id, result.Private, result.Duplicate, result.Holders, result.Pending, result.Warning, result.OtherRegister, result.OtherBody));
                continue;
            }
            var error = PeerException.FromStatus(result.Status, result.Detail ?? $"status {result.Status}", result.Field);
            item.State.MayBeStored |= error is UnavailableException { MayHaveTakenEffect: true };
            // A pending transaction stays stored, whatever a repetition is answered with.
            item.State.Error = item.State.Error as PendingException ?? error;
            if (error is UnavailableException || (connection.Endpoint.IsSecure && UnfitPeers.IsSymptom(error)))
            {
                again.Add(item);
                errors.Add(error);
            }
        }
        return again.Count < items.Count ? again : throw errors.Find(error => error is UnavailableException) ?? errors[0];
    }

    private sealed record Item(byte[] Body, SubmissionState State)
    {
        /// <summary>An upper bound: an escaped character takes 6 bytes, and the names of the fields less than 100.</summary>
        public long JsonBytesMax { get; } = 100 + (4L * Body.Length / 3)
            + (6L * (State.Register.Length + State.Key.Length + State.Headers.Sum(header => 1 + header.Key.Length + (header.Value?.Length ?? 0))));

        /// <summary>A single submission has its key in an HTTP header, which drops the spaces around it.</summary>
        public SubmissionFields ToFields() => new(State.Register, Body, State.Key.Trim(), State.IsPrivate, new(State.Headers));
    }
}
