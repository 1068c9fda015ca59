/**
 * Records in the application's database which cursor has processed which transaction. The tables are the same in all client
 * libraries; clients/README.md describes them.
 */

const TABLES = [
  "CREATE TABLE IF NOT EXISTS sorcha_processed (id CHAR(64) PRIMARY KEY)",
  "CREATE TABLE IF NOT EXISTS sorcha_processed_by (id CHAR(64), cursor_name TEXT, PRIMARY KEY (id, cursor_name))",
];
const KEYS_TABLE =
  "CREATE TABLE IF NOT EXISTS sorcha_processed_keys (key_hash TEXT, cursor_name TEXT, published_ms BIGINT NOT NULL, PRIMARY KEY (key_hash, cursor_name))";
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

/** A database that runs a statement and says how many rows it changed, as node:sqlite and better-sqlite3 do. */
export interface SqlDatabase {
  prepare(sql: string): { run(...parameters: string[]): { changes: number | bigint } };
}

/** One connection to PostgreSQL, such as a `Client` of the package `pg`. */
export interface AsyncSqlDatabase {
  query(sql: string, parameters?: string[]): Promise<{ rowCount: number | null }>;
}

/** A transaction, and what tells whether it was processed before. */
export interface Entry<T> {
  item: T;
  id: string;
  cursor: string;
  /** The same for a transaction and for a retry of its submission that overtook it at another peer. */
  keyHash: string | undefined;
  publishedMs: number;
  duplicateWindowMs: number;
}

/** Records and returns the items that their cursor has not processed. */
export function recordNew<T>(database: SqlDatabase, entries: Entry<T>[]): T[] {
  for (const table of tablesFor(entries)) {
    database.prepare(table).run();
  }
  const prepared = new Map<string, ReturnType<SqlDatabase["prepare"]>>();
  const steps = record(entries);
  let step = steps.next();
  while (!step.done) {
    const [sql, ...parameters] = step.value;
    const statement = prepared.get(sql) ?? database.prepare(sql);
    prepared.set(sql, statement);
    const needed = "once needs a synchronous database driver that counts changed rows in `changes`";
    step = steps.next(hasChanged(statement.run(...parameters)?.changes, needed));
  }
  return step.value;
}

/** Like `recordNew`, in PostgreSQL. */
export async function recordNewAsync<T>(database: AsyncSqlDatabase, entries: Entry<T>[]): Promise<T[]> {
  for (const table of tablesFor(entries)) {
    await database.query("SAVEPOINT sorcha");
    // The statement fails if another worker creates the table at the same time.
    await database.query(table).catch(async () => {
      await database.query("ROLLBACK TO SAVEPOINT sorcha");
      await database.query(table);
    });
    await database.query("RELEASE SAVEPOINT sorcha");
  }
  const steps = record(entries);
  let step = steps.next();
  while (!step.done) {
    const [sql, ...parameters] = step.value;
    let number = 0;
    const numbered = sql.replaceAll("?", () => `$${++number}`);
    const needed = "onceAsync needs a database driver that counts changed rows in `rowCount`";
    step = steps.next(hasChanged((await database.query(numbered, parameters)).rowCount, needed));
  }
  return step.value;
}

function tablesFor(entries: Entry<unknown>[]): string[] {
  return entries.some((entry) => entry.keyHash) ? [...TABLES, KEYS_TABLE] : TABLES;
}

function hasChanged(rows: number | bigint | null | undefined, needed: string): boolean {
  if (!(Number(rows ?? -1) >= 0)) {
    throw new TypeError(needed);
  }
  return Number(rows) > 0;
}

/** Yields each statement with its parameters, and is told whether it has changed a row. */
function* record<T>(entries: Entry<T>[]): Generator<[string, ...string[]], T[], boolean> {
  const fresh: T[] = [];
  let withoutCursor = 0;
  for (const { item, id, cursor, keyHash, publishedMs, duplicateWindowMs } of entries) {
    // The cursor's name without an application, from before the peer named one.
    const shortCursor = cursor.slice(cursor.lastIndexOf(":") + 1);
    if (yield [ADD_ID, id]) {
      yield [ADD_FIRST_CURSOR, id, cursor];
    } else if (yield [FIND_CURSOR, id, cursor, shortCursor]) {
      continue;
    } else if (!(yield [ADD_FURTHER_CURSOR, cursor, id])) {
      withoutCursor += 1;
      continue;
    }
    if (!keyHash || (yield [ADD_KEY, keyHash, cursor, `${publishedMs}`, `${duplicateWindowMs}`])) {
      fresh.push(item);
    }
  }
  if (withoutCursor > 0) {
    process.emitWarning(
      `once skips ${withoutCursor} transactions that sorcha_processed lists without a cursor: if another application processed them, assign them to its cursor as clients/README.md shows`,
    );
  }
  return fresh;
}
