using System.Buffers;
using System.Net;
using System.Runtime.ExceptionServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Sorcha.PeerNetwork;

/// <summary>Gives the body of a submission to one attempt after another. It leaves the stream open.</summary>
internal sealed class Source(Stream body, string contentType = "application/octet-stream")
{
    /// <summary>A body is written in parts of this size, so that its progress shows.</summary>
    private const int PartBytes = 64 * 1024;

    private readonly long begin = body.CanSeek ? body.Position : 0;
    private bool isBegun;
    private ExceptionDispatchInfo? unreadable;

    /// <summary>Null if the body can be read only once.</summary>
    public long? Size { get; } = body.CanSeek ? body.Length - body.Position : null;

    /// <summary>Refuses a stream whose content would not be published.</summary>
    public static Source Open(Stream body) => body switch
    {
        null => throw NullBody(nameof(body)),
        { CanRead: false } => throw new ArgumentException("the body is a stream that cannot be read: submit an open one", nameof(body)),
        { CanSeek: true } when body.Position > 0 && body.Position >= body.Length =>
            throw new ArgumentException("the body is a stream that is at its end: set its Position to 0", nameof(body)),
        _ => new Source(body),
    };

    public static Source FromJson<T>(T value, JsonTypeInfo<T> type) =>
        new(new MemoryStream(JsonSerializer.SerializeToUtf8Bytes(value, type)), "application/json");

    public static ArgumentNullException NullBody(string parameter) => new(parameter, "the body is null: submit a string, a byte[] or a Stream");

    /// <summary>Lets the next attempt, also one of the caller, send the whole body.</summary>
    public void Rewind()
    {
        if (body.CanSeek)
        {
            body.Position = begin;
        }
    }

    public bool CanRepeat() => body.CanSeek || !isBegun;

    /// <summary>Throws the error of the caller's stream, which is no outage of the peer.</summary>
    public void ThrowIfUnreadable() => unreadable?.Throw();

    public HttpContent ToContent(Watchdog watchdog) =>
        new Content(this, watchdog) { Headers = { ContentType = new(contentType) } };

    /// <summary>The time that the stream takes to give a part does not count as silence.</summary>
    private async Task CopyAsync(Stream socket, Watchdog watchdog, CancellationToken cancellation)
    {
        isBegun = true;
        Rewind();
        var part = ArrayPool<byte>.Shared.Rent(PartBytes);
        var written = 0L;
        for (var count = -1; count != 0;)
        {
            watchdog.Pause();
            try
            {
                count = await body.ReadAsync(part, cancellation).ConfigureAwait(false);
            }
            catch (IOException error)
            {
                unreadable = ExceptionDispatchInfo.Capture(error);
                throw;
            }
            watchdog.Resume(written += count);
            await socket.WriteAsync(part.AsMemory(0, count), cancellation).ConfigureAwait(false);
        }
        ArrayPool<byte>.Shared.Return(part);
    }

    private sealed class Content(Source source, Watchdog watchdog) : HttpContent
    {
        protected override Task SerializeToStreamAsync(Stream stream, TransportContext? context) =>
            SerializeToStreamAsync(stream, context, CancellationToken.None);

        protected override Task SerializeToStreamAsync(Stream stream, TransportContext? context, CancellationToken cancellationToken) =>
            source.CopyAsync(stream, watchdog, cancellationToken);

        protected override bool TryComputeLength(out long length)
        {
            length = source.Size ?? 0;
            return source.Size.HasValue;
        }
    }
}
