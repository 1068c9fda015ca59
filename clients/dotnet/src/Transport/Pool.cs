using System.Collections.Concurrent;
using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>Connections that are kept between calls, because a TLS handshake takes longer than a submission.</summary>
internal sealed class Pool(Endpoint endpoint) : IDisposable
{
    /// <summary>Guess: the submissions that a busy publisher makes at a time.</summary>
    private const int IdleMax = 256;

    private readonly ConcurrentStack<(Connection Connection, long Since)> idle = new();

    /// <summary>Returns a connection that no other call uses.</summary>
    public Connection Acquire()
    {
        while (idle.TryPop(out var entry))
        {
            if (entry.Since > endpoint.FailedAt)
            {
                return entry.Connection;
            }
            entry.Connection.Dispose();
        }
        return new Connection(endpoint);
    }

    /// <summary>Lends a connection to a call, and keeps it unless the call has failed or the client was closed.</summary>
    public async Task<T> UseAsync<T>(Func<Connection, Task<T>> call, CancellationToken cancellation)
    {
        var connection = Acquire();
        var isUsable = false;
        try
        {
            var result = await call(connection).ConfigureAwait(false);
            isUsable = true;
            return result;
        }
        catch (PendingException)
        {
            isUsable = true;
            throw;
        }
        finally
        {
            Release(connection, isUsable && !cancellation.IsCancellationRequested);
        }
    }

    public void Release(Connection connection, bool isUsable)
    {
        if (isUsable && idle.Count < IdleMax)
        {
            idle.Push((connection, Stopwatch.GetTimestamp()));
        }
        else
        {
            connection.Dispose();
        }
    }

    public void Dispose()
    {
        while (idle.TryPop(out var entry))
        {
            entry.Connection.Dispose();
        }
    }
}
