namespace Sorcha.PeerNetwork;

/// <summary>
/// Transactions that are not delivered at their place. Without an origin, the numbers are positions at this peer, which has removed what
/// was there. With it they are numbers of that origin.
/// </summary>
/// <param name="First">The first missing number.</param>
/// <param name="Last">The last missing number.</param>
/// <param name="Final">They will not come any more.</param>
/// <param name="Origin">The SPIFFE URI of the peer that numbered them.</param>
/// <param name="Register">The register within which the origin's numbers count; null: all open registers share them.</param>
public sealed record Gap(ulong First, ulong Last, bool Final, string? Origin = null, string? Register = null)
{
    /// <summary>The peer's explanation, such as a change of the cursor's filter. Null: its retention has removed the transactions.</summary>
    public string? Reason { get; init; }
}
