// The jobs that use handlers, fetches, many submissions and cursors.
using System.Data.Common;
using System.Text;
using System.Text.Json;
using Sorcha.PeerNetwork;

static class Jobs
{
    public static async Task Handle(PeerClient peer, string cursor, HandleJob given)
    {
        var defaults = new ConsumeOptions();
        var options = new ConsumeOptions
        {
            Registers = given.Registers ?? ["events"],
            Concurrency = given.Concurrency ?? defaults.Concurrency,
            ParkAfter = given.ParkAfter,
            Backoff = Seconds(given.Backoff) ?? defaults.Backoff,
            Lease = Seconds(given.Lease) ?? defaults.Lease,
            OnMissed = async (gap, _) => await Console.Out.WriteLineAsync($"gap {gap.First} {gap.Last} {gap.Reason}"),
            OnErasure = given.Erasures ? async (erasure, _) => await Console.Out.WriteLineAsync($"erasure {erasure.Id}") : null,
        };
        using var cancel = new CancellationTokenSource();
        Task Handler(Transaction each, DbTransaction? open) => HandleOne(each, (Driver?)open?.Connection, given);
        var consuming = given.Database switch
        {
            null => peer.ConsumeAsync(cursor, each => Handler(each, null), options, cancel.Token),
            var url when given is { Concurrency: > 1, Shared: false } => peer.ConsumeAsync(cursor, new DataSource(url), Handler, options, cancel.Token),
            var path => peer.ConsumeAsync(cursor, OpenDatabase(path), Handler, options, cancel.Token),
        };
        await WaitUntil(() => File.Exists(given.Stop) || consuming.IsCompleted);
        if (!consuming.IsCompleted)
        {
            (given.Close ? peer.Shutdown : (Action)cancel.Cancel)();
            Console.WriteLine("stopping");
        }
        await consuming;
        Console.WriteLine("stopped");
    }

    public static async Task Fetch(PeerClient peer, string cursor, FetchJob given)
    {
        if (given.Batches)
        {
            await foreach (var batch in peer.BatchesAsync(cursor, new() { Registers = ["events"], Size = given.Size }))
            {
                await Settle(batch, given.Rounds[0]);
                return;
            }
        }
        var options = new FetchOptions { Registers = ["events"] };
        options = options with { Size = given.Size ?? options.Size, Timeout = Seconds(given.Timeout) ?? options.Timeout };
        foreach (var round in given.Rounds)
        {
            await using var batch = await peer.FetchAsync(cursor, options);
            await Settle(batch, round);
        }
    }

    public static async Task Many(PeerClient peer, SubmitJob given, ManyItem[] items)
    {
        var results = await peer.SubmitManyAsync(
            items.Select(item => new Submission(item.Body) { Register = item.Register, Key = item.Key, Headers = item.Headers, Private = item.Private }),
            new() { Ack = given.Ack?.GetInt32(), Wait = TimeSpan.FromSeconds(given.Wait) });
        Print(results.Select(object (result) => result.Error switch
        {
            null => new { result.Receipt!.Id, result.Receipt.Duplicate },
            RefusedException refused => new { Error = "Refused", refused.Status, refused.Message },
            var error => new { Error = error is PendingException ? "Pending" : "Unavailable", error.Message },
        }));
    }

    public static async Task Measure(PeerClient peer, string call, string path)
    {
        var bodies = File.ReadAllLines(path);
        var cursor = Environment.GetEnvironmentVariable("CURSOR")!;
        var left = bodies.Length;
        using var cancel = new CancellationTokenSource();
        async Task Handler(Transaction each)
        {
            if ((await each.ReadAsync()).Length > 0 && --left == 0)
            {
                await cancel.CancelAsync();
            }
        }
        var stopwatch = System.Diagnostics.Stopwatch.StartNew();
        if (call == "submit")
        {
            foreach (var body in bodies)
            {
                await peer.SubmitAsync(body, new() { Register = "orders" });
            }
        }
        else if (call == "many")
        {
            var results = await peer.SubmitManyAsync(bodies.Select(body => new Submission(body) { Register = "orders" }));
            if (results.FirstOrDefault(result => result.Error is not null)?.Error is { } error)
            {
                throw error;
            }
        }
        else if (call == "consume")
        {
            await peer.ConsumeAsync(cursor, Handler, new() { Registers = [Path.GetFileName(path)] }, cancel.Token);
        }
        else
        {
            await foreach (var batch in peer.BatchesAsync(cursor, new() { Registers = [Path.GetFileName(path)] }))
            {
                foreach (var each in batch)
                {
                    await Handler(each);
                }
                if (left == 0)
                {
                    break;
                }
            }
        }
        Console.WriteLine(stopwatch.Elapsed.TotalSeconds);
    }

    public static async Task Cursor(PeerClient peer, string cursor, string to)
    {
        if (to != "-")
        {
            await (long.TryParse(to, out var unixMs)
                ? peer.MoveCursorAsync(cursor, DateTimeOffset.FromUnixTimeMilliseconds(unixMs))
                : peer.MoveCursorAsync(cursor, to));
        }
        var info = await peer.GetCursorAsync(cursor);
        Print(new { info.Behind, info.Parked, info.Retrying, Stuck = info.Stuck is not null });
    }

    public static async Task Prune(PeerClient peer, string cursor, PruneJob given) =>
        Console.WriteLine(await peer.PruneAsync(OpenDatabase(given.Database), cursor, TimeSpan.FromSeconds(given.OlderThan)));

    public static async Task Closing(PeerClient peer, string file)
    {
        var wait = TimeSpan.FromSeconds(3000);
        var all = Task.WhenAll(
            peer.SubscribeAsync("first").CountAsync().AsTask(),
            peer.FetchAsync("second", new() { Timeout = wait }),
            peer.ConsumeAsync("third", _ => Task.CompletedTask),
            peer.SubmitAsync("x", new() { Register = "news", Ack = 1, Wait = wait, Patience = wait }));
        await WaitUntil(() => File.Exists(file));
        peer.Shutdown();
        await all.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Console.WriteLine("closed");
    }

    public static async Task Surviving(PeerClient peer, string file)
    {
        var submission = peer.SubmitAsync("x", new() { Patience = TimeSpan.FromSeconds(3000) });
        await WaitUntil(() => File.Exists(file));
        peer.Dispose();
        File.Delete(file);
        Console.WriteLine((await submission).Id);
    }

    private static async Task HandleOne(Transaction each, Driver? database, HandleJob given)
    {
        var body = Encoding.UTF8.GetString(await each.ReadAsync());
        database?.Execute("INSERT INTO handled VALUES (@p1)", [body]);
        if (given.Slow?.Contains(body) == true)
        {
            Console.WriteLine($"begun {body} {each.Attempt}");
            await WaitUntil(() => !File.Exists(given.Hold));
        }
        else
        {
            await Task.Delay(TimeSpan.FromSeconds(given.Seconds));
        }
        if (given.Bad is null || !body.StartsWith(given.Bad) || each.Attempt > given.BadAttempts)
        {
            var headers = each.Headers.OrderBy(header => header.Key, StringComparer.Ordinal).Select(header => $" {header.Key}={header.Value}");
            Console.WriteLine($"done {body} {each.Attempt}{string.Concat(headers)}");
            return;
        }
        Console.WriteLine($"failed {body} {each.Attempt}");
        try
        {
            _ = given.Swallow ? database!.Execute("SELECT 1/0", []) : throw new InvalidDataException("no such customer");
        }
        catch (DbException)
        {
        }
    }

    private static async Task Settle(IReadOnlyList<Transaction> batch, string results)
    {
        var line = "batch";
        foreach (var each in batch)
        {
            line += $" {Encoding.UTF8.GetString(await each.ReadAsync())}:{each.Attempt}";
        }
        Console.WriteLine(line);
        foreach (var (each, result) in batch.Zip(results))
        {
            if (result == 'a')
            {
                each.Ack();
            }
            else if (result == 'f')
            {
                each.Fail("no such customer");
            }
        }
    }

    /// <summary>In PostgreSQL it creates nothing, because the role may lack that right.</summary>
    public static Driver OpenDatabase(string location)
    {
        if (location.StartsWith("postgres:"))
        {
            return Postgres.Open(location);
        }
        var database = Sqlite.Open(location);
        database.Execute("CREATE TABLE IF NOT EXISTS handled (event TEXT)", []);
        return database;
    }

    private static async Task WaitUntil(Func<bool> condition)
    {
        while (!condition())
        {
            await Task.Delay(50);
        }
    }

    private static TimeSpan? Seconds(double? count) => count * TimeSpan.FromSeconds(1);

    private static void Print(object value) => Console.WriteLine(JsonSerializer.Serialize(value, JsonSerializerOptions.Web));
}

record HandleJob(
    string[]? Registers, int? Concurrency, int ParkAfter, double? Backoff, double? Lease, bool Erasures, string? Database, bool Shared,
    string[]? Slow, string? Hold, string? Bad, int? BadAttempts, bool Swallow, string? Stop, bool Close, double Seconds);

record FetchJob(string[] Rounds, int? Size, double? Timeout, bool Batches);

record ManyItem(string Body, string? Key, Dictionary<string, string>? Headers, bool Private, string Register = "");

record PruneJob(string Database, double OlderThan);
