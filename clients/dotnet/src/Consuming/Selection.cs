using System.Web;

namespace Sorcha.PeerNetwork;

/// <summary>The registers that a consumer reads, by name and by pattern.</summary>
internal static class Selection
{
    /// <summary>The default of both lists. It is no array, because all empty arrays may be one object.</summary>
    public static readonly IReadOnlyList<string> NotGiven = new List<string>();

    /// <summary>Returns the parameters of a request. Warns if the program has given a list that happens to be empty.</summary>
    public static string Format(SubscribeOptions options, string cursor, Endpoint endpoint)
    {
        var parameters = string.Concat(options.Registers.Select(register => $"&register={HttpUtility.UrlEncode(register)}"))
            + string.Concat(options.RegisterPatterns.Select(pattern => $"&registerPattern={HttpUtility.UrlEncode(pattern)}"));
        if (parameters.Length == 0 && (options.Registers != NotGiven || options.RegisterPatterns != NotGiven))
        {
            endpoint.WarnRarely($"cursor {cursor} reads all registers, because its list of registers is empty: name a register, or leave the option out");
        }
        return parameters;
    }
}
