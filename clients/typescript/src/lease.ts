/** A batch that a consumer holds: which of its events have begun, their results, and how long the peer reserves it. */

import type { Connection } from "./connection.js";
import { cursorPath } from "./cursor.js";
import { Refused } from "./errors.js";
import type { EventFields } from "./events.js";
import { Results } from "./results.js";
import { StallWatch } from "./stall-watch.js";
import type { Delivery } from "./transaction.js";

/** It bounds the work that is repeated after a crash, because each extension saves the progress. */
const EXTEND_PAUSE_MS_MAX = 2_000;

export interface Terms {
  cursor: string;
  batch: string;
  leaseMs: number;
  workMaxMs: number;
}

/** The consumer that has taken the batch calls `extend` when that is due. */
export class Lease {
  readonly results: Results;
  /** The indexes of the transactions whose handlers have begun. */
  readonly begun = new Set<number>();
  /** No further event may begin. The rest comes again from the peer. */
  isClosed = false;
  /** How often in a row a peer has not known the batch. */
  refusals = 0;
  /** No warning of its loss is due any more, and it is not resumed. */
  isReported = false;
  /** Counts the loop that begins its events, and each running handler. */
  #users = 1;
  readonly #extendPauseMs: number;
  readonly #stallWatch: StallWatch;
  #isLost = false;
  /** False once the lease is lost, or the work makes no progress. */
  #isRenewed = true;
  /** Once an extension has used `results`, all later requests for this batch do. */
  #usesCharacters = false;
  #extendedMs = performance.now();
  /** When the last extension ended, with or without success. */
  #attemptedMs = performance.now();

  constructor(
    readonly connection: Connection,
    readonly terms: Terms,
    readonly events: EventFields[],
    /** What all transactions of the batch share. */
    readonly delivery: Readonly<Delivery>,
  ) {
    this.results = new Results(events.length);
    this.#extendPauseMs = Math.min(terms.leaseMs / 3, EXTEND_PAUSE_MS_MAX);
    this.#stallWatch = new StallWatch(connection.endpoint, terms, this.#extendPauseMs);
  }

  addUser(): void {
    this.#users += 1;
  }

  removeUser(): void {
    this.#users -= 1;
    if (this.isFinished) {
      this.finish();
    }
  }

  finish(): void {
    this.#users = 0;
    this.#stallWatch.stop();
  }

  /** No event runs or will begin, so the results can be reported. */
  get isFinished(): boolean {
    return this.#users === 0;
  }

  /** The time until the batch must be extended or reported. */
  get timeToRequestMs(): number {
    if (this.isFinished) {
      return 0;
    }
    const pauseMs = this.#isRenewed ? this.#extendPauseMs : Infinity;
    return this.#attemptedMs + pauseMs - performance.now();
  }

  /** False for a lost batch, and for one without progress, which is left to other workers until it is finished. */
  get isClaimed(): boolean {
    return this.#isRenewed || (this.isFinished && !this.#isLost);
  }

  /** A take carries only one reason, so an extension must send failures with different reasons first. */
  get hasSeveralReasons(): boolean {
    return this.results.unsentReasons.length > 1;
  }

  /**
   * The rest of the batch is asked for again if another consumer may get it: the lease was not extended in time, as when the
   * program blocks the event loop, or is that of a peer which the other peers have lost.
   */
  mayBegin(index: number): boolean {
    const isAtRisk =
      performance.now() - this.#extendedMs > this.terms.leaseMs / 2 || this.connection.shouldMove;
    return !this.isClosed && (index === 0 || !isAtRisk);
  }

  /** For each event, the id of a begun transaction or an empty string. A failure that a peer has accepted must not count twice. */
  closeAndListBegun(): string[] {
    this.isClosed = true;
    return this.events.map((event, index) =>
      event.event === "transaction" && this.begun.has(index) && !this.results.isFailureSent(index)
        ? event.id
        : "",
    );
  }

  /** The parameters of a take that end the batch. */
  done(): string {
    const { results } = this;
    const parameters =
      this.#usesCharacters || !results.fitsCounts ? results.toCharacters() : results.toCounts();
    return `&${new URLSearchParams({ done: this.terms.batch, ...parameters })}`;
  }

  /** Gives the lease up, with a warning. */
  reportLoss(): void {
    this.#isRenewed = false;
    this.#isLost = true;
    this.isClosed = true;
    if (!this.isReported) {
      process.emitWarning(
        `the lease of a batch is lost, so its transactions may come again: cursor ${this.terms.cursor}`,
      );
    }
    this.isReported = true;
  }

  /** Makes one attempt to extend the lease and to save the results so far. Returns false if the peer does not know the batch. */
  async extend(signal: AbortSignal | undefined): Promise<boolean> {
    const { cursor, workMaxMs } = this.terms;
    const beganMs = performance.now();
    if (beganMs - this.results.changedAtMs > workMaxMs) {
      process.emitWarning(
        `the lease is no longer extended, because the work makes no progress: cursor ${cursor}`,
      );
      this.#isRenewed = false;
      return true;
    }
    try {
      const isExtended = await this.#sendExtension(signal);
      this.#extendedMs = isExtended ? beganMs : Number.NEGATIVE_INFINITY;
      return isExtended;
    } catch (error) {
      if (!(error instanceof Refused)) {
        throw error;
      }
      // The token may be renewed before the next extension.
      return error.status === 401;
    } finally {
      this.#attemptedMs = performance.now();
    }
  }

  async #sendExtension(signal: AbortSignal | undefined): Promise<boolean> {
    const { connection, results, terms } = this;
    this.#usesCharacters ||= !results.isPrefix;
    const [reason, ...otherReasons] = results.unsentReasons;
    const progress = this.#usesCharacters
      ? results.toCharacters(reason)
      : { processed: `${results.processed}` };
    const query = new URLSearchParams({ batch: terms.batch, lease: `${terms.leaseMs}ms`, ...progress });
    const path = `${cursorPath(terms.cursor)}/extend?${query}`;
    const { extended } = await connection.json<{ extended: boolean }>("extended", {
      method: "POST",
      path,
      signal,
    });
    if (!extended || !("results" in progress)) {
      return extended;
    }
    results.noteSent(progress.results);
    return otherReasons.length === 0 || this.#sendExtension(signal);
  }
}
