using System.Net;
using System.Security.Cryptography;
using System.Text.RegularExpressions;

namespace Sorcha.PeerNetwork;

/// <summary>What one call of ConsumeAsync tells the peer about itself.</summary>
internal sealed partial class Worker(ConsumeOptions options, Func<int> countFreeSlots)
{
    // The peer's limits for the parameters `worker`, `slots` and `problem`.
    private const int HostCharsMax = 60;
    private const int SlotsMax = 100_000;
    private const int ProblemCharsMax = 200;

    private readonly string name =
        $"{Shorten(Dns.GetHostName(), HostCharsMax)}-{Environment.ProcessId}-{RandomNumberGenerator.GetHexString(6, lowercase: true)}";

    private volatile string problem = "";
    private volatile bool isProblemSent;

    /// <summary>It asks for a batch only while no other batch of the cursor is leased.</summary>
    public bool IsOrdered => options.IsOrdered;

    /// <summary>Whether the peer still shows a problem that is over.</summary>
    public bool HasSolvedProblem => isProblemSent && problem.Length == 0;

    /// <summary>A password in a URL or a connection string, which a driver's error may quote. The groups are the text before it.</summary>
    [GeneratedRegex(
        """(://[^\s:/]*:)\S*(?=@)|((?:password|pwd)\s*=\s*)(?:(?:'(?:\\.|[^'\\])*'|"[^"]*"|\{[^}]*\})+|[^;=]*;\S*|\S+)""", RegexOptions.IgnoreCase)]
    private static partial Regex Password { get; }

    /// <summary>Records why the worker cannot begin any work. An empty text ends the problem.</summary>
    public void SetProblem(string text) => problem = Shorten(Password.Replace(text, "$1$2***"), ProblemCharsMax);

    /// <summary>The parameters for the next request.</summary>
    public string Describe(int heldCount)
    {
        var current = problem;
        isProblemSent = current.Length > 0;
        return $"&worker={Uri.EscapeDataString(name)}&slots={Math.Min(options.Concurrency, SlotsMax)}&free={Math.Min(countFreeSlots(), SlotsMax)}"
            + $"&held={heldCount}{(isProblemSent ? $"&problem={Uri.EscapeDataString(current)}" : "")}";
    }

    private static string Shorten(string text, int charsMax) => text[..Math.Min(text.Length, charsMax)];
}
