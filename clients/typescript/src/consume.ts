/** The loop of `consume`: gives the transactions of one or more batches to a limited number of running handlers. */

import { setImmediate } from "node:timers/promises";
import { Connection } from "./connection.js";
import { Consumer } from "./consumer.js";
import { BACKOFF_MS, BATCH_SIZE, CursorClient, LEASE_MS, type SubscribeOptions } from "./cursor-client.js";
import { type ConnectionOf, Database, type DatabaseSource } from "./database.js";
import type { Endpoint } from "./endpoint.js";
import { checkCount } from "./errors.js";
import { reportEvent, warnOfFailure } from "./events.js";
import { HandlerRunner } from "./handler.js";
import type { Lease } from "./lease.js";
import { combineSignals, pause } from "./signals.js";
import { type Delivery, Transaction, type TransactionFields } from "./transaction.js";
import { Worker } from "./worker.js";

/** How long synchronous handlers may follow each other before timers and signals get a turn. Guess. */
const TURN_MS = 10;

export interface ConsumeOptions<Source extends DatabaseSource | undefined = undefined>
  extends SubscribeOptions {
  /** Returning or resolving acknowledges the transaction. Throwing or rejecting makes it come again. */
  handler: (transaction: Transaction, database: ConnectionOf<Source>) => unknown;
  /** How many handlers may run at a time: 1 by default. With more, or with `parkAfter`, the order is not kept. */
  concurrency?: number;
  /**
   * Makes each transaction take effect once. The handler gets a connection with an open database transaction, which the
   * library commits before it acknowledges, or rolls back after a failure. `concurrency` needs a pool or a function.
   */
  database?: Source;
  /** The most transactions that the peer gives at a time: 100 by default. It gives fewer so that workers share the work. */
  size?: number;
}

export class Dispatcher<Source extends DatabaseSource | undefined> {
  readonly #runner: HandlerRunner;
  readonly #size: number;
  readonly #failure = new AbortController();
  readonly #stopped: AbortSignal;
  readonly #worker: Worker;
  readonly #consumer: Consumer;
  readonly #errors: unknown[] = [];
  #onHandlerEnd: (() => void) | undefined;

  constructor(
    readonly endpoint: Endpoint,
    readonly cursor: string,
    options: ConsumeOptions<Source>,
    closed: AbortSignal,
  ) {
    const { concurrency = 1, size = BATCH_SIZE, leaseMs = LEASE_MS, parkAfter } = options;
    checkCount("concurrency", concurrency);
    checkCount("size", size);
    const database = options.database === undefined ? undefined : new Database(options.database);
    if (concurrency > 1 && database?.isSingleConnection) {
      throw new TypeError(
        `a concurrency of ${concurrency} cannot share one database connection: give a pool, or a function that opens a connection`,
      );
    }
    this.#runner = new HandlerRunner(options.handler, database);
    database?.tolerateIdleErrors();
    this.#stopped = combineSignals(this.#failure.signal, options.signal, closed);
    this.#size = size;
    this.#worker = new Worker(concurrency, concurrency === 1 && !parkAfter);
    const terms = { ...options, leaseMs, signal: this.#stopped };
    this.#consumer = new Consumer(new CursorClient(new Connection(endpoint), cursor, terms, this.#worker));
  }

  async run(): Promise<void> {
    for (let lease = await this.#take(); lease; lease = await this.#take()) {
      await this.#dispatch(lease).catch((error: unknown) => this.#abort(error));
      await this.#awaitFewerThan(this.#worker.slots);
      this.#release(lease);
    }
    await this.#awaitFewerThan(1);
    await this.#consumer.close();
    if (this.#errors.length > 0) {
      throw this.#errors[0];
    }
  }

  #take(): Promise<Lease | undefined> {
    return this.#consumer.take(this.#size).catch((error: unknown) => {
      this.#abort(error);
      return undefined;
    });
  }

  /** Starts the handlers of a batch as slots become free. */
  async #dispatch(lease: Lease): Promise<void> {
    let turnBeganMs = performance.now();
    for (const [index, event] of lease.events.entries()) {
      await this.#awaitFewerThan(event.event === "transaction" ? this.#worker.slots : 1);
      if (performance.now() - turnBeganMs > TURN_MS) {
        await setImmediate();
        turnBeganMs = performance.now();
      }
      if (this.#stopped.aborted || !lease.mayBegin(index)) {
        break;
      }
      if (event.event === "transaction") {
        this.#start(lease, index, event);
      } else {
        await reportEvent(event, this.#consumer.client.options);
        lease.results.acknowledge(index);
      }
    }
  }

  #start(lease: Lease, index: number, fields: TransactionFields): void {
    this.#worker.running += 1;
    lease.addUser();
    lease.begun.add(index);
    this.#handle(lease, index, fields)
      .catch((error: unknown) => this.#abort(error))
      .then(() => {
        this.#worker.running -= 1;
        this.#release(lease);
        this.#onHandlerEnd?.();
      });
  }

  async #handle(lease: Lease, index: number, fields: TransactionFields): Promise<void> {
    const { parkAfter, backoffMs = BACKOFF_MS } = this.#consumer.client.options;
    const delivery: Delivery = { ...lease.delivery };
    const transaction = new Transaction(fields, delivery);
    const outcome = await this.#runner.run(transaction, delivery, () => this.#endProblem());
    if (outcome.kind === "processed") {
      // Later transactions of the batch may be erased too.
      lease.isClosed ||= !!delivery.isErased;
      lease.results.acknowledge(index);
    } else if (outcome.kind === "postponed") {
      lease.isClosed = true;
      lease.begun.delete(index);
      this.#worker.problem = `the database fails: ${outcome.reason}`;
      this.endpoint.warnRarely(`the database fails, and is tried again: ${outcome.reason}`);
      await pause(backoffMs, this.#stopped);
    } else {
      lease.isClosed ||= this.#worker.isOrdered;
      warnOfFailure(this.cursor, [transaction], outcome.reason);
      if (!parkAfter) {
        // Without parking, the peer repeats a transaction as soon as it learns of the failure.
        await pause(backoffMs, this.#stopped);
      }
      lease.results.fail(index, outcome.reason);
    }
  }

  #release(lease: Lease): void {
    lease.removeUser();
    if (lease.isFinished) {
      this.#consumer.wake();
    }
  }

  #endProblem(): void {
    this.#worker.problem = "";
    if (this.#worker.hasSolvedProblem) {
      this.#consumer.wake();
    }
  }

  async #awaitFewerThan(handlers: number): Promise<void> {
    while (this.#worker.running >= handlers) {
      await new Promise<void>((resolve) => {
        this.#onHandlerEnd = resolve;
      });
    }
  }

  #abort(error: unknown): void {
    this.#errors.push(error);
    this.#failure.abort();
  }
}
