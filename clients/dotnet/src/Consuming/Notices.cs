namespace Sorcha.PeerNetwork;

/// <summary>Gives the gaps and erasures of a batch to the program's callbacks.</summary>
internal sealed class Notices(Endpoint endpoint, SubscribeOptions options)
{
    /// <summary>Gives a gap or an erasure to its callback, and then marks it as processed.</summary>
    public async Task NotifyAsync(Lease held, int index, CancellationToken cancellation)
    {
        var fields = held.Events[index];
        await (fields.Event == "erasure" ? ReportErasureAsync(fields, cancellation) : ReportGapAsync(fields, cancellation)).ConfigureAwait(false);
        held.Results.Ack(index);
    }

    private async Task ReportErasureAsync(TakenEvent fields, CancellationToken cancellation)
    {
        if (options.OnErasure is not { } onErasure)
        {
            endpoint.Warn($"erasure {fields.Id} is skipped: set OnErasure in all consumers of the cursor");
            return;
        }
        var issued = DateTimeOffset.FromUnixTimeMilliseconds(fields.IssuedUnixMs);
        var erasure = new Erasure(fields.Id, fields.Register, fields.Signer, issued, fields.Reason, fields.Transactions);
        await onErasure(erasure, cancellation).ConfigureAwait(false);
    }

    private async Task ReportGapAsync(TakenEvent missing, CancellationToken cancellation)
    {
        var gap = missing.Event == "gap"
            ? new Gap(missing.From, missing.To, Final: true) { Reason = missing.Reason is "" ? null : missing.Reason }
            : new Gap(missing.FromSequence, missing.ToSequence, missing.Removed, missing.Origin, missing.Register is "" ? null : missing.Register);
        if (options.OnMissed is { } onMissed)
        {
            await onMissed(gap, cancellation).ConfigureAwait(false);
        }
        else if (gap.Final)
        {
            throw new MissedException(gap);
        }
        else
        {
            endpoint.Warn($"delayed, and perhaps lost: numbers {gap.First} to {gap.Last} of {gap.Origin}");
        }
    }
}
