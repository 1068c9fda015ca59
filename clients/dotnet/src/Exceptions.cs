namespace Sorcha.PeerNetwork;

/// <summary>The base of the exceptions of this library.</summary>
public abstract class PeerException(string message, Exception? cause = null) : Exception(message, cause);

/// <summary>The peer refuses the request, and would again.</summary>
public sealed class RefusedException(int status, string reason) : PeerException(reason)
{
    /// <summary>As in HTTP.</summary>
    public int Status { get; } = status;
}

/// <summary>The peer cannot answer now.</summary>
public class UnavailableException(string reason, Exception? cause = null) : PeerException(reason, cause)
{
    /// <summary>The peer's advice when to try again, or zero.</summary>
    public TimeSpan RetryAfter { get; init; }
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

/// <summary>Transactions were removed before this subscriber read them.</summary>
public sealed class MissedException(Gap gap) : PeerException(
    $"{(gap.Origin is null ? "positions" : $"numbers of {gap.Origin}")} {gap.First} to {gap.Last} were removed before they were read: "
    + "set OnMissed to continue without them")
{
    /// <summary>Which ones.</summary>
    public Gap Gap { get; } = gap;
}
