/** Takes the batches of a cursor, extends their leases and reports their results, for all ways to consume. */

import { setImmediate } from "node:timers/promises";
import { FAILOVER_PERIOD_MS } from "./connection.js";
import { type CursorClient, isFilterConflict, type Take } from "./cursor-client.js";
import { Unavailable } from "./errors.js";
import { Keeper } from "./keeper.js";
import type { Lease } from "./lease.js";
import { delayAbort, pause } from "./signals.js";

/** How long a consumer that ends tries to return its batches. */
const LEAVE_PATIENCE_MS = 1_000;
/** A cancelled request may still be answered for so long. A batch that is on its way would otherwise stay leased. Guess. */
const CANCEL_GRACE_MS = 500;
/** Twice the time for which the peer remembers the filter of a consumer that has gone. */
const CONFLICT_PATIENCE_MS = 10_000;
/** The pause between takes while other consumers use the cursor with another filter. */
const CONFLICT_PAUSE_MS = 500;
/** How often a batch is resumed in vain before it counts as lost. */
const RESUMPTIONS_MAX = 3;

/**
 * Uses one connection, because behind a Service a second one may lead to a peer that does not know the leases. It belongs to
 * `take` and `leave` while they run, and between them to the keeper.
 */
export class Consumer {
  /** The batches whose final results the peer has not got yet. */
  readonly #held = new Set<Lease>();
  /** The peer may not know the batches of a worker. */
  #mustResume = false;
  #keeper: Keeper | undefined;

  constructor(readonly client: CursorClient) {
    if (client.worker) {
      client.connection.holdsBatch = () => this.#listClaimed().length > 0;
    }
  }

  /**
   * Returns the next batch. Undefined: the time is over, or the signal has aborted. Without `untilMs`, it waits through any
   * outage. An anonymous consumer holds one batch at a time, so this finishes its previous one.
   */
  async take(size: number, untilMs = Infinity): Promise<Lease | undefined> {
    const { signal } = this.client.options;
    if (signal?.aborted) {
      return undefined;
    }
    using grace = delayAbort(signal, CANCEL_GRACE_MS);
    try {
      await this.#keeper?.stop(grace.signal);
      if (!this.client.worker) {
        this.#finishAll();
      }
      return await this.#awaitBatch({ size, untilMs, signal: grace.signal });
    } finally {
      if ([...this.#held].some((lease) => !lease.isFinished)) {
        this.#keeper = new Keeper(this.#measureIdleMs.bind(this), this.#keep.bind(this));
      }
    }
  }

  /** Sends a finished batch or a solved problem soon. If `take` is called in the same tick, one request does both. */
  wake(): void {
    this.#keeper?.wake();
  }

  /** Reports the results of all batches. What is not processed goes to a consumer at once instead of after the lease. */
  async leave(): Promise<void> {
    const { connection, options } = this.client;
    await this.#keeper?.stop(options.signal?.aborted ? AbortSignal.timeout(CANCEL_GRACE_MS) : undefined);
    this.#finishAll();
    while (this.#held.size > 0) {
      await connection
        .retry({ patienceMs: LEAVE_PATIENCE_MS }, () => this.#attempt({ size: 0 }))
        .catch(() => this.#giveUp(true));
    }
  }

  async close(): Promise<void> {
    await this.leave();
    this.client.connection.close();
    // Warnings are printed with the next tick, which an uncaught error of the caller would prevent.
    await setImmediate();
  }

  async #awaitBatch(take: Take & { untilMs: number }): Promise<Lease | undefined> {
    const { connection, cursor, options, worker } = this.client;
    const { signal } = options;
    const measureLeftMs = () => take.untilMs - performance.now();
    const canRepeat = () => !connection.isStandby || measureLeftMs() > 0;
    for (let conflictSinceMs = 0; !signal?.aborted;) {
      // Even a short fetch must find the peer that serves its cursor.
      const patienceMs = Math.max(measureLeftMs(), connection.endpoint.tls ? FAILOVER_PERIOD_MS : 0);
      try {
        await this.#leaveLonePeer();
        const lease = await connection.retry({ patienceMs, signal, canRepeat }, () => this.#attempt(take));
        if (lease || measureLeftMs() <= 0) {
          return lease;
        }
        conflictSinceMs = 0;
      } catch (error) {
        if (signal?.aborted) {
          break;
        }
        conflictSinceMs ||= performance.now();
        if (
          !isFilterConflict(error) ||
          (!worker && performance.now() - conflictSinceMs > CONFLICT_PATIENCE_MS)
        ) {
          throw error;
        }
        // The finished batches stay, because a take for no events may succeed where one for events is refused.
        this.#giveUp(false);
        connection.endpoint.warnRarely(`waiting for cursor ${cursor}`, `: ${error.message}`);
        await pause(CONFLICT_PAUSE_MS, signal);
      }
    }
    return undefined;
  }

  /** A worker takes its batches along to a linked peer, and another consumer returns them first. */
  #leaveLonePeer(): Promise<void> {
    return this.client.connection.preferLinkedPeer(async () => {
      if (this.client.worker) {
        this.#mustResume = true;
      } else {
        await this.leave();
      }
    });
  }

  #measureIdleMs(): number {
    if (this.#mustResume || this.client.worker?.hasSolvedProblem) {
      return 0;
    }
    return Math.min(...Array.from(this.#held, (lease) => lease.timeToRequestMs));
  }

  /** Sends the requests that are due. Only a worker retries at once, because the next peer waits just briefly for it to resume. */
  async #keep(pauses: AbortSignal, requests: AbortSignal): Promise<void> {
    const { connection, worker } = this.client;
    const patience = worker ? { patienceMs: Infinity } : { patienceMs: 0, needsThisPeer: true };
    try {
      if (worker) {
        await this.#leaveLonePeer();
      }
      await connection.retry({ ...patience, signal: pauses }, () =>
        this.#attempt({ size: 0, signal: requests }),
      );
    } catch {
      if (!pauses.aborted) {
        this.#giveUp(true);
      }
    }
  }

  /** Sends the requests that are due, and then the wanted take. It returns early if a batch must be resumed first. */
  async #attempt(wanted: Take): Promise<Lease | undefined> {
    const { connection, worker } = this.client;
    const { signal } = wanted;
    try {
      if (this.#mustResume) {
        // The peer learns which transactions the worker has begun, so that no other worker gets them.
        for (const lost of await this.client.resume(this.#listClaimed(), signal)) {
          this.#lose(lost);
        }
        this.#mustResume = false;
      }
      let done: Lease | undefined;
      for (const lease of this.#held) {
        if (lease.isFinished && !done) {
          // A take reports one batch.
          done = lease;
        } else if (lease.isFinished) {
          await this.#exchange({ size: 0, signal }, lease);
        } else if (lease.timeToRequestMs <= 0) {
          await this.#extend(lease, signal);
        }
        if (this.#mustResume) {
          return undefined;
        }
      }
      return wanted.size !== 0 || done || worker?.hasSolvedProblem
        ? await this.#exchange(wanted, done)
        : undefined;
    } catch (error) {
      this.#mustResume ||=
        !!worker && error instanceof Unavailable && !connection.isThrottled && !signal?.aborted;
      throw error;
    }
  }

  async #extend(lease: Lease, signal: AbortSignal | undefined): Promise<void> {
    if (await lease.extend(signal)) {
      lease.refusals = 0;
    } else {
      this.#noteRefusal(lease);
    }
  }

  /** Sends one take, and returns the batch that it has leased, if any. */
  async #exchange(take: Take, done: Lease | undefined): Promise<Lease | undefined> {
    const others = this.#listClaimed().filter((lease) => lease !== done);
    const answer = await this.client.take(take, done, others).catch((error: unknown) => {
      if (done && take.size > 0 && (take.signal?.aborted || isFilterConflict(error))) {
        // The peer has probably got the acknowledgement, and will refuse a second one.
        done.isReported = true;
      }
      throw error;
    });
    if (done && answer.acknowledged) {
      this.#held.delete(done);
    }
    const unknown = done && !answer.acknowledged ? [done] : answer.resume ? others : [];
    for (const lease of unknown) {
      this.#noteRefusal(lease);
    }
    if (take.size === 0 || answer.events.length === 0) {
      return undefined;
    }
    const lease = this.client.toLease(answer);
    this.#held.add(lease);
    return lease;
  }

  #listClaimed(): Lease[] {
    return [...this.#held].filter((lease) => lease.isClaimed);
  }

  #finishAll(): void {
    for (const lease of this.#held) {
      lease.finish();
    }
  }

  /** The peer does not know the batch. */
  #noteRefusal(lease: Lease): void {
    lease.refusals += 1;
    if (this.client.worker && lease.refusals <= RESUMPTIONS_MAX && !lease.isReported) {
      this.#mustResume = true;
    } else {
      this.#lose(lease);
    }
  }

  /** Loses all batches if they could not be resumed, and otherwise perhaps the finished ones. */
  #giveUp(includesFinished: boolean): void {
    for (const lease of this.#held) {
      if (this.#mustResume || (includesFinished && lease.isFinished)) {
        this.#lose(lease);
      }
    }
    this.#mustResume = false;
  }

  /** An unfinished batch stays for one attempt to report it, because a peer may accept results after it has refused an extension. */
  #lose(lease: Lease): void {
    lease.reportLoss();
    if (lease.isFinished) {
      this.#held.delete(lease);
    }
  }
}
