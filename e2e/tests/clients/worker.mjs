// As worker.py: publish ADDRESS STATE COUNT, consume ADDRESS CURSOR DATABASE, or read or list ADDRESS CURSOR COUNT.
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { Peer } from "sorcha";

/** A database with the interface of node:sqlite, which Node.js has since version 22. */
async function open(file) {
  try {
    const { DatabaseSync } = await import("node:sqlite");
    return new DatabaseSync(file);
  } catch {
    const { default: sqlite } = await import("node-sqlite3-wasm");
    // Of a process that was killed.
    rmSync(`${file}.lock`, { recursive: true, force: true });
    const database = new sqlite.Database(file);
    // This library never rolls back the journal of a killed process, but it does recover a write-ahead log.
    database.exec("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL");
    const prepare = (sql) => ({ run: (...parameters) => database.run(sql, parameters) });
    return { exec: (sql) => database.exec(sql), prepare };
  }
}

const [job, address, first, second] = process.argv.slice(2);
const peer = new Peer(address);

if (job === "publish") {
  const begin = existsSync(first) ? Number(readFileSync(first, "utf8")) : 0;
  for (let number = begin; number < Number(second); number++) {
    const event = `${basename(first)}-${number}`;
    await peer.submit(event, { register: "events", key: event });
    writeFileSync(`${first}.new`, String(number + 1));
    renameSync(`${first}.new`, first);
  }
} else if (job === "read") {
  const began = performance.now();
  let left = Number(second);
  for await (const batch of peer.batches(first, { register: "bulk" })) {
    for (const event of batch) if ((await event.body()).length > 0) left--;
    if (left === 0) break;
  }
  console.log((performance.now() - began) / 1000);
} else if (job === "list") {
  let left = Number(second);
  for await (const event of peer.subscribe(first)) {
    console.log(`${event.register} ${event.private}`);
    if (--left === 0) break;
  }
} else {
  const database = await open(second);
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
  }
}
