/**
 * Records in the application's database which cursor has processed which transaction. The tables are the same in all client
 * libraries; clients/README.md describes them.
 */

import {
  type AsyncSqlDatabase,
  countRows,
  createInPostgres,
  runInPostgres,
  type SqlDatabase,
  type Statement,
  type Table,
  toCreate,
} from "./sql.js";

export const TABLES: Table[] = ["sorcha_processed", "sorcha_processed_by"];
const ADD_ID = "INSERT INTO sorcha_processed (id) VALUES (?) ON CONFLICT DO NOTHING";
const ADD_FIRST_CURSOR =
  "INSERT INTO sorcha_processed_by (id, cursor_name) VALUES (?, ?) ON CONFLICT DO NOTHING";
/** An update, because `SqlDatabase` can count rows but not fetch them. */
const FIND_CURSOR = "UPDATE sorcha_processed_by SET id = id WHERE id = ? AND cursor_name IN (?, ?)";
const ADD_FURTHER_CURSOR =
  "INSERT INTO sorcha_processed_by (id, cursor_name) SELECT id, ? FROM sorcha_processed_by WHERE id = ? ON CONFLICT DO NOTHING";
/** Changes no row for a duplicate, and one for a new key or for its reuse after the peer has forgotten it. */
const ADD_KEY = `INSERT INTO sorcha_processed_keys (key_hash, cursor_name, published_ms) VALUES (?, ?, CAST(? AS BIGINT))
  ON CONFLICT (key_hash, cursor_name) DO UPDATE SET published_ms = excluded.published_ms
  WHERE abs(excluded.published_ms - sorcha_processed_keys.published_ms) >= CAST(? AS BIGINT)`;
const FORGET_KEY =
  "DELETE FROM sorcha_processed_keys WHERE key_hash = ? AND cursor_name = ? AND published_ms = CAST(? AS BIGINT)";
const FORGET_ID = `DELETE FROM sorcha_processed WHERE id = ?
  AND NOT EXISTS (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id AND cursor_name <> ?)`;
const FORGET_CURSOR = "DELETE FROM sorcha_processed_by WHERE id = ? AND cursor_name = ?";
const SAVEPOINT = "SAVEPOINT sorcha_once";
const GUARD = "SAVEPOINT sorcha_guard";

/** A transaction, and what tells whether it was processed before. */
export interface Entry<T> {
  item: T;
  id: string;
  cursor: string;
  /** The same for a transaction and for a retry of its submission that overtook it at another peer. */
  keyHash: string | undefined;
  /** By the clock of the submitting application if that is known, because the clocks of two peers may differ. */
  submittedMs: number;
  duplicateWindowMs: number;
}

/** The new transactions of a batch, and their records. Each method sends its statements before it returns, so they precede a commit. */
export interface Records<T> {
  fresh: Entry<T>[];
  /** No database transaction is open, so nothing is recorded yet. */
  isAutocommit: boolean;
  /** Does nothing if the database transaction has ended. */
  record(entry: Entry<T>): void;
  forget(entry: Entry<T>): Promise<unknown>;
  /** Takes back the records and all that was written since, unless the database transaction has ended. */
  rollBack(): void;
}

/** Finds the entries that their cursor has not processed, and records them if a database transaction is open. */
export function recordNew<T>(database: SqlDatabase, entries: Entry<T>[]): Records<T> {
  const prepared = new Map<string, ReturnType<SqlDatabase["prepare"]>>();
  const run = ([sql, ...parameters]: Statement) =>
    prepared.getOrInsertComputed(sql, () => database.prepare(sql)).run(...parameters);
  const succeeds = (sql: string) => {
    try {
      database.prepare(sql).run();
      return true;
    } catch {
      return false;
    }
  };
  for (const table of tablesFor(entries)) {
    run([toCreate(table)]);
  }
  // SQLite refuses to begin a transaction within another.
  const isAutocommit = succeeds("BEGIN");
  const steps = record(entries);
  let step = steps.next();
  try {
    run([SAVEPOINT]);
    while (!step.done) {
      const needed = "once needs a synchronous database driver that counts changed rows in `changes`";
      step = steps.next(countRows(run(step.value)?.changes, needed) > 0);
    }
  } finally {
    if (isAutocommit) {
      succeeds("ROLLBACK");
    }
  }
  return {
    fresh: step.value,
    isAutocommit,
    record: (entry) => (!isAutocommit && succeeds("BEGIN") ? run(["ROLLBACK"]) : toRecord(entry).map(run)),
    forget: async (entry) => toForget(entry).map(run),
    rollBack: () => succeeds(`ROLLBACK TO ${SAVEPOINT}`),
  };
}

/** Like `recordNew`, in PostgreSQL. */
export async function recordNewAsync<T>(
  database: AsyncSqlDatabase,
  entries: Entry<T>[],
): Promise<Records<T>> {
  for (const table of tablesFor(entries)) {
    await createInPostgres(database, table);
  }
  const run = (statement: Statement) => runInPostgres(database, statement);
  await run([GUARD]);
  await run([SAVEPOINT]);
  const steps = record(entries);
  let step = steps.next();
  while (!step.done) {
    const needed = "onceAsync needs a database driver that counts changed rows in `rowCount`";
    step = steps.next(countRows((await run(step.value)).rowCount, needed) > 0);
  }
  // A statement outside a transaction has no transaction id before its first write.
  const withinTransaction = ([sql, ...parameters]: Statement): Statement => [
    sql.replace(
      /VALUES \((.*)\)(?=\s+ON CONFLICT)/,
      "SELECT $1 WHERE txid_current_if_assigned() IS NOT NULL",
    ),
    ...parameters,
  ];
  // In a later transaction of the program the second statement fails, and the third keeps that from aborting it.
  const rollBack: Statement[] = [
    [GUARD],
    [`ROLLBACK TO ${SAVEPOINT}`],
    [`ROLLBACK TO ${GUARD}`],
    [SAVEPOINT],
  ];
  // The connection runs statements in the order in which they were sent.
  return {
    fresh: step.value,
    isAutocommit: false,
    record: (entry) => Promise.allSettled(toRecord(entry).map(withinTransaction).map(run)),
    forget: (entry) => Promise.all(toForget(entry).map(run)),
    rollBack: () => Promise.allSettled(rollBack.map(run)),
  };
}

function toRecord({ id, cursor, keyHash, submittedMs, duplicateWindowMs }: Entry<unknown>): Statement[] {
  const key: Statement[] = keyHash
    ? [[ADD_KEY, keyHash, cursor, `${submittedMs}`, `${duplicateWindowMs}`]]
    : [];
  return [[ADD_FIRST_CURSOR, id, cursor], [ADD_ID, id], ...key];
}

function toForget({ id, cursor, keyHash, submittedMs }: Entry<unknown>): Statement[] {
  const key: Statement[] = keyHash ? [[FORGET_KEY, keyHash, cursor, `${submittedMs}`]] : [];
  return [...key, [FORGET_ID, id, cursor], [FORGET_CURSOR, id, cursor]];
}

export function tablesFor(entries: Entry<unknown>[]): Table[] {
  return entries.some((entry) => entry.keyHash) ? [...TABLES, "sorcha_processed_keys"] : TABLES;
}

function sortBy<T>(entries: Entry<T>[], field: "id" | "keyHash"): Entry<T>[] {
  return entries.toSorted(
    ({ [field]: left = "" }, { [field]: right = "" }) => Number(left > right) - Number(left < right),
  );
}

/**
 * Yields each statement with its parameters, and is told whether it has changed a row. All workers lock ids and then keys
 * in ascending order, so that they cannot deadlock.
 */
export function* record<T>(entries: Entry<T>[]): Generator<Statement, Entry<T>[], boolean> {
  const fresh = new Set(entries);
  let withoutCursor = 0;
  for (const entry of sortBy(entries, "id")) {
    const { id, cursor } = entry;
    // The cursor's name without an application, from before the peer named one.
    const shortCursor = cursor.slice(cursor.lastIndexOf(":") + 1);
    if (yield [ADD_ID, id]) {
      yield [ADD_FIRST_CURSOR, id, cursor];
    } else if (yield [FIND_CURSOR, id, cursor, shortCursor]) {
      fresh.delete(entry);
    } else if (!(yield [ADD_FURTHER_CURSOR, cursor, id])) {
      // The id may just have been pruned for another cursor.
      if (yield [ADD_ID, id]) {
        yield [ADD_FIRST_CURSOR, id, cursor];
      } else {
        withoutCursor += 1;
        fresh.delete(entry);
      }
    }
  }
  for (const entry of sortBy([...fresh], "keyHash")) {
    const { cursor, keyHash, submittedMs, duplicateWindowMs } = entry;
    if (keyHash && !(yield [ADD_KEY, keyHash, cursor, `${submittedMs}`, `${duplicateWindowMs}`])) {
      fresh.delete(entry);
    }
  }
  if (withoutCursor > 0) {
    process.emitWarning(
      `once skips ${withoutCursor} transactions that sorcha_processed lists without a cursor: if another application processed them, assign them to its cursor as clients/README.md shows`,
    );
  }
  return [...fresh];
}
