namespace Sorcha.PeerNetwork;

/// <summary>Sends one transaction until a peer has it, and waits for its holders.</summary>
internal sealed class Submission(Connection connection, Source source, SubmitOptions options)
{
    /// <summary>A route of its own, because older peers would ignore a parameter and publish the transaction.</summary>
    private const string PrivateRoute = "/v1/private-transactions";
    private const string TooOld = "this peer is older than 0.2.0 and cannot promise that a submission stays private: upgrade it";

    private readonly string key = string.IsNullOrEmpty(options.Key) ? Guid.NewGuid().ToString("N") : options.Key;

    public async Task<Receipt> SendAsync(CancellationToken cancellation)
    {
        if (!Endpoint.IsHeaderValue(key))
        {
            throw new RefusedException(400, $"the key '{key}' has characters other than visible ASCII: encode or hash it");
        }
        // A long wait would hide a silent peer. Each repetition sends the body again, so a MiB adds a second.
        var longest = connection.Endpoint.IsSecure && source.Size is { } size
            ? Route.FailoverWait + TimeSpan.FromSeconds(size >> 20)
            : options.Wait;
        Receipt? receipt = null;
        for (var left = options.Wait; ;)
        {
            var request = CreateRequest(left < longest ? left : longest);
            var answer = await connection
                .RetryAsync(options.Patience, () => AttemptAsync(request, cancellation), cancellation, source.CanRepeat)
                .ConfigureAwait(false);
            if (answer.OtherRegister is { } other)
            {
                throw new RefusedException(
                    409, $"the key '{key}' belongs to transaction {answer.Id} in the register '{other}': use another key for '{options.Register}'");
            }
            if (answer.Id != receipt?.Id && !string.IsNullOrEmpty(answer.Warning))
            {
                connection.Endpoint.Warn(answer.Warning);
            }
            receipt = new Receipt(answer.Id, answer.Private, answer.Id == receipt?.Id ? receipt.Duplicate : answer.Duplicate, answer.Holders);
            if (!answer.Pending)
            {
                return receipt;
            }
            if ((left -= longest) <= TimeSpan.Zero)
            {
                throw new PendingException(receipt, options.Ack ?? 1, key, Outside);
            }
        }
    }

    private string? Outside => options.AckOutside switch { null => null, FailureDomain.Site => "site", _ => "zone" };

    private Request CreateRequest(TimeSpan wait)
    {
        var ack = options.Ack switch
        {
            _ when Outside is not null => $"&ack={Outside}",
            null => "",
            0 => "&ack=local",
            var holders => $"&ack={holders}",
        };
        var query = $"register={Uri.EscapeDataString(options.Register)}&wait={Math.Max((long)wait.TotalMilliseconds, 1)}{ack}";
        return new Request(HttpMethod.Post, $"{(options.Private ? PrivateRoute : "/v1/transactions")}?{query}", wait, source, key);
    }

    private async Task<Submitted> AttemptAsync(Request request, CancellationToken cancellation)
    {
        try
        {
            return await connection.CallAsync(request, Answers.Default.Submitted, cancellation).ConfigureAwait(false);
        }
        catch (RefusedException refused) when (options.Private && refused.Status is 404 or 405)
        {
            throw new RefusedException(refused.Status, TooOld);
        }
        // The refusal is lost when an old peer closes the connection during a large body. Every peer with TLS has the route.
        catch (UnavailableException) when (options.Private && !connection.Endpoint.IsSecure)
        {
            if (await LacksPrivateRouteAsync(cancellation).ConfigureAwait(false))
            {
                throw new RefusedException(404, TooOld);
            }
            throw;
        }
    }

    private async Task<bool> LacksPrivateRouteAsync(CancellationToken cancellation)
    {
        try
        {
            using var answer = await connection.SendAsync(new Request(HttpMethod.Get, PrivateRoute), cancellation).ConfigureAwait(false);
            return false;
        }
        catch (PeerException error)
        {
            return error is RefusedException { Status: 404 };
        }
    }
}
