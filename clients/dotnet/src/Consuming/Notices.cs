namespace Sorcha.PeerNetwork;

/// <summary>Gives the gaps and erasures of a batch to the program's callbacks.</summary>
internal static class Notices
{
    /// <summary>Marks the event as processed once its callback has returned.</summary>
    public static async Task NotifyAsync(Lease lease, int index, CancellationToken cancellation)
    {
        var fields = lease.Events[index];
        if (fields.Event != "erasure")
        {
            await ReportGapAsync(lease, fields, cancellation).ConfigureAwait(false);
        }
        else if (lease.Options.OnErasure is { } onErasure)
        {
            var issued = DateTimeOffset.FromUnixTimeMilliseconds(fields.IssuedUnixMs);
            var erasure = new Erasure(fields.Id, fields.Register, fields.Signer, issued, fields.Reason, fields.Transactions);
            await onErasure(erasure, cancellation).ConfigureAwait(false);
        }
        else
        {
            lease.Endpoint.Warn($"erasure {fields.Id} is skipped: set OnErasure in all consumers of the cursor");
        }
        lease.Results.Ack(index);
    }

    private static async Task ReportGapAsync(Lease lease, TakenEvent missing, CancellationToken cancellation)
    {
        var gap = missing.Event == "gap"
            ? new Gap(missing.From, missing.To, Final: true) { Reason = missing.Reason is "" ? null : missing.Reason }
            : new Gap(missing.FromSequence, missing.ToSequence, missing.Removed, missing.Origin, missing.Register is "" ? null : missing.Register);
        if (lease.Options.OnMissed is { } onMissed)
        {
            await onMissed(gap, cancellation).ConfigureAwait(false);
        }
        else if (gap.Final)
        {
            throw new MissedException(gap);
        }
        else
        {
            lease.Endpoint.Warn($"delayed, and perhaps lost: numbers {gap.First} to {gap.Last} of {gap.Origin}");
        }
    }
}
