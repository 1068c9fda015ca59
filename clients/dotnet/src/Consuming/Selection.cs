using System.Web;

namespace Sorcha.PeerNetwork;

/// <summary>The registers that a consumer reads, by name and by pattern.</summary>
internal static class Selection
{
    /// <summary>The default of both lists. It is no array, because all empty arrays may be one object.</summary>
    public static readonly IReadOnlyList<string> NotGiven = new List<string>();

    /// <summary>Returns the parameters of a request. Refuses a list that happens to be empty, which would select every register.</summary>
    public static string Format(SubscribeOptions options)
    {
        var parameters = string.Concat(options.Registers.Select(register => $"&register={HttpUtility.UrlEncode(register)}"))
            + string.Concat(options.RegisterPatterns.Select(pattern => $"&registerPattern={HttpUtility.UrlEncode(pattern)}"));
        return parameters.Length == 0 && (options.Registers != NotGiven || options.RegisterPatterns != NotGiven)
            ? throw new ArgumentException("the list of registers is empty: name a register, or leave the option out to read all")
            : parameters;
    }
}
