/** The loop of `consume`: gives the transactions of one or more batches to a limited number of running handlers. */

import { setImmediate } from "node:timers/promises";
import { Connection } from "./connection.js";
import { type ConnectionOf, Database, type DatabaseSource } from "./database.js";
import type { Endpoint } from "./endpoint.js";
import { checkCount } from "./errors.js";
import { reportEvent, warnOfFailure } from "./events.js";
import { HandlerRunner } from "./handler.js";
import { LinkedController, pause } from "./signals.js";
import { BACKOFF_MS, BATCH_SIZE, LEASE_MS, type SubscribeOptions, Taker } from "./take.js";
import { type Delivery, Transaction, type TransactionFields } from "./transaction.js";
import { type HeldBatch, Worker } from "./worker.js";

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

/** A batch whose handlers have been started in part or in full. */
interface BatchWork {
  batch: HeldBatch;
  running: Set<Promise<void>>;
  hasFailure: boolean;
}

export class Dispatcher<Source extends DatabaseSource | undefined> {
  readonly #runner: HandlerRunner;
  readonly #options: SubscribeOptions;
  readonly #stop: LinkedController;
  readonly #worker: Worker;
  /** Earlier batches whose last handlers are running. */
  readonly #finishing = new Set<Promise<void>>();
  readonly #errors: unknown[] = [];
  #running = 0;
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
    this.#stop = new LinkedController([options.signal, closed]);
    this.#options = { ...options };
    this.#worker = new Worker(new Taker(new Connection(endpoint), cursor, { ...options, leaseMs }), {
      slots: concurrency,
      size,
      isOrdered: concurrency === 1 && !parkAfter,
      countFreeSlots: () => concurrency - this.#running,
      signal: this.#stop.signal,
    });
  }

  async run(): Promise<void> {
    for (let batch = await this.#take(); batch; batch = await this.#take()) {
      const work: BatchWork = { batch, running: new Set(), hasFailure: false };
      await this.#dispatch(work).catch((error: unknown) => this.#abort(error));
      await this.#awaitFewerThan(this.#worker.options.slots);
      this.#finish(work);
    }
    await Promise.all(this.#finishing);
    await this.#worker.close();
    this.#stop.release();
    // Warnings are printed with the next tick, which an uncaught error of the caller would prevent.
    await setImmediate();
    if (this.#errors.length > 0) {
      throw this.#errors[0];
    }
  }

  #take(): Promise<HeldBatch | undefined> {
    return this.#worker.take().catch((error: unknown) => {
      this.#abort(error);
      return undefined;
    });
  }

  /** Starts the handlers of a batch as slots become free. */
  async #dispatch(work: BatchWork): Promise<void> {
    const { batch } = work;
    const { lease } = batch;
    let turnBeganMs = performance.now();
    for (const [index, event] of lease.events.entries()) {
      await this.#awaitFewerThan(event.event === "transaction" ? this.#worker.options.slots : 1);
      if (performance.now() - turnBeganMs > TURN_MS) {
        await setImmediate();
        turnBeganMs = performance.now();
      }
      if (work.hasFailure && (this.#worker.options.isOrdered || !lease.connection.acceptsResults)) {
        break;
      }
      if (batch.isClosed || this.#stop.signal.aborted || (index > 0 && lease.isAtRisk())) {
        break;
      }
      if (event.event === "transaction") {
        this.#start(work, index, event);
      } else {
        await reportEvent(event, this.#options);
        lease.results.acknowledge(index);
      }
    }
  }

  #start(work: BatchWork, index: number, fields: TransactionFields): void {
    this.#running += 1;
    work.batch.begun.add(index);
    const handling = this.#handle(work, index, fields)
      .catch((error: unknown) => this.#abort(error))
      .then(() => {
        work.running.delete(handling);
        this.#running -= 1;
        this.#onHandlerEnd?.();
      });
    work.running.add(handling);
  }

  async #handle(work: BatchWork, index: number, fields: TransactionFields): Promise<void> {
    const { parkAfter, backoffMs = BACKOFF_MS } = this.#options;
    const { batch } = work;
    const delivery: Delivery = { ...batch.lease.delivery };
    const transaction = new Transaction(fields, delivery);
    const outcome = await this.#runner.run(transaction, delivery, () => this.#worker.setProblem(""));
    if (outcome.kind === "processed") {
      // Later transactions of the batch may be erased too.
      batch.isClosed ||= !!delivery.isErased;
      batch.lease.results.acknowledge(index);
    } else if (outcome.kind === "postponed") {
      batch.isClosed = true;
      batch.begun.delete(index);
      this.#worker.setProblem(`the database fails: ${outcome.reason}`);
      this.endpoint.warnRarely(`the database fails, and is tried again: ${outcome.reason}`);
      await pause(backoffMs, this.#stop.signal);
    } else {
      work.hasFailure = true;
      warnOfFailure(this.cursor, [transaction], outcome.reason);
      if (!parkAfter) {
        // Without parking, the peer repeats a transaction as soon as it learns of the failure.
        await pause(backoffMs, this.#stop.signal);
      }
      batch.lease.results.fail(index, outcome.reason);
    }
  }

  /** Hands a batch back to the worker when its last handler has ended. */
  #finish({ batch, running }: BatchWork): void {
    if (running.size === 0) {
      this.#worker.finish(batch);
      return;
    }
    const finishing = Promise.all(running).then(() => {
      this.#worker.finish(batch);
      this.#finishing.delete(finishing);
    });
    this.#finishing.add(finishing);
  }

  async #awaitFewerThan(handlers: number): Promise<void> {
    while (this.#running >= handlers) {
      await new Promise<void>((resolve) => {
        this.#onHandlerEnd = resolve;
      });
    }
  }

  #abort(error: unknown): void {
    this.#errors.push(error);
    this.#stop.abort();
  }
}
