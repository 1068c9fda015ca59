using System.Diagnostics;

namespace Sorcha.PeerNetwork;

/// <summary>The result of each event of a batch, and their form in a request. The first result of an event counts. Threads can share it.</summary>
internal sealed class BatchResults(int size)
{
    /// <summary>What the peer keeps of a reason.</summary>
    private const int ReasonCharsMax = 200;

    // The characters of the parameter `results`.
    private const char Open = '-';
    private const char Acknowledged = 'a';
    private const char Failed = 'f';

    private readonly Lock guard = new();
    private readonly char[] marks = [.. Enumerable.Repeat(Open, size)];

    /// <summary>The reasons of the failures that the peer has not got yet, by index.</summary>
    private readonly SortedDictionary<int, string> unsent = [];

    /// <summary>The open events before <c>End</c> have failed together. <c>Culprit</c> is the one that the program has named.</summary>
    private (int End, int? Culprit, string Reason)? group;
    private bool hasSentMarks;
    private long progressed = Stopwatch.GetTimestamp();

    public TimeSpan IdleTime => Stopwatch.GetElapsedTime(Volatile.Read(ref progressed));

    public bool HasSeveralReasons
    {
        get
        {
            lock (guard)
            {
                return unsent.Values.Distinct().Skip(1).Any();
            }
        }
    }

    public bool HasUnsentFailure
    {
        get
        {
            lock (guard)
            {
                return unsent.Count > 0;
            }
        }
    }

    public bool IsFailureSent(int index)
    {
        lock (guard)
        {
            return marks[index] == Failed && !unsent.ContainsKey(index);
        }
    }

    public bool IsAcknowledged(int index) => marks[index] == Acknowledged;

    public bool IsOpen(int index) => marks[index] == Open;

    public void Ack(int index) => Settle(index, null);

    /// <summary>Records a failure with its reason, or a success with null.</summary>
    public void Settle(int index, string? failure)
    {
        lock (guard)
        {
            if (IsOpen(index))
            {
                (marks[index], progressed) = (failure is null ? Acknowledged : Failed, Stopwatch.GetTimestamp());
                if (failure is not null)
                {
                    unsent[index] = failure;
                }
            }
        }
    }

    /// <summary>Lets the events before <paramref name="end"/> fail together if they are still open when the batch ends.</summary>
    public void FailOpen(int end, int? culprit, string reason) => group = (end, culprit, reason);

    /// <summary>Returns the parameters of an extension, and the failures that it reports for the first time.</summary>
    public (string Query, int[] Failures) FormatProgress(bool separatesReasons)
    {
        lock (guard)
        {
            var processed = CountRun(0, Acknowledged);
            if (IsOpenFrom(processed))
            {
                return ($"&processed={processed}", []);
            }
            hasSentMarks = true;
            var reason = unsent.Values.FirstOrDefault();
            bool IsDeferred(int index) => separatesReasons && unsent.TryGetValue(index, out var own) && own != reason;
            var query = FormatMarks(marks.Select((mark, index) => IsDeferred(index) ? Open : mark), reason);
            return (query, [.. unsent.Keys.Where(index => !IsDeferred(index))]);
        }
    }

    public void MarkSent(int[] failures)
    {
        lock (guard)
        {
            Array.ForEach(failures, index => unsent.Remove(index));
        }
    }

    /// <summary>The parameters that end the batch.</summary>
    public string FormatFinal()
    {
        lock (guard)
        {
            var processed = CountRun(0, Acknowledged);
            var (alone, together) = (CountRun(processed, Failed), Math.Max((group?.End ?? 0) - processed, 0));
            var reason = together > 0 ? group?.Reason : unsent.Values.FirstOrDefault();
            // With `failed` above 1, the peer does not know which transaction is at fault.
            if (!hasSentMarks && alone <= 1 && IsOpenFrom(processed + alone))
            {
                return $"&processed={processed}&failed={alone + together}{FormatReason(alone + together > 0 ? reason : null)}";
            }
            var culprit = together == 0 ? -1 : group?.Culprit is { } named && IsOpen(named) ? named : processed;
            return FormatMarks(marks.Select((mark, index) => index == culprit ? Failed : mark), reason);
        }
    }

    private static string FormatMarks(IEnumerable<char> all, string? reason) => $"&results={string.Concat(all).TrimEnd(Open)}{FormatReason(reason)}";

    private static string FormatReason(string? reason) =>
        reason is null ? "" : $"&reason={Uri.EscapeDataString(reason[..Math.Min(reason.Length, ReasonCharsMax)])}";

    private int CountRun(int start, char mark) => marks.Skip(start).TakeWhile(each => each == mark).Count();

    private bool IsOpenFrom(int start) => !marks.AsSpan(start).ContainsAnyExcept(Open);
}
