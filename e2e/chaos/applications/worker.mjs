// @ts-check
// An application of the chaos run. src/applications/protocol.rs describes its input and its output.

import { createInterface } from "node:readline";
import { DatabaseSync } from "node:sqlite";
import { setTimeout } from "node:timers/promises";
import { CertificateError, Peer, Pending, Refused, Unavailable } from "sorcha";

const REPORT_INTERVAL_MS = 500;
const RESTART_PAUSE_MS = 2_000;

const settings = JSON.parse(process.env.SETTINGS ?? "");
const peer = Peer.fromEnv();
const database = new DatabaseSync(settings.database);
let reportedRows = settings.reported_rows;

/** @param {string} event */
function report(event, fields = {}) {
  console.log(JSON.stringify({ event, ...fields }));
}

/**
 * Throws an error that the library does not document, which ends the program.
 * @param {unknown} error
 */
function describeError(error) {
  if (error instanceof Refused || error instanceof Unavailable || error instanceof CertificateError) {
    return error.message;
  }
  throw error;
}

/** @param {{ number: number, body: string } & import("sorcha").SubmitOptions} order */
async function submit({ number, body, ...given }) {
  const waitMs = settings.patience_seconds * 1000;
  const options = { ...given, key: `order-${number}`, waitMs, patienceMs: waitMs };
  try {
    const id = await peer.submit(body, options);
    report("acknowledged", { number, id });
  } catch (error) {
    if (error instanceof Pending) {
      report("pending", { number, id: error.id });
    } else if (error instanceof Refused) {
      report("refused", { number, message: error.message });
    } else {
      report("unavailable", { number, message: describeError(error) });
    }
  }
}

/**
 * @param {string} cursor
 * @param {import("sorcha").Transaction} order
 */
async function handle(cursor, order) {
  const [marker, failures] = new TextDecoder().decode(await order.body()).split(" ");
  const publishedMs = order.published.getTime();
  // The row comes first, so that the library has something to roll back.
  database.prepare("INSERT INTO work VALUES (?, ?, ?, ?)").run(cursor, marker, order.id, publishedMs);
  if (order.attempt <= Number(failures)) {
    throw new Error(`cannot process ${marker}`);
  }
}

/**
 * @param {string} cursor
 * @param {string[]} register
 */
async function consume(cursor, register) {
  for (;;) {
    try {
      await peer.consume(cursor, {
        ...(register.length > 0 && { register }),
        database,
        handler: (order) => handle(cursor, order),
        leaseMs: settings.lease_seconds * 1000,
        parkAfter: settings.park_after,
        onMissed: (gap) => {
          const length = gap.reason ? null : Math.max(gap.last - gap.first + 1, 0);
          report("gap", { cursor, is_final: gap.final, length, details: JSON.stringify(gap) });
        },
        onErasure: () => undefined,
      });
    } catch (error) {
      report("stopped", { cursor, message: describeError(error) });
    }
    await setTimeout(RESTART_PAUSE_MS);
  }
}

function reportWork() {
  try {
    database.exec("BEGIN; COMMIT");
  } catch {
    // A handler's database transaction is open, and may yet be rolled back.
    return;
  }
  const query = database.prepare('SELECT rowid AS "row", * FROM work WHERE rowid > ? ORDER BY rowid');
  for (const work of query.all(reportedRows)) {
    report("processed", work);
    reportedRows = work.row;
  }
}

database.exec("PRAGMA synchronous = OFF");
database.exec("CREATE TABLE IF NOT EXISTS work (cursor TEXT, marker TEXT, id TEXT, published_ms INT)");
setInterval(reportWork, REPORT_INTERVAL_MS);
for (const [cursor, register] of Object.entries(settings.cursors)) {
  consume(cursor, register);
}
report("ready");
for await (const line of createInterface(process.stdin)) {
  submit(JSON.parse(line));
}
process.exit();
