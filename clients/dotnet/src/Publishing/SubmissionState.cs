namespace Sorcha.PeerNetwork;

/// <summary>A submission without its body, and what peers have answered to it so far.</summary>
internal sealed class SubmissionState(string register, string? key, IReadOnlyDictionary<string, string>? headers, bool isPrivate)
{
    /// <summary>The peer's limit for encoded headers. Far longer ones would not fit into a URL.</summary>
    private const int HeaderBytesMax = 1024;

    public string Register { get; } = register ?? throw new ArgumentNullException(nameof(register), "the register is null: name one, or leave it out");

    public string Key { get; } = string.IsNullOrEmpty(key) ? Guid.NewGuid().ToString("N") : key;

    public KeyValuePair<string, string>[] Headers { get; } = headers?.ToArray() ?? [];

    public bool IsPrivate => isPrivate;

    /// <summary>Also that of a transaction with too few holders.</summary>
    public Receipt? Receipt { get; set; }

    public PeerException? Error { get; set; }

    /// <summary>A peer may have stored it without its answer arriving.</summary>
    public bool MayBeStored { get; set; }

    /// <summary>Finds what a request cannot carry. The peer checks the rest.</summary>
    public RefusedException? Validate()
    {
        if (!Endpoint.IsHeaderValue(Key))
        {
            return new(400, $"the key '{Key}' has characters other than visible ASCII: encode or hash it");
        }
        foreach (var (name, value) in Headers)
        {
            if (value is null || name.Contains(':'))
            {
                return new(400, $"the header '{name}' has {(value is null ? "no value: leave it out" : "a colon in its name: rename it")}");
            }
        }
        var length = Headers.Sum(header => header.Key.Length + header.Value.Length);
        return length > HeaderBytesMax ? new(400, $"the headers have {length} characters, and may have 1 KiB: move data into the body") : null;
    }

    public SubmitResult ToResult() => new(Key, Error is null ? Receipt : null, QualifyRefusal());

    /// <summary>A refusal promises that nothing is stored, so it must not hide an attempt whose answer was lost.</summary>
    private PeerException? QualifyRefusal() => Error switch
    {
        // A body that is too large or a reused key would have ended the earlier attempt too.
        RefusedException { Status: not (413 or 422) } or CertificateException when MayBeStored =>
            new UnavailableException($"a peer may have stored the transaction without answering, and the retry has failed: {Error.Message}", Error),
        _ => Error,
    };
}
