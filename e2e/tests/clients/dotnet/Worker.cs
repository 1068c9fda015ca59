// Does what worker.py does.
using System.Diagnostics;
using System.Text;
using System.Text.Json;
using Sorcha.PeerNetwork;

var (job, address, first, second) = (args[0], args[1], args[2], args[3]);
try
{
    using var peer = address == "env"
        ? PeerClient.FromEnvironment()
        : new PeerClient(address, new() { Token = Environment.GetEnvironmentVariable("TOKEN") });
    await (job switch
    {
        "publish" => Publish(peer, first, int.Parse(second)),
        "stream" => PublishUntil(peer, first, second),
        "consume" => Consume(peer, first, Jobs.OpenDatabase(second)),
        "uncounted" => Consume(peer, first, new Driver((_, _) => (-1, null))),
        "work" => Work(peer, first, Parse<WorkOptions>(second)),
        "read" => Read(peer, first, int.Parse(second)),
        "measure" => Jobs.Measure(peer, first, second),
        "list" => List(peer, first, int.Parse(second)),
        "submit" => Submit(peer, Parse<SubmitJob>(first), second),
        "copy" => Copy(peer, first, second),
        "erasures" => Erasures(peer, first, second),
        "bodies" => Bodies(peer, second),
        "again" => Again(peer, first, second),
        "bill" => Bill(peer, first.Split(','), Jobs.OpenDatabase(second)),
        "handle" => Jobs.Handle(peer, first, Parse<HandleJob>(second)),
        "fetch" => Jobs.Fetch(peer, first, Parse<FetchJob>(second)),
        "many" => Jobs.Many(peer, Parse<SubmitJob>(first), Parse<ManyItem[]>(File.ReadAllText(second))),
        "cursor" => Jobs.Cursor(peer, first, second),
        "prune" => Jobs.Prune(peer, first, Parse<PruneJob>(second)),
        "closing" => Jobs.Closing(peer, second),
        "surviving" => Jobs.Surviving(peer, second),
        _ => Gaps(peer, first, second),
    });
    return 0;
}
catch (OperationCanceledException)
{
    return 0;
}
catch (Exception error)
{
    Console.Error.WriteLine(error);
    return 1;
}

static T Parse<T>(string text) => JsonSerializer.Deserialize<T>(text, JsonSerializerOptions.Web)!;

static TimeSpan Seconds(double count) => TimeSpan.FromSeconds(count);

static async Task<string> Text(Transaction transaction) => Encoding.UTF8.GetString(await transaction.ReadAsync());

static async Task Publish(PeerClient peer, string state, int count)
{
    for (var number = File.Exists(state) ? int.Parse(File.ReadAllText(state)) : 0; number < count; number++)
    {
        var text = $"{Path.GetFileName(state)}-{number}";
        await peer.SubmitAsync(text, new() { Register = "events", Key = text });
        File.WriteAllText($"{state}.new", $"{number + 1}");
        File.Move($"{state}.new", state, overwrite: true);
    }
}

static async Task PublishUntil(PeerClient peer, string name, string stop)
{
    for (var number = 0; !File.Exists(stop); number++)
    {
        await peer.SubmitAsync($"{name}-{number}", new() { Register = "events", Ack = 1 });
        Console.WriteLine($"{name}-{number}");
        await Task.Delay(30);
    }
}

static async Task Consume(PeerClient peer, string cursor, Driver database)
{
    await foreach (var batch in peer.BatchesAsync(cursor, new() { Registers = ["events"], Lease = Seconds(3), Size = 200 }))
    {
        await using var transaction = await database.BeginTransactionAsync();
        foreach (var each in await batch.OnceAsync(transaction))
        {
            database.Execute("INSERT INTO handled VALUES (@p1)", [await Text(each)]);
        }
        await transaction.CommitAsync();
        Console.WriteLine(batch.Count);
    }
}

static async Task Work(PeerClient peer, string cursor, WorkOptions given)
{
    var options = new SubscribeOptions
    {
        Registers = ["events"],
        Lease = Seconds(given.Lease),
        WorkMax = Seconds(given.WorkMax),
        ParkAfter = given.ParkAfter,
        Backoff = Seconds(given.Backoff),
    };
    using var cancel = new CancellationTokenSource(Seconds(given.Cancel));
    async ValueTask<bool> Fails(Transaction each, CancellationToken _)
    {
        var body = await Text(each);
        if (body == given.Slow)
        {
            Console.WriteLine($"begun {body} {each.Attempt}");
            await Task.Delay(Seconds(given.Seconds));
            while (File.Exists(given.Hold))
            {
                await Task.Delay(50);
            }
        }
        var fails = body == given.Bad || File.Exists(given.Outage);
        Console.WriteLine($"{(fails ? "failed" : "done")} {body} {each.Attempt}");
        return fails && given.Leave ? throw new InvalidDataException("no such customer") : fails;
    }
    if (given.Batches)
    {
        await foreach (var batch in peer.BatchesAsync(cursor, options, cancel.Token))
        {
            if (await batch.ToAsyncEnumerable().AnyAsync(Fails))
            {
                batch.Fail("no such customer");
            }
        }
    }
    await foreach (var each in peer.SubscribeAsync(cursor, options).WithCancellation(cancel.Token))
    {
        if (await Fails(each, default))
        {
            each.Fail("no such customer");
        }
    }
}

static async Task Read(PeerClient peer, string cursor, int left)
{
    var stopwatch = Stopwatch.StartNew();
    await foreach (var batch in peer.BatchesAsync(cursor, new() { Registers = ["bulk"] }))
    {
        foreach (var each in batch)
        {
            left -= Math.Sign((await each.ReadAsync()).Length);
        }
        if (left == 0)
        {
            break;
        }
    }
    Console.WriteLine(stopwatch.Elapsed.TotalSeconds);
}

static async Task List(PeerClient peer, string cursor, int count)
{
    await foreach (var each in peer.SubscribeAsync(cursor).Take(count))
    {
        Console.WriteLine($"{each.Register} {(each.Private ? "true" : "false")}");
    }
}

static async Task Submit(PeerClient peer, SubmitJob given, string path)
{
    var options = new SubmitOptions
    {
        Register = given.Register,
        Key = given.Key,
        Ack = given.Ack is { ValueKind: JsonValueKind.Number } count ? count.GetInt32() : null,
        AckOutside = given.Ack is { ValueKind: JsonValueKind.String } name ? Enum.Parse<FailureDomain>(name.ToString(), true) : null,
        Private = given.Private,
        Headers = given.Headers,
        Wait = Seconds(given.Wait),
        Patience = Seconds(given.Patience),
    };
    object result;
    try
    {
        using var body = File.OpenRead(path);
        result = await peer.SubmitAsync(body, options);
    }
    catch (PendingException pending)
    {
        result = new { Error = "Pending", pending.Message, pending.Key, pending.Receipt.Id, pending.Receipt.Holders, pending.Receipt.Duplicate };
    }
    catch (RefusedException refused)
    {
        result = new { Error = "Refused", refused.Message, refused.Status };
    }
    catch (UnavailableException unavailable)
    {
        result = new { Error = "Unavailable", unavailable.Message };
    }
    Console.WriteLine(JsonSerializer.Serialize(result, JsonSerializerOptions.Web));
}

static async Task Copy(PeerClient peer, string how, string path)
{
    await foreach (var film in peer.SubscribeAsync("archive").TakeWhile(film => film.Size > 0))
    {
        if (how == "whole")
        {
            File.WriteAllBytes(path, await film.ReadAsync());
            continue;
        }
        await using var body = await film.OpenAsync();
        await using var file = File.Create(path);
        while (!File.Exists($"{path}.go"))
        {
            await Task.Delay(10);
        }
        await body.CopyToAsync(file);
    }
}

static async Task Gaps(PeerClient peer, string cursor, string handler)
{
    async ValueTask Handle(Gap gap, CancellationToken cancellation)
    {
        await Task.Delay(200, cancellation);
        Console.WriteLine(handler == "fails" ? throw new IOException("the archive is away") : $"gap {gap.First} {gap.Last}");
    }
    var options = new SubscribeOptions { Registers = ["my orders"], OnMissed = handler == "absent" ? null : Handle };
    await foreach (var each in peer.SubscribeAsync(cursor, options).TakeWhile(each => each.Size > 0))
    {
        Console.WriteLine(await Text(each));
    }
}

static async Task Erasures(PeerClient peer, string cursor, string handler)
{
    async ValueTask Handle(Erasure erasure, CancellationToken cancellation)
    {
        await Task.Delay(50, cancellation);
        var (id, register, signer, issued, reason, transactions) = erasure;
        var line = $"{id} {register} {signer} {issued.ToUnixTimeMilliseconds()} {reason} {string.Join(' ', transactions)}";
        Console.WriteLine(handler == "fails" ? throw new IOException("the archive is away") : line);
    }
    var options = new SubscribeOptions { OnErasure = handler == "absent" ? null : Handle };
    await foreach (var each in peer.SubscribeAsync(cursor, options).TakeWhile(each => each.Size > 0))
    {
        try
        {
            Console.WriteLine(await Text(each));
        }
        catch (RefusedException refused)
        {
            Console.WriteLine(refused.Status);
            each.Fail(refused.Message);
        }
    }
}

static async Task Bodies(PeerClient peer, string path)
{
    static async Task Try(string kind, Func<Task> submit)
    {
        try
        {
            await submit();
            Console.WriteLine($"{kind} published");
        }
        catch (ArgumentException error)
        {
            Console.WriteLine($"{kind} {error.Message}");
        }
    }
    var file = File.OpenRead(path);
    await Task.WhenAny(peer.SubmitAsync(file, new() { Register = "news", Private = true }));
    await Try("good", () => peer.SubmitAsync(file));
    await Try("bad", () => peer.SubmitAsync(file));
    file.Close();
    await Try("bad", () => peer.SubmitAsync(file));
    await Try("bad", () => peer.SubmitAsync((Stream)null!));
    await Try("bad", () => peer.SubmitAsync((string)null!));
}

static async Task Again(PeerClient peer, string how, string last)
{
    var events = how == "batches" ? peer.BatchesAsync(how, new() { Size = 1 }).Select(batch => batch[0]) : peer.SubscribeAsync(how);
    for (var round = 0; round < 3; round++)
    {
        try
        {
            await foreach (var each in events)
            {
                var line = $"{await Text(each)} {each.Attempt}";
                if (line == "event-2 1")
                {
                    break;
                }
                Console.WriteLine(line == "event-1 1" ? throw new TimeoutException() : line);
                if (line.StartsWith(last))
                {
                    return;
                }
            }
        }
        catch (TimeoutException)
        {
        }
    }
}

static async Task Bill(PeerClient peer, string[] ways, Driver database)
{
    foreach (var way in ways)
    {
        await foreach (var batch in peer.BatchesAsync(way, new() { Backoff = Seconds(0.001) }).Take(2))
        {
            var isFirst = batch[0].Attempt == 1;
            await using var transaction = await database.BeginTransactionAsync();
            foreach (var each in await batch.OnceAsync(transaction))
            {
                var fails = await Text(each) == "2" && isFirst;
                if (!fails || way == "break")
                {
                    database.Execute("INSERT INTO handled VALUES (@p1)", [$"{way} {await Text(each)}"]);
                }
                else if (way == "batch")
                {
                    batch.Fail("declined");
                }
                else if (way != "late")
                {
                    database.Execute("SAVEPOINT own", []);
                    each.Fail("declined");
                    database.Execute(way == "savepoint" ? "ROLLBACK TO SAVEPOINT own" : "RELEASE SAVEPOINT own", []);
                }
                if (fails && way is "stop" or "rollback" or "batch" or "break")
                {
                    break;
                }
            }
            await (isFirst && way == "rollback" ? transaction.RollbackAsync() : transaction.CommitAsync());
            if (isFirst && way == "late")
            {
                batch[2].Fail("declined");
            }
        }
    }
}

record SubmitJob(
    string? Key, JsonElement? Ack, bool Private, Dictionary<string, string>? Headers, string Register = "", double Wait = 30, double Patience = 60);

record WorkOptions(
    string? Slow, string? Hold, string? Bad, string? Outage, double Seconds, int ParkAfter, bool Leave, bool Batches,
    double Lease = 60, double WorkMax = 3600, double Backoff = 1, double Cancel = 3600);
