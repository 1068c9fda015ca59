namespace Sorcha.PeerNetwork;

/// <summary>The state of a cursor, as the peer in use knows it.</summary>
/// <param name="Name">The name that its consumers use.</param>
/// <param name="Position">Everything up to this position at the peer is acknowledged.</param>
/// <param name="Behind">The lag: transactions that its filter selects and that are not acknowledged.</param>
/// <param name="Retrying">Transactions that have failed and wait for their next attempt. Only the serving peer counts them.</param>
/// <param name="Parked">Transactions that are parked because they kept failing.</param>
/// <param name="Gap">Retention has removed transactions that the cursor has not acknowledged.</param>
/// <param name="Subscribed">A consumer uses it now.</param>
/// <param name="ServedBy">The name of the serving peer, or null if the cursor does not fail over.</param>
/// <param name="Stuck">Why the cursor cannot advance and what to do, or null. Only the serving peer knows this.</param>
public sealed record CursorInfo(
    string Name, ulong Position, long Behind, int Retrying, int Parked, bool Gap, bool Subscribed, string? ServedBy, string? Stuck);
