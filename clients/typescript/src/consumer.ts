/** Takes one batch after another for `fetch` and for the program's own loops, and acknowledges each with the next take. */

import { setImmediate } from "node:timers/promises";
import type { Connection, Patience } from "./connection.js";
import { Unavailable } from "./errors.js";
import type { Lease } from "./lease.js";
import { LinkedController, pause } from "./signals.js";
import {
  CANCEL_GRACE_MS,
  CONFLICT_PAUSE_MS,
  explainOldPeer,
  isFilterConflict,
  LEAVE_PATIENCE_MS,
  type TakeAnswer,
  Taker,
  type TakerOptions,
} from "./take.js";

/** Twice the time for which the peer remembers the filter of a consumer that has gone. */
const CONFLICT_PATIENCE_MS = 10_000;

/** One of the consumers of a cursor. It holds one batch at a time, and extends its lease in the background. */
export class Consumer {
  readonly #taker: Taker;
  /** That of the last batch, unless it was empty. */
  #lease: Lease | undefined;
  #timer: NodeJS.Timeout | undefined;
  #extending: Promise<void> | undefined;

  constructor(
    readonly connection: Connection,
    cursor: string,
    readonly options: TakerOptions,
  ) {
    this.#taker = new Taker(connection, cursor, options);
  }

  /** Sends the results of the last batch, and takes the next one. Undefined: nothing has come, or the signal has aborted. */
  async take(
    size: number,
    untilMs = Infinity,
    patience: Patience = { patienceMs: Infinity },
  ): Promise<Lease | undefined> {
    const { signal } = this.options;
    await this.#stopExtending();
    await this.connection.preferLinkedPeer(() => this.finishBatch());
    for (let conflictSinceMs = 0; !signal?.aborted; await pause(CONFLICT_PAUSE_MS, signal)) {
      try {
        this.#lease = this.#taker.toLease(await this.#request(size, untilMs, { ...patience, signal }));
        this.#scheduleExtension();
        return this.#lease;
      } catch (error) {
        conflictSinceMs ||= performance.now();
        if (isFilterConflict(error) && performance.now() - conflictSinceMs < CONFLICT_PATIENCE_MS) {
          this.#taker.warnOfConflict(error);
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
      await this.#stopExtending();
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
    const grace = new LinkedController([patience.signal], CANCEL_GRACE_MS);
    const attempt = () =>
      this.#taker.send({
        size,
        waitMsMax: untilMs - performance.now(),
        done: this.#lease,
        signal: grace.signal,
      });
    const answer = await this.connection.retry(patience, attempt).finally(() => grace.release());
    if (!answer.acknowledged) {
      this.#lease?.reportLoss();
    }
    return answer;
  }

  #scheduleExtension(): void {
    const lease = this.#lease;
    if (lease?.isRenewed) {
      const extend = () => {
        this.#extending = this.#extend(lease).then(() => this.#scheduleExtension());
      };
      this.#timer = setTimeout(extend, Math.max(lease.extensionDueMs - performance.now(), 0)).unref();
    }
  }

  /** Frees the connection for a take. */
  async #stopExtending(): Promise<void> {
    await this.#extending;
    clearTimeout(this.#timer);
    if (this.#lease?.hasSeveralReasons) {
      await this.#extend(this.#lease);
    }
  }

  async #extend(lease: Lease): Promise<void> {
    const isHeld = await this.connection
      .retry({ patienceMs: 0, needsThisPeer: true }, () => lease.extend())
      .catch((error: unknown) => error instanceof Unavailable);
    if (!isHeld) {
      lease.reportLoss();
    }
  }
}
