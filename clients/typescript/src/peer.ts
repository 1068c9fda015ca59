/** The peer as an application uses it: submit and consume. */

import type { CallOptions, Connection } from "./connection.js";
import { type ConsumeOptions, Dispatcher } from "./consume.js";
import type { Content } from "./content.js";
import { type CursorInfo, deleteCursor, moveCursor, readCursor } from "./cursor.js";
import { BATCH_SIZE, type SubscribeOptions } from "./cursor-client.js";
import { Database, type DatabaseSource } from "./database.js";
import { DEFAULT_ADDRESS, Endpoint, type PeerOptions } from "./endpoint.js";
import { Unavailable } from "./errors.js";
import { type FetchedBatch, type FetchOptions, fetchBatch } from "./fetch.js";
import { type BatchesOptions, checkOptions } from "./options.js";
import { Pool } from "./pool.js";
import { prune } from "./prune.js";
import type { Receipt } from "./receipt.js";
import { createRegister } from "./register.js";
import { combineSignals, delayAbort } from "./signals.js";
import { type AckOptions, type Submission, type SubmitOptions, submit, toDraft } from "./submission.js";
import { type SubmissionResult, submitMany } from "./submit-many.js";
import { readRuns, restartable } from "./subscription.js";
import type { Batch, Transaction } from "./transaction.js";

/** How long a submission that is under way may still take after `shutdown`. Guess. */
const SHUTDOWN_GRACE_MS = 2_000;

/** The peer at `HOST:PORT`, or the peers at one or more `https://HOST:PORT` with commas between them. */
export class Peer {
  readonly #endpoint: Endpoint;
  readonly #pool: Pool;
  /** Apart from the submissions, because these connections follow a cursor to the peer that serves it. */
  readonly #cursorPool: Pool;
  #stop = new AbortController();
  #graceEnded = delayAbort(this.#stop.signal, SHUTDOWN_GRACE_MS);

  constructor(address = DEFAULT_ADDRESS, options: PeerOptions = {}) {
    checkOptions("new Peer", options);
    this.#endpoint = new Endpoint(address, options);
    this.#pool = new Pool(this.#endpoint);
    this.#cursorPool = new Pool(this.#endpoint);
  }

  /** The peer that SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA and SORCHA_CA_FILE describe. */
  static fromEnv(): Peer {
    const { SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA, SORCHA_CA_FILE } = process.env;
    const options = {
      token: SORCHA_TOKEN,
      tokenFile: SORCHA_TOKEN_FILE,
      ca: SORCHA_CA,
      caFile: SORCHA_CA_FILE,
    };
    return new Peer(SORCHA_API || undefined, options);
  }

  /**
   * Ends the calls that are running, and closes idle connections. `consume` and subscriptions end as with their signal.
   * Other calls fail with `Unavailable`, unless they finish within two seconds. The `Peer` stays usable for new calls.
   */
  shutdown(): void {
    this.#stop.abort(new Unavailable("the client was shut down", 0));
    this.#stop = new AbortController();
    this.#graceEnded = delayAbort(this.#stop.signal, SHUTDOWN_GRACE_MS);
    this.close();
  }

  /** Closes the connections that are kept for later calls. Running calls go on: to end them, use `shutdown`. */
  close(): void {
    this.#endpoint.search.close();
    this.#cursorPool.close();
    this.#pool.close();
  }

  /**
   * Publishes a transaction, once, and returns its id. A stream is sent as it comes, and therefore only once, even if the
   * peer is busy.
   */
  async submit(body: Content, options: SubmitOptions = {}): Promise<string> {
    return (await this.submitWithReceipt(body, options)).id;
  }

  /** Like `submit`, and also says whether the transaction is private, a duplicate, and held by other peers. */
  async submitWithReceipt(body: Content, options: SubmitOptions = {}): Promise<Receipt> {
    checkOptions("submit", options);
    return this.#call(this.#pool, options, async (connection, linked) =>
      submit(connection, await toDraft(body, options), linked),
    );
  }

  /**
   * Publishes any number of transactions in order, many with each request. Check the `error` of each result: a refused
   * submission does not stop the others. After `Unavailable` or a cancellation, all later ones get the same error.
   */
  async submitMany(submissions: Iterable<Submission>, options: AckOptions = {}): Promise<SubmissionResult[]> {
    checkOptions("submitMany", options);
    return this.#call(this.#pool, options, (connection, linked) =>
      submitMany(connection, submissions, linked),
    );
  }

  /**
   * Calls the handler for every transaction. Returning acknowledges it, and throwing makes it come again. The peer keeps
   * the place under the name `cursor`. After the signal or `shutdown`, this resolves once the running handlers have ended.
   */
  async consume<Source extends DatabaseSource | undefined = undefined>(
    cursor: string,
    options: ConsumeOptions<Source>,
  ): Promise<void> {
    checkOptions("consume", options);
    await new Dispatcher(this.#endpoint, cursor, options, this.#stop.signal).run();
  }

  /** Takes one batch, which is empty if nothing comes in time. Call `ack` or `fail` on its transactions, and close it. */
  async fetch(cursor: string, options: FetchOptions = {}): Promise<FetchedBatch> {
    checkOptions("fetch", options);
    const signal = combineSignals(this.#stop.signal, options.signal);
    return fetchBatch(this.#cursorPool, cursor, { ...options, signal });
  }

  /** The lag and the failures of a cursor. */
  async cursor(name: string, options: CallOptions = {}): Promise<CursorInfo> {
    checkOptions("cursor", options);
    return this.#call(this.#cursorPool, options, (connection, linked) =>
      readCursor(connection, name, linked),
    );
  }

  /** Moves a cursor to `earliest`, `latest` or a time. What a database has recorded as processed is still skipped. */
  async moveCursor(name: string, to: string | Date, options: CallOptions = {}): Promise<CursorInfo> {
    checkOptions("moveCursor", options);
    return this.#call(this.#cursorPool, options, (connection, linked) =>
      moveCursor(connection, name, to, linked),
    );
  }

  /** Deletes a cursor, and ends its consumers. Throws `Refused` with the status 404 if there is none. */
  async deleteCursor(name: string, options: CallOptions = {}): Promise<void> {
    checkOptions("deleteCursor", options);
    return this.#call(this.#cursorPool, options, (connection, linked) =>
      deleteCursor(connection, name, linked),
    );
  }

  /**
   * Creates a private register whose only member and owner is the peer, and returns its full name. It needs the
   * administrator's rights, which every caller of `sorcha-peer dev` has.
   */
  async createRegister(name: string, options: CallOptions = {}): Promise<string> {
    checkOptions("createRegister", options);
    return this.#call(this.#pool, options, (connection, linked) => createRegister(connection, name, linked));
  }

  /**
   * Deletes a cursor's old records of processed transactions, and returns their number. Call this daily, outside any
   * database transaction. A record stays while the peer has its transaction, and for at least `olderThanMs` after the
   * first call that sees it.
   */
  async prune(
    database: DatabaseSource,
    cursor: string,
    olderThanMs: number,
    options: CallOptions = {},
  ): Promise<number> {
    checkOptions("prune", options);
    return this.#call(this.#cursorPool, options, (connection, linked) =>
      prune(connection, new Database(database), cursor, olderThanMs, linked),
    );
  }

  /**
   * Every transaction, one at a time, for ever. The peer keeps the place under the name `cursor`. A transaction counts as
   * processed when the next one is asked for, unless its `fail` was called.
   */
  subscribe(cursor: string, options: SubscribeOptions = {}): AsyncGenerator<Transaction, void, undefined> {
    checkOptions("subscribe", options);
    const start = this.#prepareLoop(cursor, options, BATCH_SIZE, 1);
    return restartable(async function* () {
      for await (const run of start()) {
        yield* run;
      }
    });
  }

  /**
   * Every transaction, in batches of at most `size`, for ever. Several programs may use the same `cursor`: each batch goes
   * to one of them, and to another one if that one fails.
   */
  batches(cursor: string, options: BatchesOptions = {}): AsyncGenerator<Batch, void, undefined> {
    checkOptions("batches", options);
    const { size = 1000 } = options;
    return restartable(this.#prepareLoop(cursor, options, size, size));
  }

  /** A subscription that `shutdown` has ended stays ended when the program enters its loop again. */
  #prepareLoop(cursor: string, options: SubscribeOptions, size: number, runMax: number) {
    let closed: AbortSignal | undefined;
    const start = () => {
      closed ??= this.#stop.signal;
      return readRuns(this.#endpoint, cursor, options, { size, runMax, closed });
    };
    return async function* (): AsyncGenerator<Batch, void, undefined> {
      yield* start();
    };
  }

  /** Runs `work` with a connection, and with a signal in its options that also follows `shutdown`. */
  #call<Options extends CallOptions, T>(
    pool: Pool,
    options: Options,
    work: (connection: Connection, options: Options) => Promise<T>,
  ): Promise<T> {
    const signal = combineSignals(this.#graceEnded.signal, options.signal);
    return pool.use((connection) => work(connection, { ...options, signal }));
  }
}
