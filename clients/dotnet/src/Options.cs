namespace Sorcha.PeerNetwork;

/// <summary>How a <see cref="PeerClient"/> identifies itself and verifies the peers.</summary>
public sealed class PeerOptions
{
    /// <summary>The token of an application.</summary>
    public string? Token { get; init; }

    /// <summary>Has the token instead. It is read for each request, so the token may change.</summary>
    public string? TokenFile { get; init; }

    /// <summary>Root certificates in PEM. With it or <see cref="CAFile"/>, only these are trusted; otherwise those of the system.</summary>
    public string? CA { get; init; }

    /// <summary>A file with more of them.</summary>
    public string? CAFile { get; init; }

    /// <summary>Gets the warnings, such as that of a lost lease, on any thread. By default they go to standard error.</summary>
    public Action<string>? OnWarning { get; init; }
}

/// <summary>The options of a submission.</summary>
public sealed record SubmitOptions
{
    /// <summary>A label by which readers filter.</summary>
    public string Register { get; init; } = "";

    /// <summary>A second submission with the same key returns the id of the first. At most 64 characters of visible ASCII.</summary>
    public string? Key { get; init; }

    /// <summary>
    /// How many other peers must hold the transaction. If fewer do after <see cref="Wait"/>, a <see cref="PendingException"/> is thrown.
    /// The default is the peer's: none if its storage is durable.
    /// </summary>
    public int? Ack { get; init; }

    /// <summary>Replaces <see cref="Ack"/>: a peer outside the site or zone of this one must hold the transaction.</summary>
    public FailureDomain? AckOutside { get; init; }

    /// <summary>How long the peer waits for those of <see cref="Ack"/>.</summary>
    public TimeSpan Wait { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>How long a peer that is busy or away is tried again.</summary>
    public TimeSpan Patience { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>Makes the peer refuse the transaction unless <see cref="Register"/> is a private register.</summary>
    public bool Private { get; init; }

    /// <summary>
    /// Text pairs for consumers, such as <c>content-type</c>; at most 1 KiB in all. An erasure cannot remove headers, so keep personal
    /// data in the body.
    /// </summary>
    public IReadOnlyDictionary<string, string>? Headers { get; init; }
}

/// <summary>The options that many submissions share.</summary>
public sealed record SubmitManyOptions
{
    private static readonly SubmitOptions Defaults = new();

    /// <summary>How many other peers must hold each transaction. The default is the peer's: none if its storage is durable.</summary>
    public int? Ack { get; init; }

    /// <inheritdoc cref="SubmitOptions.AckOutside"/>
    public FailureDomain? AckOutside { get; init; }

    /// <summary>How long the peer waits for the holders of a transaction. Once that has run out, later transactions wait only briefly.</summary>
    public TimeSpan Wait { get; init; } = Defaults.Wait;

    /// <summary>How long a peer that is busy or away is tried again without any progress.</summary>
    public TimeSpan Patience { get; init; } = Defaults.Patience;
}

/// <summary>The options of a subscription.</summary>
public sealed record SubscribeOptions
{
    /// <summary>Selects registers by name. Without names and <see cref="RegisterPatterns"/>, all are read.</summary>
    public IReadOnlyList<string> Registers { get; init; } = Selection.NotGiven;

    /// <summary>
    /// Adds the registers that match a pattern, in which <c>*</c> stands for any text. <c>sales.*</c> matches only open registers,
    /// and <c>example.org/sales.*</c> only private ones.
    /// </summary>
    public IReadOnlyList<string> RegisterPatterns { get; init; } = Selection.NotGiven;

    /// <summary>Where a new cursor starts: <c>earliest</c>, <c>latest</c>, or a time such as <c>2026-01-31T12:00:00Z</c>.</summary>
    public string Start { get; init; } = "earliest";

    /// <summary>Gets each gap. Without it, transactions that were removed throw a <see cref="MissedException"/>.</summary>
    public Func<Gap, CancellationToken, ValueTask>? OnMissed { get; init; }

    /// <summary>Gets each erasure. If it throws, the subscription ends with that exception, and the erasure comes again.</summary>
    public Func<Erasure, CancellationToken, ValueTask>? OnErasure { get; init; }

    /// <summary>After what time the batch of a program that has died goes to another consumer. It is extended while the program works.</summary>
    public TimeSpan Lease { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>How long the lease is extended without progress, so that a program that hangs loses its batch.</summary>
    public TimeSpan WorkMax { get; init; } = TimeSpan.FromHours(1);

    /// <summary>The largest batch: by default 1,000, and 100 for single transactions.</summary>
    public int? Size { get; init; }

    /// <summary>Makes the peer retry a failed transaction alone, and park it after so many attempts. 0: it is repeated for ever.</summary>
    public int ParkAfter { get; init; }

    /// <summary>The pause after a failure, which doubles with <see cref="ParkAfter"/>.</summary>
    public TimeSpan Backoff { get; init; } = TimeSpan.FromSeconds(1);
}

/// <summary>What <see cref="ConsumeOptions"/> and <see cref="FetchOptions"/> share.</summary>
public abstract record CursorOptions
{
    private static readonly SubscribeOptions Defaults = new();

    /// <inheritdoc cref="SubscribeOptions.Registers"/>
    public IReadOnlyList<string> Registers { get; init; } = Selection.NotGiven;

    /// <inheritdoc cref="SubscribeOptions.RegisterPatterns"/>
    public IReadOnlyList<string> RegisterPatterns { get; init; } = Selection.NotGiven;

    /// <inheritdoc cref="SubscribeOptions.Start"/>
    public string Start { get; init; } = Defaults.Start;

    /// <inheritdoc cref="SubscribeOptions.OnMissed"/>
    public Func<Gap, CancellationToken, ValueTask>? OnMissed { get; init; }

    /// <inheritdoc cref="SubscribeOptions.OnErasure"/>
    public Func<Erasure, CancellationToken, ValueTask>? OnErasure { get; init; }

    /// <inheritdoc cref="SubscribeOptions.Lease"/>
    public TimeSpan Lease { get; init; } = TimeSpan.FromSeconds(30);

    /// <inheritdoc cref="SubscribeOptions.WorkMax"/>
    public TimeSpan WorkMax { get; init; } = Defaults.WorkMax;

    /// <summary>The largest batch, at most 1,000. A consumer with a handler gets smaller ones, so that workers share the work.</summary>
    public int Size { get; init; } = 100;

    /// <inheritdoc cref="SubscribeOptions.ParkAfter"/>
    public int ParkAfter { get; init; }

    /// <inheritdoc cref="SubscribeOptions.Backoff"/>
    public TimeSpan Backoff { get; init; } = Defaults.Backoff;

    internal SubscribeOptions ToSubscribeOptions()
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(Size);
        ArgumentOutOfRangeException.ThrowIfLessThanOrEqual(Lease, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfLessThan(Backoff, TimeSpan.Zero);
        return new()
        {
            Registers = Registers,
            RegisterPatterns = RegisterPatterns,
            Start = Start,
            OnMissed = OnMissed,
            OnErasure = OnErasure,
            Lease = Lease,
            WorkMax = WorkMax,
            ParkAfter = ParkAfter,
            Backoff = Backoff,
        };
    }
}

/// <summary>The options of a consumer with a handler.</summary>
public sealed record ConsumeOptions : CursorOptions
{
    /// <summary>How many handlers run at a time. With 1 and without parking, the transactions of each origin keep their order.</summary>
    public int Concurrency { get; init; } = 1;

    internal bool IsOrdered => Concurrency == 1 && ParkAfter == 0;
}

/// <summary>The options of a single fetch. Without parking, a failed transaction comes again at once.</summary>
public sealed record FetchOptions : CursorOptions
{
    /// <summary>How long to wait for the first transaction.</summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(5);
}

/// <summary>A kind of group of peers that can be lost together. Both are settings of each peer.</summary>
public enum FailureDomain
{
    /// <summary>The peers with the same <c>site</c>.</summary>
    Site,

    /// <summary>The peers with the same <c>zone</c>.</summary>
    Zone,
}
