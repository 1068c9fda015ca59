using System.Text.Json;
using System.Text.Json.Serialization;

namespace Sorcha.PeerNetwork;

// The JSON of the peer's answers. Peers before 0.2.0 leave some fields out; an answer without a required one is not a peer's.

internal sealed record Problem(string? Detail, string? Peer);

internal sealed record Extension([property: JsonRequired] bool Extended);

internal sealed record Submitted(
    [property: JsonRequired] string Id, bool? Private, bool Duplicate, int Holders, bool Pending, string? Warning, string? OtherRegister);

internal sealed record Taken(
    string Batch, [property: JsonRequired] TakenEvent[] Events, bool Acknowledged, string? Cursor, string? Warning, long DuplicateWindowMs);

/// <summary>A transaction, a gap, an origin-gap, or an erasure. The body is null if the peer left it out because of its size.</summary>
internal sealed record TakenEvent(
    string Event, string Id, string Register, bool Private, string Origin, long PublishedUnixMs, ulong Position, long BodyBytes, bool Late,
    int Attempt, string? IdempotencyHash, byte[]? Body, ulong From, ulong To, ulong FromSequence, ulong ToSequence, bool Removed,
    string Signer, long IssuedUnixMs, string Reason, string[] Transactions);

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web)]
[JsonSerializable(typeof(Problem))]
[JsonSerializable(typeof(Extension))]
[JsonSerializable(typeof(Submitted))]
[JsonSerializable(typeof(Taken))]
internal sealed partial class Answers : JsonSerializerContext;
