namespace Sorcha.PeerNetwork;

/// <summary>The base of the exceptions of this library.</summary>
public abstract class PeerException(string message, Exception? cause = null) : Exception(message, cause)
{
    internal static PeerException FromStatus(int status, string reason, string? field, TimeSpan retryAfter = default) =>
        // With these the peer is busy, stops, or has no room at the moment.
        status is 408 or 429 or 502 or 503 or 504 or 507
            ? new UnavailableException(reason) { Status = status, RetryAfter = retryAfter }
            : new RefusedException(status, reason) { Field = field };
}

/// <summary>The peer refuses the request, and would again.</summary>
public sealed class RefusedException(int status, string reason) : PeerException(reason)
{
    /// <summary>As in HTTP.</summary>
    public int Status { get; } = status;

    /// <summary>The parameter at fault, if the peer names one.</summary>
    internal string? Field { get; init; }

    /// <summary>Other consumers of the cursor use another filter.</summary>
    internal bool IsFilterConflict => Status == 409 && Field == "cursor";
}

/// <summary>The peer cannot answer now.</summary>
public class UnavailableException(string reason, Exception? cause = null) : PeerException(reason, cause)
{
    private bool isUnsent;

    /// <summary>The peer's advice when to try again, or zero.</summary>
    public TimeSpan RetryAfter { get; init; }

    /// <summary>As in HTTP, or 0 without an answer.</summary>
    internal int Status { get; init; }

    /// <summary>The peer that a 421 has named.</summary>
    internal string? ServedBy { get; init; }

    /// <summary>That peer has live consumers of the cursor.</summary>
    internal bool IsInUse { get; init; }

    internal bool IsSilent { get; init; }

    /// <summary>The request was sent, and no readable answer came.</summary>
    internal bool IsAnswerLost { get; set; }

    /// <summary>The answer was lost on the way or at a proxy, or the peer has failed or stopped during a write.</summary>
    internal bool MayHaveTakenEffect => !isUnsent && (IsAnswerLost || Status is 502 or 503 or 504);

    /// <summary>Notes that the outage has hit the check of the peer's version, so the caller's own request has not been sent.</summary>
    internal void MarkUnsent()
    {
        isUnsent = true;
        IsAnswerLost = false;
    }
}

/// <summary>The connection ended before the body did. What was read is not the whole body: open it again.</summary>
public sealed class IncompleteException(long received, long size, Exception? cause = null)
    : UnavailableException($"the body ended after {received} of {size} bytes: read it again", cause);

/// <summary>The server at an address has not proved to be the peer. It has got neither token nor request.</summary>
public sealed class CertificateException(string address, Exception cause) : PeerException(
    $"the certificate of {address} is not trusted: check the address and the root certificates ({cause.Message})", cause);

/// <summary>
/// The peer has stored the transaction, but fewer other peers hold it than <see cref="SubmitOptions.Ack"/> asked for. It continues to
/// spread. To wait longer, submit it again with the same <see cref="Key"/>.
/// </summary>
public sealed class PendingException(Receipt receipt, int wanted, string key, string? outside = null) : PeerException(
    $"transaction {receipt.Id} is stored, but "
    + (outside is null ? $"only {receipt.Holders} of {wanted} other peers hold it: " : $"no peer of another {outside} holds it: ")
    + $"to wait longer, submit it again with the key '{key}'")
{
    /// <summary>Has the id of the transaction.</summary>
    public Receipt Receipt { get; } = receipt;

    /// <summary>How many holders were asked for.</summary>
    public int Wanted { get; } = wanted;

    /// <summary>The idempotency key of the submission.</summary>
    public string Key { get; } = key;
}

/// <summary>Transactions were removed or skipped before this subscriber read them.</summary>
public sealed class MissedException(Gap gap) : PeerException(
    $"{(gap.Origin is null ? "positions" : $"numbers of {gap.Origin}")} {gap.First} to {gap.Last} "
    + (gap.Reason is null ? "were removed before they were read: " : $"were skipped ({gap.Reason}): ")
    + "set OnMissed to continue without them")
{
    /// <summary>Which ones.</summary>
    public Gap Gap { get; } = gap;
}
