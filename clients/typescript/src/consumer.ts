/** Takes the batches of a cursor, and acknowledges each with the next take. */

import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { Connection, FAILOVER_WAIT_MS } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import { Refused } from "./errors.js";
import { cursorPath, Lease } from "./lease.js";
import {
  Batch,
  type Delivery,
  type Erasure,
  type Gap,
  Missed,
  Transaction,
  type TransactionFields,
} from "./transaction.js";

/** How long a peer without failover waits for the first transaction of a batch. */
const TAKE_WAIT_MS = 20_000;
/** How long a consumer that ends tries to return its batch. */
const LEAVE_PATIENCE_MS = 1_000;
const TOO_OLD = "this peer is older than 0.2.0 and reports no erasures: upgrade it";

export interface SubscribeOptions {
  /** Only transactions of these registers. */
  register?: string | string[];
  /** Where a new cursor starts: `earliest`, `latest`, or a time such as `2026-01-31T12:00:00Z`. */
  start?: string;
  /** Gets each gap, which counts as processed when it has returned or resolved. Without it, transactions that were removed raise `Missed`. */
  onMissed?: (gap: Gap) => unknown;
  /** Gets each erasure. If it throws or rejects, the subscription ends with that error, and the erasure comes again. */
  onErasure?: (erasure: Erasure) => unknown;
  /**
   * Milliseconds after which the batch of a program that has died goes to another consumer of the cursor: a minute by
   * default. It is extended while the program works, unless that blocks the event loop.
   */
  leaseMs?: number;
  /** How long the lease is extended without progress, so that a program that hangs loses its batch: an hour by default. */
  workMaxMs?: number;
  /** Makes the peer retry a failed transaction alone, and park it after so many attempts. Without it, it is repeated for ever. */
  parkAfter?: number;
  /** The pause after a failure, which doubles with `parkAfter`: a second by default. */
  backoffMs?: number;
  /** Ends the subscription. */
  signal?: AbortSignal;
}

type GapFields =
  | { event: "gap"; from: number; to: number }
  | {
      event: "origin-gap";
      origin: string;
      fromSequence: number;
      toSequence: number;
      removed: boolean;
      register?: string;
    };

type ErasureFields = { event: "erasure"; issuedUnixMs: number } & Omit<Erasure, "issued">;

/** The answer to a take. Peers of version 0.1.0 leave out what is optional. */
interface Taken {
  batch: string;
  acknowledged: boolean;
  cursor?: string;
  warning?: string;
  duplicateWindowMs?: number;
  events: (({ event: "transaction" } & TransactionFields) | GapFields | ErasureFields)[];
}

/** One of the consumers of a cursor. */
export class Consumer {
  readonly #connection: Connection;
  readonly #takePath: string;
  readonly #leaseMs: number;
  readonly #backoffMs: number;
  /** That of the last batch, unless it was empty. */
  #lease: Lease | undefined;

  constructor(
    readonly endpoint: Endpoint,
    readonly cursor: string,
    readonly options: SubscribeOptions,
  ) {
    const { register = [], start = "earliest", leaseMs = 60_000, parkAfter, backoffMs = 1_000 } = options;
    const parking = parkAfter ? { parkAfter: `${parkAfter}`, backoff: `${backoffMs}` } : {};
    const query = new URLSearchParams({ from: start, lease: `${leaseMs}`, ...parking });
    for (const wanted of [register].flat()) {
      query.append("register", wanted);
    }
    if (options.onErasure) {
      query.set("erasures", "true");
    }
    this.#connection = new Connection(endpoint);
    this.#takePath = `${cursorPath(cursor)}/take?${query}`;
    this.#leaseMs = leaseMs;
    this.#backoffMs = backoffMs;
  }

  /** Takes batches of at most `size`, and yields runs of at most `runMax` transactions. */
  async *run(size: number, runMax: number): AsyncGenerator<Batch, void, undefined> {
    const { signal, workMaxMs = 3_600_000 } = this.options;
    try {
      while (!signal?.aborted) {
        const answer = await this.#take(size, Number.POSITIVE_INFINITY, signal).catch((error: unknown) => {
          if (!signal?.aborted) {
            throw refusesErasures(error) ? new Refused(400, TOO_OLD) : error;
          }
          if (this.#lease) {
            // The peer has probably got the acknowledgement, and will refuse a second one.
            this.#lease.isReported = true;
          }
        });
        if (answer?.events.length) {
          const countsAttempts = answer.events.some((event) => "attempt" in event);
          const terms = {
            cursor: this.cursor,
            batch: answer.batch,
            countsAttempts,
            leaseMs: this.#leaseMs,
            workMaxMs,
          };
          this.#lease = new Lease(this.#connection, terms);
          yield* this.#process(answer, this.#lease, runMax);
          await this.#lease.stop();
        }
      }
    } finally {
      await this.#leave();
    }
  }

  async #take(size: number, patienceMs: number, signal?: AbortSignal): Promise<Taken> {
    const waitMs = size === 0 ? 0 : this.endpoint.tls ? FAILOVER_WAIT_MS : TAKE_WAIT_MS;
    const take = `${this.#takePath}&wait=${waitMs}&max=${size}${this.#lease?.done() ?? ""}`;
    const answer = await this.#connection.retry({ patienceMs, signal }, () => {
      const path = this.#connection.takesOver && size > 0 ? `${take}&takeOver=true` : take;
      return this.#connection.json<Taken>("events", { method: "POST", path, waitMs, signal });
    });
    if (!answer.acknowledged) {
      this.#lease?.reportLoss();
    }
    if (answer.warning) {
      this.endpoint.warnRarely(answer.warning);
    }
    this.#lease = undefined;
    return answer;
  }

  async *#process(answer: Taken, lease: Lease, runMax: number): AsyncGenerator<Batch, void, undefined> {
    const { signal, parkAfter, onMissed, onErasure } = this.options;
    const { events, cursor = this.cursor, duplicateWindowMs = 0 } = answer;
    const { address } = this.#connection;
    for (let next = 0; next < events.length && !signal?.aborted; ) {
      const delivery: Delivery = { endpoint: this.endpoint, address, cursor, duplicateWindowMs, onces: [] };
      const batch = new Batch(delivery);
      let event = events[next];
      for (; event?.event === "transaction" && batch.length < runMax; event = events[next + batch.length]) {
        batch.push(new Transaction(event, delivery));
      }
      // The caller may change the array.
      const count = batch.length || 1;
      const isPrivate = batch.some((transaction) => transaction.private);
      if (batch.length > 0) {
        // An erased transaction is processed whatever the caller reports: no attempt can succeed.
        const isSkipped = () => delivery.isErased && count === 1;
        lease.failed = count;
        let hasLeft = true;
        try {
          yield batch;
          hasLeft = false;
        } finally {
          for (const once of delivery.onces?.splice(0) ?? []) {
            if (!(await once.finish(hasLeft)) && !hasLeft) {
              delivery.failure ??= "the consumer has left its loop over once";
            }
          }
          lease.reason = delivery.failure ?? "the consumer has left its loop";
          lease.failed = signal?.aborted && delivery.failure === undefined ? 0 : count;
          if (isSkipped()) {
            lease.advance(1);
          }
        }
        if (isSkipped()) {
          return;
        }
        if (delivery.failure !== undefined) {
          // The reason may quote a private body, and an erasure does not reach the log.
          const reason = isPrivate ? "(private)" : delivery.failure;
          const details = `cursor ${this.cursor}, count ${count}, reason: ${reason}`;
          process.emitWarning(`transactions have failed, and come again: ${details}`);
          await sleep(parkAfter ? 0 : this.#backoffMs, undefined, { signal }).catch(() => undefined);
          return;
        }
      } else if (event?.event === "erasure") {
        await reportErasure(event, onErasure);
      } else if (event && event.event !== "transaction") {
        await report(parseGap(event), onMissed);
      }
      lease.advance(count);
      next += count;
      if (lease.isAtRisk()) {
        // The rest is asked for again, so that two consumers do not work on it.
        return;
      }
    }
  }

  /** Returns what is not processed, which then goes to another consumer at once instead of after the lease. */
  async #leave(): Promise<void> {
    const lease = this.#lease;
    if (lease) {
      await lease.stop();
      await this.#take(0, LEAVE_PATIENCE_MS).catch(() => lease.reportLoss());
    }
    this.#connection.close();
    // Warnings are printed with the next tick, which an uncaught error of the caller would prevent.
    await setImmediate();
  }
}

function refusesErasures(error: unknown): boolean {
  return error instanceof Refused && error.status === 400 && error.message.includes("parameter 'erasures'");
}

async function reportErasure(event: ErasureFields, onErasure: SubscribeOptions["onErasure"]): Promise<void> {
  const { id, register, signer, issuedUnixMs, reason, transactions } = event;
  if (onErasure) {
    await onErasure({ id, register, signer, issued: new Date(issuedUnixMs), reason, transactions });
  } else {
    process.emitWarning(`erasure ${id} is skipped: pass onErasure in all consumers of the cursor`);
  }
}

function parseGap(event: GapFields): Gap {
  if (event.event === "gap") {
    return { first: event.from, last: event.to, final: true };
  }
  const { fromSequence: first, toSequence: last, origin, removed: final, register } = event;
  return { first, last, origin, final, ...(register ? { register } : {}) };
}

async function report(gap: Gap, onMissed: SubscribeOptions["onMissed"]): Promise<void> {
  if (onMissed) {
    await onMissed(gap);
  } else if (gap.final) {
    throw new Missed(gap);
  } else {
    process.emitWarning(`delayed, and perhaps lost: numbers ${gap.first} to ${gap.last} of ${gap.origin}`);
  }
}
