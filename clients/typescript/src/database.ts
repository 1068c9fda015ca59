/** Database transactions that the library begins and ends itself, in SQLite or PostgreSQL. */

import type { EventEmitter } from "node:events";
import { messageOf } from "./errors.js";
import {
  type AsyncSqlDatabase,
  countRows,
  createInPostgres,
  existsInPostgres,
  runInPostgres,
  type SqlDatabase,
  type Statement,
  type Table,
  toCreate,
} from "./sql.js";

const ACCEPTED =
  "a Pool or Client of pg, a database of node:sqlite or better-sqlite3, or a function that opens one";

type Driver = SqlDatabase | AsyncSqlDatabase;

/** A `Pool` of the package `pg`. Its `Client` has `connect` too, but no `totalCount`. */
interface DriverPool extends AsyncSqlDatabase {
  readonly totalCount: number;
  connect(): Promise<AsyncSqlDatabase>;
}

/** One connection, a pool, or a function that gives a connection, which the library then releases or closes. */
export type DatabaseSource = Driver | DriverPool | (() => Driver | Promise<Driver>);

/** The connection that a handler gets from a source. */
export type ConnectionOf<Source> = Source extends () => infer Opened
  ? Awaited<Opened>
  : Source extends DriverPool
    ? Pick<Source, "query">
    : Source;

/** What only some drivers have. */
interface DriverExtras extends Partial<Pick<EventEmitter, "on" | "off" | "listenerCount">> {
  release?(destroy: boolean): unknown;
  end?(): unknown;
  close?(): unknown;
  /** The file, in better-sqlite3 and in node:sqlite. */
  name?: string;
  location?(): string | null;
}

/** No later attempt with this database can succeed. */
export class UnusableDatabase extends Error {}

/** The end of the last database transaction that is queued for a connection or for a file of SQLite. */
const queues = new Map<unknown, Promise<unknown>>();

async function enqueue<T>(key: unknown, work: () => Promise<T>): Promise<T> {
  const turn = (queues.get(key) ?? Promise.resolve()).then(work, work);
  queues.set(key, turn);
  try {
    return await turn;
  } finally {
    if (queues.get(key) === turn) {
      queues.delete(key);
    }
  }
}

function checkDriver(driver: unknown): void {
  if (![Object(driver).prepare, Object(driver).query].some((method) => typeof method === "function")) {
    throw new TypeError(`the database is no connection: give ${ACCEPTED}`);
  }
}

function warnOfIdleError(error: unknown): void {
  process.emitWarning(`an idle database connection has failed: ${messageOf(error)}`);
}

/**
 * When PostgreSQL restarts, pg emits the error of each idle connection, which ends a process that has no listener. The
 * listener stays, because the connections that the library has opened stay in their pool.
 */
function listenForIdleErrors(source: Driver & DriverExtras): void {
  if (source.listenerCount?.("error") === 0) {
    source.on?.("error", warnOfIdleError);
  }
}

/** One connection, with the same methods for both kinds of driver. */
export class Session {
  /** Whether the connection can begin no further transaction. */
  isBroken = false;

  constructor(readonly driver: Driver) {}

  get isSqlite(): boolean {
    return "prepare" in this.driver;
  }

  async run(...statement: Statement): Promise<number | bigint | null | undefined> {
    const [sql, ...parameters] = statement;
    return "prepare" in this.driver
      ? this.driver.prepare(sql).run(...parameters)?.changes
      : (await runInPostgres(this.driver, statement))?.rowCount;
  }

  /** Runs a statement, and returns the number of changed rows. */
  async count(...statement: Statement): Promise<number> {
    return countRows(
      await this.run(...statement),
      `the database needs a driver that counts changed rows: give ${ACCEPTED}`,
    );
  }

  async create(tables: Table[]): Promise<void> {
    for (const table of tables) {
      await ("prepare" in this.driver ? this.run(toCreate(table)) : createInPostgres(this.driver, table));
    }
  }

  async has(table: Table): Promise<boolean> {
    if (!("prepare" in this.driver)) {
      return existsInPostgres(this.driver, table);
    }
    return this.run(`DELETE FROM ${table} WHERE 0`).then(
      () => true,
      () => false,
    );
  }

  /** Resolves only if what `work` has written is committed. */
  async transact<T>(work: (session: Session) => Promise<T>): Promise<T> {
    await this.run(this.isSqlite ? "BEGIN IMMEDIATE" : "BEGIN").catch((error: unknown) => {
      this.isBroken = !(this.isSqlite && /locked|busy/i.test(messageOf(error)));
      throw error;
    });
    try {
      await this.run("SAVEPOINT sorcha_work");
      const result = await work(this);
      // After an error that `work` has caught, PostgreSQL would answer COMMIT with a rollback and no error.
      await this.run("RELEASE SAVEPOINT sorcha_work").catch((cause: unknown) => {
        throw new Error(
          `the database transaction has failed or ended before its commit: ${messageOf(cause)}`,
          { cause },
        );
      });
      await this.run("COMMIT");
      return result;
    } catch (error) {
      await this.run("ROLLBACK").catch(() => {
        // SQLite refuses this if it has rolled back already.
        this.isBroken = !this.isSqlite;
      });
      throw error;
    }
  }
}

/** Gives each database transaction a connection that no other one uses at that time. */
export class Database {
  constructor(readonly source: DatabaseSource) {
    if (typeof source !== "function") {
      checkDriver(source);
    }
  }

  get isSingleConnection(): boolean {
    return typeof this.source !== "function" && !("totalCount" in this.source);
  }

  /** Keeps a restart of the server from ending the process while a consumer waits for transactions. */
  tolerateIdleErrors(): void {
    if (typeof this.source !== "function") {
      listenForIdleErrors(this.source);
    }
  }

  async transact<T>(work: (session: Session) => Promise<T>): Promise<T> {
    const driver: Driver & DriverExtras = await this.#connect();
    const session = new Session(driver);
    // Without a listener, pg ends the process when the server goes away. The next statement reports the error.
    const ignore = () => undefined;
    driver.on?.("error", ignore);
    try {
      // SQLite waits for its lock without the event loop, so that the holder of the lock could never finish.
      const key = session.isSqlite ? driver.name || driver.location?.() || this.source : driver;
      return await enqueue(key, () => session.transact(work));
    } catch (cause) {
      if (session.isBroken && this.isSingleConnection) {
        const advice = "give a pool, or an open connection that nothing else uses";
        throw new UnusableDatabase(`the database connection is unusable (${messageOf(cause)}): ${advice}`, {
          cause,
        });
      }
      throw cause;
    } finally {
      if (!this.isSingleConnection) {
        await (driver.release
          ? driver.release(session.isBroken)
          : (driver.end ?? driver.close)?.call(driver));
      }
      driver.off?.("error", ignore);
    }
  }

  async #connect(): Promise<Driver> {
    const opened = typeof this.source === "function" ? await this.source() : this.source;
    checkDriver(opened);
    if (!("totalCount" in opened)) {
      return opened;
    }
    listenForIdleErrors(opened);
    return (opened as DriverPool).connect();
  }
}
