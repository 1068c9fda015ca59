using System.Collections;

namespace Sorcha.PeerNetwork;

/// <summary>
/// The result of one call of <see cref="Batch.OnceAsync"/>. It keeps the records in step with what the program has really processed;
/// clients/README.md says what counts as processed after a failure.
/// </summary>
internal sealed class Once(Processed records, List<Transaction> fresh) : IReadOnlyList<Transaction>
{
    private readonly Lock guard = new();
    private readonly Dictionary<Transaction, Progress> all = fresh.ToDictionary(each => each, _ => new Progress());

    /// <summary>Whether the program has left its loop before the end, or a transaction has failed.</summary>
    public bool IsInterrupted => all.Values.Any(each => each.IsWithdrawn);

    public int Count => fresh.Count;

    public Transaction this[int index] => Begin(fresh[index], isRead: false);

    public IEnumerator<Transaction> GetEnumerator()
    {
        var index = 0;
        try
        {
            for (; index < fresh.Count; index++)
            {
                yield return this[index];
            }
        }
        finally
        {
            // The program may have left its loop early, and commit.
            Withdraw(fresh.Skip(index + 1).Where(each => !all[each].IsReached));
        }
    }

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    /// <summary>Notes that the program works on a transaction, and records it again if its record was taken back.</summary>
    public Transaction Begin(Transaction transaction, bool isRead)
    {
        lock (guard)
        {
            if (all.TryGetValue(transaction, out var progress) && !progress.HasFailed)
            {
                (progress.IsReached, progress.IsRead) = (true, progress.IsRead || isRead);
                if (!progress.IsRecorded && records.TryRestore(transaction))
                {
                    (progress.IsRecorded, progress.IsWithdrawn) = (true, false);
                }
            }
            return transaction;
        }
    }

    /// <summary>Also withdraws the later ones that are not read yet, because the program may stop here, and commit.</summary>
    public void Fail(Transaction transaction)
    {
        lock (guard)
        {
            if (all.TryGetValue(transaction, out var progress))
            {
                progress.HasFailed = true;
                Withdraw(fresh.SkipWhile(each => each != transaction).Where(each => each == transaction || !all[each].IsRead));
            }
        }
    }

    /// <summary>Takes back the records together with the work. If the database transaction has ended, both are kept or gone already.</summary>
    public void FailAll()
    {
        lock (guard)
        {
            if (records.TryRollBack())
            {
                foreach (var progress in all.Values)
                {
                    (progress.IsRecorded, progress.HasFailed) = (false, progress.HasFailed || progress.IsRead);
                }
            }
        }
    }

    /// <summary>Is called before the peer learns the result. Returns whether no record was withdrawn.</summary>
    public bool Finish()
    {
        lock (guard)
        {
            var withdrawn = fresh.FindAll(each => all[each].IsWithdrawn);
            // Again, because the program may have rolled back to a savepoint of its own. It may also have closed its connection.
            _ = withdrawn.TrueForAll(records.TryForget);
            return withdrawn.Count == 0;
        }
    }

    private void Withdraw(IEnumerable<Transaction> transactions)
    {
        lock (guard)
        {
            var isUsable = true;
            foreach (var transaction in transactions.Where(each => all[each].IsRecorded))
            {
                (all[transaction].IsRecorded, all[transaction].IsWithdrawn) = (false, true);
                isUsable = isUsable && records.TryForget(transaction);
            }
        }
    }

    private sealed class Progress
    {
        public bool IsRecorded { get; set; } = true;

        /// <summary>The program has taken it from the list.</summary>
        public bool IsReached { get; set; }

        public bool IsRead { get; set; }

        public bool HasFailed { get; set; }

        /// <summary>Its record must not stay.</summary>
        public bool IsWithdrawn { get; set; }
    }
}
