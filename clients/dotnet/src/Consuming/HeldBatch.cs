namespace Sorcha.PeerNetwork;

/// <summary>A batch of a <see cref="Worker"/> whose results the peer has not accepted yet. The worker shares it with the handlers.</summary>
internal sealed class HeldBatch(Lease lease)
{
    private readonly Lock guard = new();
    private readonly bool[] hasBegun = new bool[lease.Events.Length];

    /// <summary>No further event may begin. The rest comes again from the peer.</summary>
    private bool isClosed;
    private volatile bool isFinished;

    public Lease Lease => lease;

    /// <summary>No handler runs or will begin, so the results can be reported.</summary>
    public bool IsFinished { get => isFinished; set => isFinished = value; }

    /// <summary>A batch without progress is left to other workers, until its late results are reported.</summary>
    public bool IsClaimed => IsFinished || lease.IsRenewed;

    /// <summary>How often in a row a peer has not known the batch.</summary>
    public int Refusals { get; set; }

    /// <summary>Returns whether an event may begin, and then counts it as begun.</summary>
    public bool TryBegin(int index)
    {
        lock (guard)
        {
            // The rest of a batch at risk is asked for again, so that two consumers do not work on it.
            return hasBegun[index] = !isClosed && (index == 0 || !lease.IsAtRisk);
        }
    }

    /// <summary>Takes back the beginning of an event, and returns the rest of the batch to the peer.</summary>
    public void Postpone(int index)
    {
        lock (guard)
        {
            hasBegun[index] = false;
            isClosed = true;
        }
    }

    /// <summary>Lets no further event begin, and returns those that have. A failure that a peer has accepted must not count twice.</summary>
    public BegunBatch Close()
    {
        lock (guard)
        {
            isClosed = true;
            bool IsListed(int index) => hasBegun[index] && lease.Events[index].IsTransaction && !lease.Results.IsFailureSent(index);
            return new BegunBatch(lease.Name, [.. lease.Events.Select((fields, index) => IsListed(index) ? fields.Id : "")]);
        }
    }
}
