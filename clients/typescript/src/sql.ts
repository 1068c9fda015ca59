/** The database drivers that the library works with, and its tables. clients/README.md describes the tables. */

const COLUMNS = {
  sorcha_processed: "id CHAR(64) PRIMARY KEY",
  sorcha_processed_by: "id CHAR(64), cursor_name TEXT, PRIMARY KEY (id, cursor_name)",
  sorcha_processed_keys:
    "key_hash TEXT, cursor_name TEXT, published_ms BIGINT NOT NULL, PRIMARY KEY (key_hash, cursor_name)",
  sorcha_processed_at:
    "id TEXT NOT NULL, cursor_name TEXT NOT NULL, processed_ms BIGINT NOT NULL, PRIMARY KEY (id, cursor_name)",
};
/** A table later in the search path may be another tenant's. It counts only if the role cannot create its own. */
const FIND_TABLE = `SELECT 1 FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
  WHERE pg_class.oid = to_regclass($1) AND (nspname = current_schema() OR NOT has_schema_privilege(current_schema(), 'CREATE'))`;

export type Table = keyof typeof COLUMNS;

/** SQL with its parameters. */
export type Statement = [string, ...string[]];

/** A database that runs a statement and says how many rows it changed, as node:sqlite and better-sqlite3 do. */
export interface SqlDatabase {
  prepare(sql: string): { run(...parameters: string[]): { changes: number | bigint } };
}

/** One connection to PostgreSQL, such as a `Client` of the package `pg`. */
export interface AsyncSqlDatabase {
  query(sql: string, parameters?: string[]): Promise<{ rowCount: number | null }>;
}

export function toCreate(table: Table): string {
  return `CREATE TABLE IF NOT EXISTS ${table} (${COLUMNS[table]})`;
}

export async function runInPostgres(
  database: AsyncSqlDatabase,
  [sql, ...parameters]: Statement,
): Promise<{ rowCount: number | null }> {
  let number = 0;
  return database.query(
    sql.replaceAll("?", () => `$${++number}`),
    parameters,
  );
}

export async function existsInPostgres(database: AsyncSqlDatabase, table: Table): Promise<boolean> {
  return Number((await database.query(FIND_TABLE, [table])).rowCount) > 0;
}

/** Looks for the table first, because even `IF NOT EXISTS` needs the right to create tables. */
export async function createInPostgres(database: AsyncSqlDatabase, table: Table): Promise<void> {
  if (await existsInPostgres(database, table)) {
    return;
  }
  await database.query("SAVEPOINT sorcha");
  // The statement fails if another worker creates the table at the same time.
  await database.query(toCreate(table)).catch(async () => {
    await database.query("ROLLBACK TO SAVEPOINT sorcha");
    await database.query(toCreate(table));
  });
  await database.query("RELEASE SAVEPOINT sorcha");
}

/** Throws `needed` if the driver has given no number. */
export function countRows(rows: number | bigint | null | undefined, needed: string): number {
  if (!(Number(rows ?? -1) >= 0)) {
    throw new TypeError(needed);
  }
  return Number(rows);
}
