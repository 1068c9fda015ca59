namespace Sorcha.PeerNetwork;

/// <summary>Refuses a peer that is too old for this library.</summary>
internal static class PeerVersion
{
    /// <summary>The status of the refusal (RFC 9110, section 15.5.22).</summary>
    public const int UpgradeRequired = 426;

    /// <summary>The oldest peer that this library works with.</summary>
    private static readonly Version Oldest = new(0, 4, 0);

    /// <summary>Accepts an unknown version, because a proxy may hide the peer's status.</summary>
    public static void Check(string address, string? version)
    {
        if (Version.TryParse(version, out var parsed) && parsed < Oldest)
        {
            throw new RefusedException(UpgradeRequired, $"the peer at {address} runs {version}: upgrade it to {Oldest} first");
        }
    }
}
