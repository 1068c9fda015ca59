using System.Collections.ObjectModel;

namespace Sorcha.PeerNetwork;

/// <summary>One transaction.</summary>
public sealed class Transaction
{
    /// <summary>How long the peer may take to read a part of a body from its disk. Guess.</summary>
    private static readonly TimeSpan BodyWait = TimeSpan.FromSeconds(5);

    private readonly TakenEvent fields;
    private readonly Delivery delivery;

    internal Transaction(Delivery delivery, int index) => (fields, this.delivery, Index) = (delivery.Lease.Events[index], delivery, index);

    /// <summary>64 hexadecimal digits, the same at every peer.</summary>
    public string Id => fields.Id;

    /// <summary>The label that its publisher gave it.</summary>
    public string Register => fields.Register;

    /// <summary>Whether only the members of its register get it.</summary>
    public bool Private => fields.Private;

    /// <summary>The SPIFFE URI of the peer that signed it.</summary>
    public string Origin => fields.Origin;

    /// <summary>By the clock of its origin.</summary>
    public DateTimeOffset Published => DateTimeOffset.FromUnixTimeMilliseconds(fields.PublishedUnixMs);

    /// <summary>Its place in the order of arrival at this peer.</summary>
    public ulong Position => fields.Position;

    /// <summary>Bytes of the body.</summary>
    public long Size => fields.BodyBytes;

    /// <summary>Whether it comes after later ones of its origin.</summary>
    public bool Late => fields.Late;

    /// <summary>The cursor that delivered it; with the token of an application, <c>application:cursor</c>.</summary>
    public string Cursor => delivery.Cursor;

    /// <summary>1 and the number of earlier attempts that have failed.</summary>
    public int Attempt => fields.Attempt;

    /// <summary>The text pairs that its publisher gave it. Names are in lower case, and are looked up in any case.</summary>
    public IReadOnlyDictionary<string, string> Headers => field ??= fields.Headers is { } headers
        ? new Dictionary<string, string>(headers, StringComparer.OrdinalIgnoreCase)
        : ReadOnlyDictionary<string, string>.Empty;

    /// <summary>Its place among the events of its lease.</summary>
    internal int Index { get; }

    /// <summary>The peer has answered that the body is erased, so no attempt can succeed.</summary>
    internal bool IsErased { get; private set; }

    /// <summary>The same for a transaction and for a retry of its submission that overtook it at another peer.</summary>
    internal string? KeyHash => fields.IdempotencyHash is "" ? null : fields.IdempotencyHash;

    /// <summary>By the clock of the submitting application if that is known, because the clocks of two peers may differ.</summary>
    internal long SubmittedMs => fields.SubmittedUnixMs ?? fields.PublishedUnixMs;

    /// <summary>
    /// Marks it as processed, whatever happens to the rest of its batch. It has no effect after <see cref="Fail"/>, in a handler, whose
    /// return acknowledges, or after <see cref="Batch.OnceAsync"/>, where the commit decides.
    /// </summary>
    public void Ack() => delivery.Ack(this);

    /// <summary>
    /// Keeps it from counting as processed, so that it comes again. In a <see cref="Batch"/>, so do all that are not acknowledged.
    /// </summary>
    public void Fail(string reason) => delivery.Fail(this, reason ?? "");

    /// <summary>The whole body. Large ones are fetched each time: use <see cref="OpenAsync"/> for them.</summary>
    public async ValueTask<byte[]> ReadAsync(CancellationToken cancellationToken = default)
    {
        delivery.NoteRead(this);
        if (fields.Body is { } body)
        {
            return body;
        }
        using var stream = await OpenAsync(cancellationToken).ConfigureAwait(false);
        using var copy = new MemoryStream();
        await stream.CopyToAsync(copy, cancellationToken).ConfigureAwait(false);
        return copy.ToArray();
    }

    /// <summary>The body as a stream, which throws an <see cref="IncompleteException"/> if it ends early. Dispose of it after use.</summary>
    /// <exception cref="RefusedException">With the status 410: the body was erased after its delivery.</exception>
    public async Task<Stream> OpenAsync(CancellationToken cancellationToken = default)
    {
        delivery.NoteRead(this);
        if (fields.Body is { } body)
        {
            return new MemoryStream(body, writable: false);
        }
        var connection = new Connection(delivery.Endpoint, delivery.Lease.Address);
        try
        {
            var patience = delivery.Endpoint.IsSecure ? Route.FailoverPeriod : TimeSpan.Zero;
            var answer = await connection.RetryAsync(patience, () => FetchAsync(connection, cancellationToken), cancellationToken)
                .ConfigureAwait(false);
            (answer.Size, answer.Owner) = (Size, connection);
            return answer;
        }
        catch (Exception error)
        {
            connection.Dispose();
            IsErased |= error is RefusedException { Status: 410 };
            if (error.InnerException is RefusedException missing)
            {
                throw missing;
            }
            throw;
        }
    }

    private async Task<Answer> FetchAsync(Connection connection, CancellationToken cancellation)
    {
        try
        {
            return await connection.SendAsync(new Request(HttpMethod.Get, $"/v1/transactions/{Id}/body", BodyWait), cancellation)
                .ConfigureAwait(false);
        }
        catch (RefusedException missing) when (missing.Status == 404)
        {
            // Another peer than the one that delivered the transaction may not have it yet.
            throw new UnavailableException(missing.Message, missing);
        }
    }
}
