using System.Collections.Concurrent;
using System.Diagnostics;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Sorcha.PeerNetwork;

/// <summary>What all connections of a client share: where the peers are, how they are verified, and the application's token.</summary>
internal sealed class Endpoint
{
    /// <summary>How many connections are tried to reach another peer behind a single address, such as that of a Service. Guess.</summary>
    public const int ConnectionsPerService = 6;

    private const string DefaultUrl = "http://127.0.0.1:7451";

    /// <summary>A peer on a machine writes it, for root and the group <c>sorcha</c>.</summary>
    private const string MachineTokenFile = "/var/lib/sorcha/admin.token";

    /// <summary>The time before a warning is given again.</summary>
    private static readonly TimeSpan WarningPause = TimeSpan.FromMinutes(1);

    private readonly PeerOptions options;
    private readonly Dictionary<string, long> warned = [];
    private readonly bool usesMachineToken;
    private string fileToken = "";

    public Endpoint(string address, PeerOptions options)
    {
        this.options = options;
        Addresses = [.. address.Split(',').Select(ParseAddress)];
        var isAnonymous = string.IsNullOrEmpty(options.Token + options.TokenFile);
        if (isAnonymous && Addresses is ["http://localhost:7451"] && ReadMachineToken().Length > 0)
        {
            // The name may lead to ::1, where any user of the machine can listen.
            Addresses = [DefaultUrl];
        }
        usesMachineToken = isAnonymous && Addresses is [DefaultUrl];
        IsSecure = Addresses.All(each => each.StartsWith("https:", StringComparison.Ordinal));
        if (Addresses.Length > 1 && !IsSecure)
        {
            throw new ArgumentException(
                $"'{address}' has several addresses: write each as https://HOST:PORT, because only that port shares cursors");
        }
        if (!string.IsNullOrEmpty(options.CA + options.CAFile))
        {
            Roots = IsSecure
                ? LoadRoots(options)
                : throw new ArgumentException($"root certificates are given, but '{address}' is without TLS: write https://HOST:PORT");
        }
        ReadToken();
        Finder = new LinkedPeerFinder(this);
    }

    /// <summary>URLs without a path of the API.</summary>
    public string[] Addresses { get; }

    /// <summary>Plain HTTP has no failover.</summary>
    public bool IsSecure { get; }

    /// <summary>Null for those of the system.</summary>
    public X509Certificate2Collection? Roots { get; }

    /// <summary>The index of the address at which new connections start.</summary>
    public int Preferred { get; set; }

    /// <summary>The timestamp at which a peer failed last. Connections that were idle then probably lead to it.</summary>
    public long FailedAt { get; set; }

    public ConnectTimeout ConnectTimeout { get; } = new(TimeProvider.System);

    /// <summary>By address.</summary>
    public ConcurrentDictionary<string, Line> Lines { get; } = new();

    /// <summary>Its keys are the addresses whose version the client has accepted.</summary>
    public ConcurrentDictionary<string, bool> CheckedAddresses { get; } = new();

    public LinkedPeerFinder Finder { get; }

    public static bool IsHeaderValue(string text) => text.All(each => each is '\t' or (>= ' ' and <= '~'));

    /// <summary>Returns the last token while its file is being replaced.</summary>
    public string ReadToken()
    {
        var token = usesMachineToken ? ReadMachineToken()
            : string.IsNullOrEmpty(options.TokenFile) ? options.Token?.Trim() ?? ""
            : ReadTokenFile(options.TokenFile);
        return IsHeaderValue(token)
            ? token
            : throw new ArgumentException("the token has characters other than visible ASCII: check where it comes from");
    }

    public void Warn(string text) => (options.OnWarning ?? (line => Console.Error.WriteLine($"warning: {line}")))(text);

    /// <summary>Gives a warning unless it was given within <see cref="WarningPause"/>.</summary>
    public void WarnRarely(string text, string detail = "")
    {
        lock (warned)
        {
            foreach (var (known, _) in warned.Where(entry => Stopwatch.GetElapsedTime(entry.Value) > WarningPause))
            {
                warned.Remove(known);
            }
            if (!warned.TryAdd(text, Stopwatch.GetTimestamp()))
            {
                return;
            }
        }
        Warn(text + detail);
    }

    private static string ParseAddress(string given)
    {
        var address = given.Contains("://", StringComparison.Ordinal) ? given.Trim() : $"http://{given.Trim()}";
        return Uri.TryCreate(address, UriKind.Absolute, out var url) && url.Scheme is "http" or "https"
            ? url.AbsoluteUri.TrimEnd('/')
            : throw new ArgumentException($"'{given}' is no address of a peer: write HOST:PORT or https://HOST:PORT");
    }

    private static X509Certificate2Collection LoadRoots(PeerOptions options)
    {
        var roots = new X509Certificate2Collection();
        try
        {
            roots.ImportFromPem($"{options.CA}\n{(string.IsNullOrEmpty(options.CAFile) ? "" : File.ReadAllText(options.CAFile))}");
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or CryptographicException)
        {
            throw new ArgumentException($"the root certificates cannot be read: {error.Message}", error);
        }
        return roots.Count > 0 ? roots : throw new ArgumentException("the root certificates are not in PEM: give text with BEGIN CERTIFICATE");
    }

    /// <summary>Empty if this user cannot read it. The peer's refusal then says what to do.</summary>
    private static string ReadMachineToken()
    {
        try
        {
            // In a pod the file is missing, and an exception for each request would be slow.
            return File.Exists(MachineTokenFile) ? File.ReadAllText(MachineTokenFile).Trim() : "";
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return "";
        }
    }

    private string ReadTokenFile(string path)
    {
        var problem = "it is empty";
        try
        {
            fileToken = File.ReadAllText(path).Trim() is { Length: > 0 } token ? token : fileToken;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            problem = error.Message;
        }
        return fileToken.Length > 0 ? fileToken : throw new ArgumentException($"the token file {path} cannot be read: {problem}");
    }
}
