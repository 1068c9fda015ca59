// The jobs for `consume`, `fetch`, `submitMany`, cursors, `shutdown` and `close`. Each export is a job.
import { existsSync, readFileSync, rmSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { setTimeout as sleep } from "node:timers/promises";

const toMs = (seconds) => (seconds === undefined ? undefined : Math.round(1000 * seconds));

async function awaitFile(file) {
  while (!existsSync(file)) await sleep(50, undefined, { ref: false });
}

async function openDatabase({ database, concurrency }) {
  if (!database) return undefined;
  if (!database.startsWith("postgres:")) {
    const sqlite = new DatabaseSync(database);
    sqlite.exec("PRAGMA busy_timeout = 60000; CREATE TABLE IF NOT EXISTS handled (event TEXT)");
    return sqlite;
  }
  const { default: pg } = await import("pg");
  if (concurrency) return new pg.Pool({ connectionString: database });
  const client = new pg.Client(database);
  await client.connect();
  return client;
}

export async function handle(peer, cursor, json) {
  const options = JSON.parse(json);
  const { slow = [], hold = "", stop = "", bad, badAttempts = Infinity } = options;
  const handler = async (event, connection) => {
    const body = Buffer.from(await event.body()).toString();
    await connection?.query?.("INSERT INTO handled VALUES ($1)", [body]);
    connection?.prepare?.("INSERT INTO handled VALUES (?)").run(body);
    if (slow.includes(body)) {
      console.log(`begun ${body} ${event.attempt}`);
      while (existsSync(hold)) await sleep(50);
    } else if (options.seconds) {
      await sleep(toMs(options.seconds));
    }
    if (bad !== undefined && body.startsWith(bad) && event.attempt <= badAttempts) {
      console.log(`failed ${body} ${event.attempt}`);
      if (!options.swallow) throw new Error("no such customer");
      await connection.query("SELECT 1/0").catch(() => undefined);
      return;
    }
    const headers = Object.keys(event.headers).sort().map((name) => ` ${name}=${event.headers[name]}`);
    console.log(`done ${body} ${event.attempt}${headers.join("")}`);
  };
  const database = await openDatabase(options);
  const controller = new AbortController();
  awaitFile(stop).then(() => {
    if (options.close) peer.shutdown();
    else controller.abort();
    console.log("stopping");
  });
  await peer.consume(cursor, {
    handler,
    database,
    register: options.registers ?? ["events"],
    concurrency: options.concurrency,
    parkAfter: options.parkAfter,
    backoffMs: toMs(options.backoff),
    leaseMs: toMs(options.lease),
    onMissed: (gap) => console.log(`gap ${gap.first} ${gap.last} ${gap.reason ?? ""}`),
    onErasure: options.erasures ? (erasure) => console.log(`erasure ${erasure.id}`) : undefined,
    signal: controller.signal,
  });
  await database?.end?.();
  console.log("stopped");
}

async function settle(batch, round) {
  const words = await Promise.all(batch.map(async (event) => ` ${Buffer.from(await event.body())}:${event.attempt}`));
  console.log(`batch${words.join("")}`);
  for (const [index, event] of batch.entries()) {
    if (round[index] === "a") event.ack();
    if (round[index] === "f") event.fail("no such customer");
  }
}

export async function fetch(peer, cursor, json) {
  const { rounds, size, timeout, batches } = JSON.parse(json);
  if (batches) {
    for await (const batch of peer.batches(cursor, { register: "events", size })) {
      await settle(batch, rounds[0]);
      return;
    }
  }
  for (const round of rounds) {
    const batch = await peer.fetch(cursor, { register: "events", size, timeoutMs: toMs(timeout) });
    await settle(batch, round);
    await batch.close();
  }
}

export async function many(peer, json, file) {
  const { ack, wait } = JSON.parse(json);
  const results = await peer.submitMany(JSON.parse(readFileSync(file, "utf8")), { ack, waitMs: toMs(wait) });
  const describe = ({ receipt, error }) =>
    error ? { error: error.name, status: error.status, message: error.message } : { id: receipt.id, duplicate: receipt.duplicate };
  console.log(JSON.stringify(results.map(describe)));
}

export async function cursor(peer, name, to) {
  if (to !== "-") await peer.moveCursor(name, /^\d+$/.test(to) ? new Date(Number(to)) : to);
  const { behind, parked, retrying, stuck } = await peer.cursor(name);
  console.log(JSON.stringify({ behind, parked, retrying, stuck: !!stuck }));
}

export async function prune(peer, cursor, json) {
  const options = JSON.parse(json);
  const database = await openDatabase(options);
  console.log(`${await peer.prune(database, cursor, toMs(options.olderThan))}`);
  await database.end?.();
}

export async function closing(peer, _, file) {
  const longMs = 3_000_000;
  const waits = Promise.allSettled([
    peer.subscribe("first").next(),
    peer.fetch("second", { timeoutMs: longMs }),
    peer.consume("third", { handler: () => undefined }),
    peer.submit("x", { register: "news", ack: 1, waitMs: longMs, patienceMs: longMs }),
  ]);
  await awaitFile(file);
  peer.shutdown();
  await waits;
  console.log("closed");
}

export async function surviving(peer, _, file) {
  const submission = peer.submit("x", { patienceMs: 3_000_000 });
  await awaitFile(file);
  peer.close();
  rmSync(file);
  console.log(await submission);
}
