using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>
/// Tracks the peers that have refused one call although others may accept it, as with an expired certificate or a stale token list.
/// </summary>
internal sealed class UnfitPeers(Endpoint endpoint, bool isEstablished, bool reportsLostAnswers)
{
    /// <summary>How long after a refusal the addresses that do not answer are tried. It leaves time to take a cursor over.</summary>
    private static readonly TimeSpan Grace = TimeSpan.FromSeconds(6);

    private readonly List<string> refusing = [];
    private PeerException? refusal;
    private (UnavailableException Error, string Address)? lostAnswer;
    private bool hasServingPeerRefused;
    private long since;

    public static bool IsSymptom(PeerException? error) => error
        is CertificateException
        or RefusedException { Status: 401 or 403 or PeerVersion.UpgradeRequired }
        or RefusedException { Status: 404 or 409, Field: "register" };

    /// <summary>Returns whether another peer is left to try.</summary>
    public bool NoteRefusal(PeerException error, Route route)
    {
        // The peer that named this one has accepted the token. The name of a peer that is gone may lead to another server for a while.
        if (route.IsRedirected && error is CertificateException or RefusedException { Status: 401 })
        {
            return true;
        }
        hasServingPeerRefused |= route.IsRedirected;
        since = refusal is null ? Stopwatch.GetTimestamp() : since;
        refusal = refusal is null || Rank(error) > Rank(refusal) ? error : refusal;
        lostAnswer = lostAnswer?.Address == route.Address ? null : lostAnswer;
        refusing.Add(route.Address);
        if (endpoint.Addresses.Length == 1)
        {
            return refusing.Count < Endpoint.ConnectionsPerService;
        }
        var hasTriedAll = refusing.Count(each => each == route.Address) > 1;
        return !endpoint.Addresses.All(refusing.Contains) && (!hasTriedAll || Stopwatch.GetElapsedTime(since) < Grace);
    }

    public void NoteOutage(UnavailableException error, string address)
    {
        if (error.IsAnswerLost && reportsLostAnswers)
        {
            lostAnswer = (error, address);
        }
        // A peer that is only busy is worth waiting for, and so is one that may have served this consumer before.
        if (refusal is not null && (error.Status == 0 ? isEstablished : !hasServingPeerRefused))
        {
            endpoint.WarnRarely("a peer refuses, so the client waits for another", $": {refusal.Message}");
            refusing.Clear();
            refusal = null;
        }
    }

    /// <summary>A refusal promises that nothing is stored, so it must not hide a request whose answer was lost.</summary>
    public PeerException ChooseError(PeerException last) => refusal is null ? last : lostAnswer?.Error ?? refusal;

    /// <summary>The further a request has come, the more its error says.</summary>
    private static int Rank(PeerException error) => error switch
    {
        CertificateException => 0,
        RefusedException { Status: 401 } => 1,
        _ => 2,
    };
}
