namespace Sorcha.PeerNetwork;

/// <summary>The order of a private register's owner to erase the bodies of transactions. It may come more than once.</summary>
/// <param name="Id">16 hexadecimal digits, the same at every peer.</param>
/// <param name="Register">The register's full name.</param>
/// <param name="Signer">The SPIFFE URI of the owner or the operator.</param>
/// <param name="Issued">By the clock of its signer.</param>
/// <param name="Reason">The signer's line for audits.</param>
/// <param name="Transactions">The ids of the transactions, also of those that this cursor has never delivered.</param>
public sealed record Erasure(string Id, string Register, string Signer, DateTimeOffset Issued, string Reason, IReadOnlyList<string> Transactions);
