using System.Text;

namespace Sorcha.PeerNetwork;

/// <summary>One of the transactions of <see cref="PeerClient.SubmitManyAsync"/>.</summary>
public sealed record Submission
{
    /// <summary>A submission of bytes, which must not change until the call has ended.</summary>
    public Submission(byte[] body) => Body = body ?? throw Source.NullBody(nameof(body));

    /// <summary>A submission of a text in UTF-8.</summary>
    public Submission(string body) => Body = Encoding.UTF8.GetBytes(body ?? throw Source.NullBody(nameof(body)));

    /// <summary>The body of the transaction.</summary>
    public byte[] Body { get; }

    /// <inheritdoc cref="SubmitOptions.Register"/>
    public string Register { get; init; } = "";

    /// <inheritdoc cref="SubmitOptions.Key"/>
    public string? Key { get; init; }

    /// <inheritdoc cref="SubmitOptions.Headers"/>
    public IReadOnlyDictionary<string, string>? Headers { get; init; }

    /// <inheritdoc cref="SubmitOptions.Private"/>
    public bool Private { get; init; }
}

/// <summary>The result of a <see cref="Submission"/>: either a receipt or an error.</summary>
/// <param name="Key">Its own key, or the one that the library has made. Submitting it again with this key makes no second transaction.</param>
/// <param name="Receipt">Null if there is an error.</param>
/// <param name="Error">What a single submission would have thrown.</param>
public sealed record SubmitResult(string Key, Receipt? Receipt, PeerException? Error)
{
    /// <summary>Returns the receipt, or throws the error.</summary>
    public Receipt EnsureSuccess() => Receipt ?? throw Error!;
}
