/** Deletes old records of processed transactions. The records have no time, so each call stamps those that are new. */

import { setImmediate } from "node:timers/promises";
import type { StoredTransaction } from "./cursor.js";
import type { Database, Session } from "./database.js";
import { TABLES } from "./processed.js";

/** Rows that one database transaction deletes from a table, so that consumers wait only briefly. Guess. */
const ROWS_MAX = 1_000;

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
  database: Database,
  { cursor, duplicateWindowMs }: { cursor: string; duplicateWindowMs: number },
  stored: AsyncIterable<StoredTransaction[]>,
  olderThanMs: number,
  signal: AbortSignal | undefined,
): Promise<number> {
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
  const oldKeys = [
    cursor,
    `${Math.floor((await renewStamps(database, cursor, stored, nowMs)) - olderThanMs)}`,
  ];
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
      signal?.throwIfAborted();
    } while ((await database.transact(step)) === ROWS_MAX);
  }
  return deleted;
}

/** Restarts the age of the records whose transactions the peer has. Returns a time before their publication. */
async function renewStamps(
  database: Database,
  cursor: string,
  stored: AsyncIterable<StoredTransaction[]>,
  nowMs: number,
): Promise<number> {
  let oldestMs = nowMs;
  for await (const page of stored) {
    const ids = page.map(({ id }) => id);
    const renew = (session: Session) =>
      session.count(`${RENEW} (${ids.map(() => "?")})`, `${nowMs}`, cursor, ...ids);
    if (ids.length > 0 && (await database.transact(renew)) > 0) {
      oldestMs = Math.min(oldestMs, ...page.map(({ publishedUnixMs }) => publishedUnixMs));
    }
  }
  return oldestMs;
}

/** Two calls at a time would each leave an id for the other one's cursor. Consumers do not use this table. */
async function lockStamps(session: Session): Promise<void> {
  if (!session.isSqlite) {
    await session.run("LOCK TABLE sorcha_processed_at IN EXCLUSIVE MODE");
  }
}
