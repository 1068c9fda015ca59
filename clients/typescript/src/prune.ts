/** Deletes old records of processed transactions. The records have no time, so each call stamps those that are new. */

import { setImmediate } from "node:timers/promises";
import { type CallOptions, type Connection, PATIENCE_MS } from "./connection.js";
import { callCursor, cursorPath } from "./cursor.js";
import type { TakeAnswer } from "./cursor-client.js";
import type { Database, Session } from "./database.js";
import { TABLES } from "./processed.js";

/** Rows that one database transaction deletes from a table, so that consumers wait only briefly. Guess. */
const ROWS_MAX = 1_000;
/** The ids of a page from the peer become parameters of a statement, and old versions of SQLite accept 999. */
const PAGE_SIZE = 500;

const STAMP = `INSERT INTO sorcha_processed_at (id, cursor_name, processed_ms)
  SELECT id, cursor_name, CAST(? AS BIGINT) FROM sorcha_processed_by WHERE cursor_name = ? ON CONFLICT DO NOTHING`;
const OLD_STAMPS = `FROM sorcha_processed_at WHERE cursor_name = ? AND processed_ms < CAST(? AS BIGINT)
  ORDER BY sorcha_processed_at.id LIMIT ${ROWS_MAX}`;
/** PostgreSQL uses the index of a CHAR column only for values of that type. */
const OLD_IDS = `SELECT CAST(id AS CHAR(64)) ${OLD_STAMPS}`;
const DELETE_IDS = `DELETE FROM sorcha_processed WHERE id IN (${OLD_IDS})
  AND EXISTS (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id)
  AND NOT EXISTS (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id AND cursor_name <> ?)`;
const DELETE_RECORDS = `DELETE FROM sorcha_processed_by WHERE id IN (${OLD_IDS}) AND cursor_name = ?`;
const DELETE_STAMPS = `DELETE FROM sorcha_processed_at WHERE id IN (SELECT id ${OLD_STAMPS}) AND cursor_name = ?`;
/** An update, because a session can count rows but not fetch them. */
const FIND_OLD_STAMP = `UPDATE sorcha_processed_at SET id = id WHERE id IN (SELECT id ${OLD_STAMPS}) AND cursor_name = ?`;
const RENEW =
  "UPDATE sorcha_processed_at SET processed_ms = CAST(? AS BIGINT) WHERE cursor_name = ? AND id IN";
const IS_OLD_KEY = "cursor_name = ? AND published_ms < CAST(? AS BIGINT)";
/** The outer condition keeps a key that a consumer renews meanwhile. */
const DELETE_KEYS = `DELETE FROM sorcha_processed_keys WHERE ${IS_OLD_KEY}
  AND key_hash IN (SELECT key_hash FROM sorcha_processed_keys WHERE ${IS_OLD_KEY} LIMIT ${ROWS_MAX})`;

export async function prune(
  connection: Connection,
  database: Database,
  name: string,
  olderThanMs: number,
  options: CallOptions,
): Promise<number> {
  const take = { method: "POST", path: `${cursorPath(name)}/take?wait=0ms&max=0` } as const;
  const { cursor = name, duplicateWindowMs = 0 } = await callCursor<TakeAnswer>(
    connection,
    "events",
    take,
    options,
  );
  if (!Number.isFinite(olderThanMs) || olderThanMs < 2 * duplicateWindowMs) {
    throw new RangeError(
      `an age of ${olderThanMs} ms could let duplicates through: give at least ${2 * duplicateWindowMs} ms`,
    );
  }
  const nowMs = Date.now();
  const old = [cursor, `${Math.floor(nowMs - olderThanMs)}`];
  const hasKeys = await database.transact(async (session) => {
    await session.create([...TABLES, "sorcha_processed_at"]);
    await lockStamps(session);
    await session.run(STAMP, `${nowMs}`, cursor);
    return session.has("sorcha_processed_keys");
  });
  if ((await database.transact((session) => session.count(FIND_OLD_STAMP, ...old, cursor))) === 0) {
    return 0;
  }
  const oldestMs = await renewStamps(connection, database, cursor, nowMs, options);
  const oldKeys = [cursor, `${Math.floor(oldestMs - olderThanMs)}`];
  let deleted = 0;
  const deleteRecords = async (session: Session) => {
    await lockStamps(session);
    await session.run(DELETE_IDS, ...old, cursor);
    deleted += await session.count(DELETE_RECORDS, ...old, cursor);
    return session.count(DELETE_STAMPS, ...old, cursor);
  };
  const deleteKeys = (session: Session) => session.count(DELETE_KEYS, ...oldKeys, ...oldKeys);
  for (const step of hasKeys ? [deleteRecords, deleteKeys] : [deleteRecords]) {
    do {
      // A synchronous driver would otherwise keep leases from being extended.
      await setImmediate();
      options.signal?.throwIfAborted();
    } while ((await database.transact(step)) === ROWS_MAX);
  }
  return deleted;
}

/** Restarts the age of the records whose transactions the peer has. Returns a time before their publication. */
async function renewStamps(
  connection: Connection,
  database: Database,
  cursor: string,
  nowMs: number,
  { patienceMs = PATIENCE_MS, signal }: CallOptions,
): Promise<number> {
  type Page = { transactions: { id: string; publishedUnixMs: number }[]; next: number; head: number };
  let oldestMs = nowMs;
  let after = 0;
  const readPage = () => {
    const path = `/v1/transactions?after=${after}&limit=${PAGE_SIZE}`;
    // A retry starts over, because it may reach another peer, which has other positions.
    after = 0;
    return connection.json<Page>("transactions", { method: "GET", path, signal });
  };
  for (;;) {
    const { transactions, next, head } = await connection.retry({ patienceMs, signal }, readPage);
    const ids = transactions.map(({ id }) => id);
    const renew = (session: Session) =>
      session.count(`${RENEW} (${ids.map(() => "?")})`, `${nowMs}`, cursor, ...ids);
    if (ids.length > 0 && (await database.transact(renew)) > 0) {
      oldestMs = Math.min(oldestMs, ...transactions.map(({ publishedUnixMs }) => publishedUnixMs));
    }
    if (next >= head) {
      return oldestMs;
    }
    after = next;
  }
}

/** Two calls at a time would each leave an id for the other one's cursor. Consumers do not use this table. */
async function lockStamps(session: Session): Promise<void> {
  if (!session.isSqlite) {
    await session.run("LOCK TABLE sorcha_processed_at IN EXCLUSIVE MODE");
  }
}
