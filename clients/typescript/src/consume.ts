/** The loop of `consume`: gives the transactions of one or more batches to a limited number of running handlers. */

import { setImmediate } from "node:timers/promises";
import { Connection } from "./connection.js";
import {
  BACKOFF_MS,
  BATCH_SIZE,
  Consumer,
  type ConsumerOptions,
  LEASE_MS,
  type SubscribeOptions,
} from "./consumer.js";
import { type ConnectionOf, Database, type DatabaseSource } from "./database.js";
import type { Endpoint } from "./endpoint.js";
import { checkCount } from "./errors.js";
import { reportEvent, warnOfFailure } from "./events.js";
import { HandlerRunner } from "./handler.js";
import type { Lease } from "./lease.js";
import { LinkedController, pause } from "./signals.js";
import { type Delivery, Transaction, type TransactionFields } from "./transaction.js";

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
  /** The most transactions that are taken from the peer at a time: 100 by default. */
  size?: number;
}

/** A batch whose handlers have been started in part or in full. */
interface BatchWork {
  lease: Lease;
  running: Set<Promise<void>>;
  hasFailure: boolean;
  /** The transactions that are not begun go back to the peer. */
  isAbandoned: boolean;
}

export class Dispatcher<Source extends DatabaseSource | undefined> {
  readonly #runner: HandlerRunner;
  readonly #options: ConsumerOptions & { concurrency: number; size: number };
  readonly #stop: LinkedController;
  /** Consumers without a batch. */
  readonly #idle: Consumer[] = [];
  /** Earlier batches whose last handlers are running, or whose results are being sent. */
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
    this.#stop = new LinkedController([options.signal, closed]);
    const isOrdered = concurrency === 1 && !parkAfter;
    this.#options = {
      ...options,
      concurrency,
      size,
      leaseMs,
      isOrdered,
      conflictPatienceMs: Infinity,
      signal: this.#stop.signal,
    };
  }

  async run(): Promise<void> {
    let consumer = this.#findConsumer();
    try {
      while (!this.#stop.signal.aborted) {
        const lease = await consumer.take(this.#options.size);
        const running = lease && (await this.#dispatch(lease));
        if (running?.size) {
          this.#finishLater(consumer, running);
          consumer = this.#findConsumer(consumer.connection.address);
        }
      }
    } catch (error) {
      this.#abort(error);
    }
    await this.#awaitFewerThan(1);
    await consumer.close();
    await Promise.all(this.#finishing);
    await Promise.all(this.#idle.map((idle) => idle.close()));
    this.#stop.release();
    if (this.#errors.length > 0) {
      throw this.#errors[0];
    }
  }

  /** Starts the handlers of a batch. Once there is room for a further handler, it returns those that still run. */
  async #dispatch(lease: Lease): Promise<Set<Promise<void>>> {
    const work: BatchWork = { lease, running: new Set(), hasFailure: false, isAbandoned: false };
    let turnBeganMs = performance.now();
    for (const [index, event] of lease.events.entries()) {
      await this.#awaitFewerThan(event.event === "transaction" ? this.#options.concurrency : 1);
      if (performance.now() - turnBeganMs > TURN_MS) {
        await setImmediate();
        turnBeganMs = performance.now();
      }
      if (work.hasFailure && (this.#options.isOrdered || !(await lease.acceptsResults()))) {
        break;
      }
      if (work.isAbandoned || this.#stop.signal.aborted || (index > 0 && lease.isAtRisk())) {
        break;
      }
      if (event.event === "transaction") {
        this.#start(work, index, event);
      } else {
        await reportEvent(event, this.#options);
        lease.results.acknowledge(index);
      }
    }
    await this.#awaitFewerThan(this.#options.concurrency);
    return work.running;
  }

  #start(work: BatchWork, index: number, fields: TransactionFields): void {
    this.#running += 1;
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
    const { parkAfter, backoffMs = BACKOFF_MS, signal } = this.#options;
    const delivery: Delivery = { ...work.lease.delivery };
    const transaction = new Transaction(fields, delivery);
    const outcome = await this.#runner.run(transaction, delivery);
    if (outcome.kind === "processed") {
      // Later transactions of the batch may be erased too.
      work.isAbandoned ||= !!delivery.isErased;
      work.lease.results.acknowledge(index);
    } else if (outcome.kind === "postponed") {
      work.isAbandoned = true;
      this.endpoint.warnRarely(`the database fails, and is tried again: ${outcome.reason}`);
      await pause(backoffMs, signal);
    } else {
      work.hasFailure = true;
      warnOfFailure(this.cursor, [transaction], outcome.reason);
      if (!parkAfter) {
        // Without parking, the peer repeats a transaction as soon as it learns of the failure.
        await pause(backoffMs, signal);
      }
      work.lease.results.fail(index, outcome.reason);
    }
  }

  #finishLater(consumer: Consumer, running: Set<Promise<void>>): void {
    const finishing = Promise.all(running).then(async () => {
      await consumer.finishBatch();
      this.#idle.push(consumer);
      this.#finishing.delete(finishing);
    });
    this.#finishing.add(finishing);
  }

  /** An idle consumer at another address is dropped, because its peer has probably failed. */
  #findConsumer(address?: string): Consumer {
    const idle = this.#idle.pop();
    if (idle && idle.connection.address === address) {
      return idle;
    }
    idle?.connection.close();
    return new Consumer(new Connection(this.endpoint, address), this.cursor, this.#options);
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
