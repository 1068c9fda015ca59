namespace Sorcha.PeerNetwork;

/// <summary>What the transactions share that the program gets together. Each way to consume decides what Ack and Fail do.</summary>
internal abstract class Delivery(Lease lease)
{
    public Lease Lease => lease;

    public Endpoint Endpoint => lease.Endpoint;

    public string Cursor => lease.StoredCursor;

    public long DuplicateWindowMs => lease.DuplicateWindowMs;

    /// <summary>The transactions from an index up to the next gap or erasure.</summary>
    public Transaction[] CreateRun(int start, int countMax) =>
        [.. lease.Events.Skip(start).Take(countMax).TakeWhile(each => each.IsTransaction).Select((_, step) => new Transaction(this, start + step))];

    public abstract void Ack(Transaction transaction);

    public abstract void Fail(Transaction transaction, string reason);

    public virtual void NoteRead(Transaction transaction)
    {
    }
}

/// <summary>One call of a handler.</summary>
internal sealed class HandlerDelivery(Lease lease, Action onDatabaseReady) : Delivery(lease)
{
    public string? Failure { get; private set; }

    /// <summary>No attempt can succeed, so the exception ends the consumer.</summary>
    public bool IsFatal { get; set; }

    /// <summary>The program's handler has not begun, so an exception is the database's and counts as no attempt.</summary>
    public bool IsPreparing { get; set; }

    /// <summary>The database has recorded the transaction, so an earlier problem with it is over.</summary>
    public void NoteDatabaseReady() => onDatabaseReady();

    public override void Ack(Transaction transaction)
    {
        // The handler may still throw, or its commit may fail.
    }

    public override void Fail(Transaction transaction, string reason) => Failure = reason;
}

/// <summary>One step of the program's loop over transactions or batches.</summary>
internal sealed class LoopDelivery(Lease lease) : Delivery(lease)
{
    private readonly List<int> failed = [];

    /// <summary>The reason, once the caller has reported a failure.</summary>
    public string? Failure { get; set; }

    /// <summary>The index of the transaction that has failed last.</summary>
    public int? Culprit => failed is [.., var last] ? last : null;

    /// <summary>The calls of <see cref="Batch.OnceAsync"/> with these transactions.</summary>
    public List<Once> Onces { get; } = [];

    public override void Ack(Transaction transaction)
    {
        lock (failed)
        {
            // Work within once may still be rolled back. If it is committed, once skips the transaction when it comes again.
            if (Onces.Count == 0 && !failed.Contains(transaction.Index))
            {
                Lease.Results.Ack(transaction.Index);
            }
        }
    }

    public override void Fail(Transaction transaction, string reason)
    {
        lock (failed)
        {
            Failure = reason;
            failed.Add(transaction.Index);
        }
        Onces.ForEach(once => once.Fail(transaction));
    }

    public override void NoteRead(Transaction transaction) => Onces.ForEach(once => once.Begin(transaction, isRead: true));

    /// <summary>Is called when the caller asks for more, or has left its loop.</summary>
    public void Finish()
    {
        if (Onces.FindAll(once => !once.Finish()).Count > 0)
        {
            Failure ??= "the consumer has left its loop over once";
        }
        Onces.Clear();
    }
}
