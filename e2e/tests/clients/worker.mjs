// Does what worker.py does.
import { createReadStream, createWriteStream, existsSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { Peer, Pending, Refused, Unavailable } from "sorcha";
import * as handlerJobs from "./worker-handlers.mjs";

async function submit({ receipt, wait, patience, ...options }, file) {
  if (wait !== undefined) options.waitMs = 1000 * wait;
  if (patience !== undefined) options.patienceMs = 1000 * patience;
  const body = statSync(file).isFIFO() ? Readable.toWeb(createReadStream(file)) : readFileSync(file);
  try {
    return receipt ? await peer.submitWithReceipt(body, options) : { id: await peer.submit(body, options) };
  } catch (error) {
    const { message, key, status } = error;
    if (error instanceof Pending) return { error: "Pending", message, key, ...error.receipt };
    if (error instanceof Refused) return { error: "Refused", message, status };
    if (error instanceof Unavailable) return { error: "Unavailable", message };
    throw error;
  }
}

async function copy(how, file) {
  for await (const film of peer.subscribe("archive")) {
    if (film.size === 0) return;
    if (how === "whole") {
      writeFileSync(file, await film.body());
      continue;
    }
    const body = await film.stream();
    writeFileSync(file, "");
    while (!existsSync(`${file}.go`)) await sleep(10);
    await pipeline(body, createWriteStream(file));
  }
}

async function gaps(cursor, handler) {
  const handle = async (gap) => {
    await sleep(200);
    if (handler === "fails") throw new Error("the archive is away");
    console.log(`gap ${gap.first} ${gap.last}`);
  };
  const onMissed = handler === "absent" ? undefined : handle;
  for await (const batch of peer.batches(cursor, { register: "my orders", onMissed })) {
    // Empties the array, which must not change what is acknowledged.
    for (const event of batch.splice(0)) {
      if (event.size === 0) return;
      console.log(Buffer.from(await event.body()).toString());
    }
  }
}

async function erasures(cursor, handler) {
  const handle = async ({ id, register, signer, issued, reason, transactions }) => {
    await sleep(50);
    if (handler === "fails") throw new Error("the archive is away");
    console.log([id, register, signer, issued.getTime(), reason, ...transactions].join(" "));
  };
  for await (const event of peer.subscribe(cursor, { onErasure: handler === "absent" ? undefined : handle })) {
    if (event.size === 0) return;
    try {
      console.log(Buffer.from(await event.body()).toString());
    } catch (error) {
      console.log(`${error.status}`);
      event.fail(error);
    }
  }
}

async function work(cursor, { slow, seconds, hold = "", bad, outage = "", leave, batches, cancel, parkAfter, ...times }) {
  const options = { register: "events", parkAfter, signal: cancel && AbortSignal.timeout(1000 * cancel) };
  for (const [name, value] of Object.entries(times)) options[`${name}Ms`] = Math.round(1000 * value);
  const handle = async (event) => {
    const body = Buffer.from(await event.body()).toString();
    if (body === slow) {
      console.log(`begun ${body} ${event.attempt}`);
      await sleep(1000 * seconds);
      while (existsSync(hold)) await sleep(50);
    }
    const fails = body === bad || existsSync(outage);
    console.log(`${fails ? "failed" : "done"} ${body} ${event.attempt}`);
    if (fails && leave) throw new Error("no such customer");
    return !fails;
  };
  for await (const item of batches ? peer.batches(cursor, options) : peer.subscribe(cursor, options)) {
    for (const event of batches ? item : [item]) {
      if (await handle(event)) continue;
      item.fail("no such customer");
      break;
    }
  }
}

async function consumeIntoPostgres(cursor, url) {
  const database = new (await import("pg")).default.Client(url);
  await database.connect();
  for await (const batch of peer.batches(cursor, { register: "events", leaseMs: 3000, size: 200 })) {
    await database.query("BEGIN");
    for (const event of await batch.onceAsync(database)) {
      await database.query("INSERT INTO handled VALUES ($1)", [Buffer.from(await event.body()).toString()]);
    }
    await database.query("COMMIT");
    console.log(batch.length);
  }
}

async function bodies(file) {
  const text = readFileSync(file, "utf8");
  const bytes = new TextEncoder().encode(text);
  const [node, web] = [createReadStream(file), ReadableStream.from([bytes])];
  for await (const _ of web);
  const good = [text, bytes.buffer, new DataView(bytes.buffer), new Blob([text]), node, ReadableStream.from(["", text]), ReadableStream.from([bytes.buffer])];
  const bad = [undefined, null, { item: 7 }, [1], new Map(), Promise.resolve(text), node, web, Readable.from([{}]), ReadableStream.from([bytes, {}])];
  for (const [kind, values] of Object.entries({ good, bad })) {
    for (const value of values) console.log(kind, await peer.submit(value).then(() => "published", (error) => error.message));
  }
}

async function measure(call, file) {
  const bodies = readFileSync(file, "utf8").split("\n");
  const controller = new AbortController();
  const options = { register: basename(file), signal: controller.signal };
  let left = bodies.length;
  const handler = async (event) => {
    if ((await event.body()).length > 0 && --left === 0) controller.abort();
  };
  const began = performance.now();
  if (call === "submit") {
    for (const body of bodies) await peer.submit(body, { register: "orders" });
  } else if (call === "many") {
    for (const { error } of await peer.submitMany(bodies.map((body) => ({ body, register: "orders" })))) if (error) throw error;
  } else if (call === "consume") {
    await peer.consume(process.env.CURSOR, { ...options, handler });
  } else {
    for await (const batch of peer.batches(process.env.CURSOR, options)) for (const event of batch) await handler(event);
  }
  console.log((performance.now() - began) / 1000);
}

async function again(how, last) {
  const items = how === "batches" ? peer.batches(how, { size: 1 }) : peer.subscribe(how);
  for (let round = 0; round < 3; round++) {
    try {
      for await (const item of items) {
        const event = how === "batches" ? item[0] : item;
        const line = `${await event.body()} ${event.attempt}`;
        if (line === "event-1 1") throw "declined";
        if (line === "event-2 1") break;
        console.log(line);
        if (line.startsWith(last)) return;
      }
    } catch (error) {
      if (error !== "declined") throw error;
    }
  }
}

async function bill(cursor, database) {
  const way = cursor.replace("autocommit-", "");
  const run = (sql) => (database.query ? database.query(sql) : database.exec(sql));
  await run("CREATE TABLE IF NOT EXISTS handled (event TEXT)");
  for await (const batch of peer.batches(cursor, { backoffMs: 1 })) {
    const isFirst = batch[0].attempt === 1;
    if (way === cursor) await run("BEGIN");
    for (const event of database.query ? await batch.onceAsync(database) : batch.once(database)) {
      const body = `${await event.body()}`;
      const fails = body === "2" && isFirst;
      if (!fails || way === "break") {
        await run(`INSERT INTO handled VALUES ('${cursor} ${body}')`);
      } else if (way === "raise") {
        throw "declined";
      } else if (way !== "late") {
        if (way === "savepoint") await run("SAVEPOINT own");
        (way === "batch" ? batch : event).fail("declined");
        if (way === "savepoint") await run("ROLLBACK TO SAVEPOINT own");
      }
      if (fails && ["stop", "rollback", "batch", "break"].includes(way)) break;
    }
    if (way === cursor) await run(isFirst && way === "rollback" ? "ROLLBACK" : "COMMIT");
    if (!isFirst) return;
    if (way === "late") batch[2].fail("declined");
    // As for a log, which must not count as processing.
    if (way === "rollback" || way === "stop") await batch[3].body();
  }
}

const [job, address, first, second] = process.argv.slice(2);
const peer = address === "env" ? Peer.fromEnv() : new Peer(address, { token: process.env.TOKEN });

if (job in handlerJobs) {
  await handlerJobs[job](peer, first, second);
} else if (job === "publish") {
  const begin = existsSync(first) ? Number(readFileSync(first, "utf8")) : 0;
  for (let number = begin; number < Number(second); number++) {
    const event = `${basename(first)}-${number}`;
    await peer.submit(event, { register: "events", key: event });
    writeFileSync(`${first}.new`, String(number + 1));
    renameSync(`${first}.new`, first);
  }
} else if (job === "stream") {
  for (let number = 0; !existsSync(second); number++) {
    await peer.submit(`${first}-${number}`, { register: "events", ack: 1 });
    console.log(`${first}-${number}`);
    await sleep(30);
  }
} else if (job === "work") {
  await work(first, JSON.parse(second));
} else if (job === "read") {
  const began = performance.now();
  let left = Number(second);
  for await (const batch of peer.batches(first, { register: "bulk" })) {
    for (const event of batch) if ((await event.body()).length > 0) left--;
    if (left === 0) break;
  }
  console.log((performance.now() - began) / 1000);
} else if (job === "measure") {
  await measure(first, second);
} else if (job === "list") {
  let left = Number(second);
  for await (const event of peer.subscribe(first)) {
    console.log(`${event.register} ${event.private}`);
    if (--left === 0) break;
  }
} else if (job === "submit") {
  console.log(JSON.stringify(await submit(JSON.parse(first), second)));
} else if (job === "copy") {
  await copy(first, second);
} else if (job === "gaps") {
  await gaps(first, second);
} else if (job === "erasures") {
  await erasures(first, second);
} else if (job === "bodies") {
  await bodies(second);
} else if (job === "again") {
  await again(first, second);
} else if (job === "bill") {
  const database = second.startsWith("postgres:") ? new (await import("pg")).default.Client(second) : new DatabaseSync(second);
  await database.connect?.();
  for (const way of first.split(",")) {
    await bill(way, database).catch((error) => (error === "declined" ? bill(way, database) : Promise.reject(error)));
  }
  await database.end?.();
} else if (job === "uncounted") {
  for await (const batch of peer.batches(first)) {
    console.log(batch.once({ prepare: () => ({ run: async () => ({ changes: 1 }) }) }).length);
    break;
  }
} else if (second.startsWith("postgres:")) {
  await consumeIntoPostgres(first, second);
} else {
  const database = new DatabaseSync(second);
  database.exec("PRAGMA busy_timeout = 60000");
  database.exec("CREATE TABLE IF NOT EXISTS handled (event TEXT)");
  const insert = database.prepare("INSERT INTO handled VALUES (?)");
  for await (const batch of peer.batches(first, { register: "events", leaseMs: 3000, size: 200 })) {
    database.exec("BEGIN IMMEDIATE");
    for (const event of batch.once(database)) {
      const text = Buffer.from(await event.body()).toString();
      insert.run(text);
    }
    database.exec("COMMIT");
    console.log(batch.length);
  }
}
