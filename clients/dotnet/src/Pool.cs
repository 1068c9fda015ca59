using System.Collections.Concurrent;
using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>Connections that are kept between submissions, because a TLS handshake takes longer than a submission.</summary>
internal sealed class Pool(Endpoint endpoint) : IDisposable
{
    /// <summary>Guess: the submissions that a busy publisher makes at a time.</summary>
    private const int IdleMax = 256;

    private readonly ConcurrentStack<(Connection Connection, long Since)> idle = new();

    /// <summary>Returns a connection that no other submission uses.</summary>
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

    public void Release(Connection connection)
    {
        if (idle.Count < IdleMax)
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
