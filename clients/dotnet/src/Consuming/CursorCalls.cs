using System.Text.Json.Serialization.Metadata;

namespace Sorcha.PeerNetwork;

/// <summary>The requests about a cursor that deliver no transactions.</summary>
internal sealed class CursorCalls(Connection connection, string cursor, CancellationToken cancellation)
{
    public static string FormatPath(string cursor) => $"/v1/cursors/{Uri.EscapeDataString(cursor)}";

    public Task<CursorInfo> GetAsync() => ReadInfoAsync(HttpMethod.Get, "");

    public Task<CursorInfo> MoveAsync(string to) => ReadInfoAsync(HttpMethod.Post, $"/move?to={Uri.EscapeDataString(to)}");

    /// <summary>Returns true, because the pool needs a result.</summary>
    public async Task<bool> DeleteAsync()
    {
        await connection.PreferLinkedPeerAsync(cancellation).ConfigureAwait(false);
        var request = new Request(HttpMethod.Delete, FormatPath(cursor));
        using var empty = await connection.RetryAsync(Route.FailoverPeriod, () => connection.SendAsync(request, cancellation), cancellation)
            .ConfigureAwait(false);
        return true;
    }

    /// <summary>The answer has the stored name and the duplicate window. The request changes neither the cursor nor its filter.</summary>
    public Task<Taken> TakeNothingAsync() => CallAsync(HttpMethod.Post, "/take?max=0", Answers.Default.Taken);

    private async Task<CursorInfo> ReadInfoAsync(HttpMethod method, string action)
    {
        var state = await CallAsync(method, action, Answers.Default.CursorState).ConfigureAwait(false);
        return new CursorInfo(
            state.Name, state.Position, state.Behind, state.Retrying, state.Parked, state.Gap, state.Subscribed,
            state.ServedBy is "" ? null : state.ServedBy, state.Stuck is "" ? null : state.Stuck);
    }

    private async Task<T> CallAsync<T>(HttpMethod method, string action, JsonTypeInfo<T> type)
    {
        await connection.PreferLinkedPeerAsync(cancellation).ConfigureAwait(false);
        var request = new Request(method, FormatPath(cursor) + action);
        return await connection.RetryAsync(Route.FailoverPeriod, () => connection.CallAsync(request, type, cancellation), cancellation)
            .ConfigureAwait(false);
    }
}
