namespace Sorcha.PeerNetwork;

/// <summary>Extends the lease of a single batch in the background. It has the connection until <see cref="StopAsync"/> returns.</summary>
internal sealed class LeaseKeeper
{
    private readonly Connection connection;
    private readonly TaskCompletionSource stopping = new();
    private readonly Task keeping;
    private Action? abort;

    public LeaseKeeper(Connection connection, Lease lease)
    {
        this.connection = connection;
        Lease = lease;
        keeping = KeepAsync();
    }

    public Lease Lease { get; }

    /// <summary>Stops without waiting for the answer to an extension.</summary>
    public Task AbortAsync()
    {
        lock (stopping)
        {
            abort?.Invoke();
        }
        return StopAsync();
    }

    public Task StopAsync()
    {
        stopping.TrySetResult();
        return keeping;
    }

    /// <summary>The program's cancellation does not end it, because the program may finish its work.</summary>
    private async Task KeepAsync()
    {
        using var aborting = new CancellationTokenSource();
        abort = aborting.Cancel;
        try
        {
            while (Lease.IsRenewed && !stopping.Task.IsCompleted)
            {
                await stopping.Task.WaitAsync(Lease.ExtendPause).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (!stopping.Task.IsCompleted || Lease.HasSeveralReasons)
                {
                    await ExtendAsync(aborting.Token).ConfigureAwait(false);
                }
            }
        }
        catch (OperationCanceledException)
        {
            Lease.IsAbandoned = true;
        }
        finally
        {
            lock (stopping)
            {
                abort = null;
            }
        }
    }

    private async Task ExtendAsync(CancellationToken cancellation)
    {
        try
        {
            // No other peer knows the batch, so a refusal does not move the connection.
            if (!await Lease.ExtendAsync(cancellation).ConfigureAwait(false))
            {
                Lease.ReportLoss();
            }
            connection.Route.EndOutage();
            Lease.IsAbandoned |= await connection.FindLinkedPeerAsync(cancellation).ConfigureAwait(false);
        }
        catch (UnavailableException error)
        {
            connection.Recover(error);
        }
        catch (PeerException)
        {
            Lease.ReportLoss();
        }
    }
}
