using System.Text.Json;
using System.Text.Json.Serialization;

namespace Sorcha.PeerNetwork;

// The JSON of requests and of the peer's answers. An answer without a required field is not a peer's.

internal sealed record Problem(string? Detail, string? Peer, string? Field, bool InUse);

internal sealed record PeerStatus(string? Version);

internal sealed record Extension([property: JsonRequired] bool Extended);

internal sealed record Submitted(
    [property: JsonRequired] string Id, bool? Private, bool Duplicate, int Holders, bool Pending, string? Warning, string? OtherRegister,
    bool OtherBody);

internal sealed record SubmissionFields(string Register, byte[] Body, string Key, bool Private, Dictionary<string, string> Headers);

internal sealed record SubmissionList(List<SubmissionFields> Submissions);

/// <summary>The result of one of many submissions: the fields of <see cref="Submitted"/> or those of a <see cref="Problem"/>.</summary>
internal sealed record SubmittedItem(
    [property: JsonRequired] int Status, string? Id, bool? Private, bool Duplicate, int Holders, bool Pending, string? Warning,
    string? OtherRegister, bool OtherBody, string? Detail, string? Field);

internal sealed record SubmittedItems([property: JsonRequired] SubmittedItem[] Results);

internal sealed record IdList(List<string> Ids);

internal sealed record HolderCount([property: JsonRequired] int Holders, bool Pending);

internal sealed record HolderCounts([property: JsonRequired] HolderCount[] Results);

internal sealed record CursorState(
    [property: JsonRequired] string Name, ulong Position, long Behind, int Retrying, int Parked, bool Gap, bool Subscribed, string? ServedBy,
    string? Stuck);

internal sealed record RegisterName([property: JsonRequired] string Name);

internal sealed record StoredTransaction(string Id, long PublishedUnixMs);

internal sealed record StoredPage([property: JsonRequired] StoredTransaction[] Transactions, ulong Next, ulong Head);

internal sealed record Taken(
    string Batch, [property: JsonRequired] TakenEvent[] Events, bool Acknowledged, string? Cursor, string? Warning, long DuplicateWindowMs,
    bool Resume);

/// <summary>A batch in the body of a resumption. It has an id for each begun transaction, and an empty string for any other event.</summary>
internal sealed record BegunBatch(string Batch, string[] Ids);

internal sealed record BegunBatches(BegunBatch[] Batches);

internal sealed record Resumption([property: JsonRequired] string[] Lost);

/// <summary>A transaction, a gap, an origin-gap, or an erasure. The body is null if the peer left it out because of its size.</summary>
internal sealed record TakenEvent(
    string Event, string Id, string Register, bool Private, string Origin, long PublishedUnixMs, ulong Position, long BodyBytes, bool Late,
    int Attempt, string? IdempotencyHash, byte[]? Body, ulong From, ulong To, ulong FromSequence, ulong ToSequence, bool Removed,
    string Signer, long IssuedUnixMs, string Reason, string[] Transactions, Dictionary<string, string>? Headers, long? SubmittedUnixMs)
{
    [JsonIgnore]
    public bool IsTransaction => Event == "transaction";
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web)]
[JsonSerializable(typeof(Problem))]
[JsonSerializable(typeof(PeerStatus))]
[JsonSerializable(typeof(Extension))]
[JsonSerializable(typeof(Submitted))]
[JsonSerializable(typeof(SubmissionList))]
[JsonSerializable(typeof(SubmittedItems))]
[JsonSerializable(typeof(IdList))]
[JsonSerializable(typeof(HolderCounts))]
[JsonSerializable(typeof(CursorState))]
[JsonSerializable(typeof(RegisterName))]
[JsonSerializable(typeof(StoredPage))]
[JsonSerializable(typeof(Taken))]
[JsonSerializable(typeof(BegunBatches))]
[JsonSerializable(typeof(Resumption))]
internal sealed partial class Answers : JsonSerializerContext;
