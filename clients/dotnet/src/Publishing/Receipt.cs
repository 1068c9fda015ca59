namespace Sorcha.PeerNetwork;

/// <summary>A transaction that the peer has stored.</summary>
/// <param name="Id">64 hexadecimal digits, the same at every peer.</param>
/// <param name="Private">Whether only the members of its register get it. It is never null.</param>
/// <param name="Duplicate">The key was used before, and <paramref name="Id"/> is that of the earlier transaction.</param>
/// <param name="Holders">Other peers that are known to hold it; counted only with <see cref="SubmitOptions.Ack"/>.</param>
public sealed record Receipt(string Id, bool? Private, bool Duplicate, int Holders);
