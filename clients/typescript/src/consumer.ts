/** Takes the batches of a cursor, and acknowledges each with the next take. */

import { setImmediate } from "node:timers/promises";
import { ArrivingBatch } from "./arriving-batch.js";
import { type Connection, FAILOVER_WAIT_MS, type Patience } from "./connection.js";
import { cursorPath } from "./cursor.js";
import { Refused, refusesParameter } from "./errors.js";
import type { EventCallbacks, EventFields } from "./events.js";
import { Lease } from "./lease.js";
import { LinkedController, pause } from "./signals.js";

/** The default lease of `consume` and `fetch`. */
export const LEASE_MS = 30_000;
export const BACKOFF_MS = 1_000;
export const BATCH_SIZE = 100;
/** How long a peer without failover waits for the first transaction of a batch. */
const TAKE_WAIT_MS = 20_000;
/** How long a consumer that ends tries to return its batch. */
const LEAVE_PATIENCE_MS = 1_000;
/** A cancelled take may still be answered for so long. A batch that is on its way would otherwise stay leased. Guess. */
const CANCEL_GRACE_MS = 500;
/** Twice the time for which the peer remembers the filter of a consumer that has gone. */
const CONFLICT_PATIENCE_MS = 10_000;
const CONFLICT_PAUSE_MS = 500;
const NO_ERASURES = "this peer is older than 0.2.0 and reports no erasures: upgrade it";
const NO_PATTERNS = "this peer is older than 0.4.0 and has no register patterns: upgrade the peer";

export interface SubscribeOptions extends EventCallbacks {
  /** Selects registers by name. Without `register` and `registerPatterns`, all are read. */
  register?: string | string[];
  /**
   * Adds the registers that match a pattern, in which `*` stands for any text. `sales.*` matches only open registers, and
   * `example.org/sales.*` only private ones.
   */
  registerPatterns?: string | string[];
  /** Where a new cursor starts: `earliest`, `latest`, or a time such as `2026-01-31T12:00:00Z`. */
  start?: string;
  /**
   * Milliseconds after which the batch of a program that has died goes to another consumer of the cursor: 30 seconds by
   * default, and a minute for `subscribe` and `batches`. It is extended while the program works, unless that blocks the
   * event loop.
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

export interface ConsumerOptions extends SubscribeOptions {
  leaseMs: number;
  /** Asks for a batch only while no other batch of the cursor is leased. */
  isOrdered?: boolean;
  /** How long to wait while other consumers use the cursor with another filter. */
  conflictPatienceMs?: number;
}

/** The answer to a take. Peers of version 0.1.0 leave out what is optional. */
interface TakeAnswer {
  batch: string;
  acknowledged: boolean;
  cursor?: string;
  warning?: string;
  duplicateWindowMs?: number;
  events: EventFields[];
}

/** Peers before 0.3.0 name no field. */
function isFilterConflict(error: unknown): error is Refused {
  return (
    error instanceof Refused &&
    error.status === 409 &&
    (error.field === "cursor" || error.message.startsWith("the other consumers"))
  );
}

/** Asks for an upgrade if the peer is too old for an option. Returns any other error as it is. */
function explainOldPeer(error: unknown): unknown {
  if (refusesParameter(error, "registerPattern")) {
    return new Refused(400, NO_PATTERNS);
  }
  return refusesParameter(error, "erasures") ? new Refused(400, NO_ERASURES) : error;
}

/** One of the consumers of a cursor. It holds one batch at a time, because only its connection leads to that batch's peer. */
export class Consumer {
  readonly #takePath: string;
  /** That of the last batch, unless it was empty. */
  #lease: Lease | undefined;

  constructor(
    readonly connection: Connection,
    readonly cursor: string,
    readonly options: ConsumerOptions,
  ) {
    const { register = [], registerPatterns = [] } = options;
    const { start = "earliest", leaseMs, parkAfter, backoffMs = BACKOFF_MS } = options;
    const parking = parkAfter ? { parkAfter: `${parkAfter}`, backoff: `${backoffMs}` } : {};
    const query = new URLSearchParams({ from: start, lease: `${leaseMs}`, ...parking });
    for (const wanted of [register].flat()) {
      query.append("register", wanted);
    }
    for (const pattern of [registerPatterns].flat()) {
      query.append("registerPattern", pattern);
    }
    if (options.onErasure) {
      query.set("erasures", "true");
    }
    this.#takePath = `${cursorPath(cursor)}/take?${query}`;
  }

  /** Sends the results of the last batch, and takes the next one. Undefined: nothing has come, or the signal has aborted. */
  async take(
    size: number,
    untilMs = Infinity,
    patience: Patience = { patienceMs: Infinity },
  ): Promise<Lease | undefined> {
    const { signal, conflictPatienceMs = CONFLICT_PATIENCE_MS } = this.options;
    await this.#lease?.finish();
    await this.connection.preferLinkedPeer(() => this.finishBatch());
    for (let conflictSinceMs = 0; !signal?.aborted; await pause(CONFLICT_PAUSE_MS, signal)) {
      try {
        return this.#startLease(await this.#request(size, untilMs, { ...patience, signal }));
      } catch (error) {
        conflictSinceMs ||= performance.now();
        if (isFilterConflict(error) && performance.now() - conflictSinceMs < conflictPatienceMs) {
          this.connection.endpoint.warnRarely(`waiting for cursor ${this.cursor}`, `: ${error.message}`);
        } else if (!signal?.aborted) {
          throw explainOldPeer(error);
        }
        if (this.#lease) {
          // The peer has probably got the acknowledgement, and will refuse a second one.
          this.#lease.isReported = true;
        }
      }
    }
    return undefined;
  }

  /** Sends the results, and returns what is not processed, which then goes to a consumer at once instead of after the lease. */
  async finishBatch(): Promise<void> {
    const lease = this.#lease;
    if (lease) {
      await lease.finish();
      await this.#request(0, 0, { patienceMs: LEAVE_PATIENCE_MS }).catch(() => lease.reportLoss());
      this.#lease = undefined;
    }
  }

  async close(): Promise<void> {
    await this.finishBatch();
    this.connection.close();
    // Warnings are printed with the next tick, which an uncaught error of the caller would prevent.
    await setImmediate();
  }

  async #request(size: number, untilMs: number, patience: Patience): Promise<TakeAnswer> {
    const { connection } = this;
    const longestMs = size === 0 ? 0 : connection.endpoint.tls ? FAILOVER_WAIT_MS : TAKE_WAIT_MS;
    const grace = new LinkedController([patience.signal], CANCEL_GRACE_MS);
    const attempt = () => {
      const waitMs = Math.ceil(Math.min(Math.max(untilMs - performance.now(), 0), longestMs));
      const ordered =
        size > 0 && this.options.isOrdered && connection.mayUse("ordered") ? "&ordered=true" : "";
      const takeOver = size > 0 && connection.takesOver ? "&takeOver=true" : "";
      const path = `${this.#takePath}${ordered}&wait=${waitMs}&max=${size}${this.#lease?.done() ?? ""}${takeOver}`;
      const batch = new ArrivingBatch(connection, this.cursor, this.options.leaseMs);
      const onPart = (part: Buffer) => batch.notePart(part);
      return connection
        .json<TakeAnswer>("events", { method: "POST", path, waitMs, signal: grace.signal, onPart })
        .finally(() => batch.close());
    };
    const answer = await connection.retry(patience, attempt).finally(() => grace.release());
    if (!answer.acknowledged) {
      this.#lease?.reportLoss();
    }
    if (answer.warning) {
      connection.endpoint.warnRarely(answer.warning);
    }
    return answer;
  }

  #startLease({ batch, events, cursor = this.cursor, duplicateWindowMs = 0 }: TakeAnswer): Lease | undefined {
    const { leaseMs, workMaxMs = 3_600_000 } = this.options;
    const { endpoint, address } = this.connection;
    const terms = { cursor: this.cursor, batch, leaseMs, workMaxMs };
    const delivery = { endpoint, address, cursor, duplicateWindowMs };
    this.#lease = events.length > 0 ? new Lease(this.connection, terms, events, delivery) : undefined;
    return this.#lease;
  }
}
