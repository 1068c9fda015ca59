namespace Sorcha.PeerNetwork;

/// <summary>The body of an answer, which fails when the peer is silent for too long. The time between two reads does not count.</summary>
internal sealed class Answer(Stream content, Watchdog watchdog) : Stream
{
    private long received;

    /// <summary>For a transaction's body: its length, which is compared because a proxy may leave it out of its answer.</summary>
    public long? Size { get; set; }

    /// <summary>Is disposed with this stream.</summary>
    public IDisposable? Owner { get; set; }

    /// <summary>Sees the body arrive.</summary>
    public Action<ReadOnlyMemory<byte>>? OnPart { get; set; }

    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => false;

    public override long Length => Size ?? throw new NotSupportedException();

    public override long Position { get => received; set => throw new NotSupportedException(); }

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, watchdog.Token);
        watchdog.Resume();
        int count;
        try
        {
            count = await content.ReadAsync(buffer, ended.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or OperationCanceledException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            var cause = error as IOException ?? new IOException("it is silent for too long", error);
            throw Size is { } wanted ? new IncompleteException(received, wanted, cause) : cause;
        }
        finally
        {
            watchdog.Pause();
        }
        OnPart?.Invoke(buffer[..count]);
        received += count;
        return count == 0 && !buffer.IsEmpty && Size is { } size && received != size ? throw new IncompleteException(received, size) : count;
    }

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override int Read(byte[] buffer, int offset, int count) =>
        ReadAsync(buffer, offset, count, CancellationToken.None).GetAwaiter().GetResult();

    public override void Flush()
    {
    }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            watchdog.Dispose();
            content.Dispose();
            Owner?.Dispose();
        }
        base.Dispose(disposing);
    }
}
