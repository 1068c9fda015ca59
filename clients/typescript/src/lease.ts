/** A batch that a consumer works on, and the timer that extends its lease. */

import type { Connection } from "./connection.js";
import { cursorPath } from "./cursor.js";
import { Refused, Unavailable } from "./errors.js";
import type { EventFields } from "./events.js";
import { Results } from "./results.js";
import type { Delivery } from "./transaction.js";

/** It bounds the work that is repeated after a crash, because each extension saves the progress. */
const EXTEND_PAUSE_MS_MAX = 2_000;

export interface Terms {
  cursor: string;
  batch: string;
  leaseMs: number;
  workMaxMs: number;
}

/** Is extended in the background, which has the connection until `finish` resolves. */
export class Lease {
  readonly results: Results;
  isReported = false;
  /** Once an extension has used `results`, all later requests for this batch do. */
  #prefersCharacters = false;
  #extendedMs = performance.now();
  #timer: NodeJS.Timeout | undefined;
  #extending: Promise<void> | undefined;

  constructor(
    readonly connection: Connection,
    readonly terms: Terms,
    readonly events: EventFields[],
    /** What all transactions of the batch share. */
    readonly delivery: Readonly<Delivery>,
  ) {
    this.results = new Results(events.length);
    this.#schedule();
  }

  /**
   * Whether another consumer may get the same events: the lease is lost, was not extended in time, as when the program
   * blocks the event loop, or is that of a peer which the other peers have lost.
   */
  isAtRisk(): boolean {
    return performance.now() - this.#extendedMs > this.terms.leaseMs / 2 || this.connection.shouldMove;
  }

  /** Whether the peer can acknowledge events that follow a failed one. The first call asks it, with an extension. */
  async acceptsResults(): Promise<boolean> {
    if (!this.connection.parameters.has("results")) {
      await this.#stop();
      this.#prefersCharacters = true;
      await this.#extendNow();
    }
    return this.connection.parameters.get("results") === true;
  }

  /** Ends the extensions. A take carries only one reason, so failures with different reasons are sent first. */
  async finish(): Promise<void> {
    await this.#stop();
    if (this.results.unsentReasons.length > 1 && this.connection.mayUse("results")) {
      await this.#extend();
    }
  }

  async #stop(): Promise<void> {
    await this.#extending;
    clearTimeout(this.#timer);
  }

  /** The parameters of a take that end the batch. */
  done(): string {
    const { results } = this;
    let parameters: Record<string, string>;
    if (this.connection.mayUse("results") && (this.#prefersCharacters || !results.fitsCounts)) {
      parameters = results.toCharacters();
    } else {
      // Peers before 0.2.0 count no attempts, and refuse `failed` and `reason`.
      const countsAttempts = this.events.some((event) => "attempt" in event);
      parameters = countsAttempts ? results.toCounts() : { processed: `${results.processed}` };
      if (results.hasLaterAcknowledgements) {
        this.connection.endpoint.warnRarely(
          "processed transactions come again, because peers before 0.3.0 acknowledge only the beginning of a batch: upgrade the peer",
        );
      }
    }
    return `&${new URLSearchParams({ done: this.terms.batch, ...parameters })}`;
  }

  reportLoss(): void {
    if (!this.isReported) {
      process.emitWarning(
        `the lease of a batch is lost, so its transactions may come again: cursor ${this.terms.cursor}`,
      );
    }
    this.isReported = true;
  }

  #schedule(): void {
    const pauseMs = Math.min(this.terms.leaseMs / 3, EXTEND_PAUSE_MS_MAX);
    this.#timer = setTimeout(() => this.#extendNow(), pauseMs).unref();
  }

  #extendNow(): Promise<void> {
    this.#extending = this.#extend().then((goesOn) => (goesOn ? this.#schedule() : undefined));
    return this.#extending;
  }

  /** Returns whether to extend again. */
  async #extend(): Promise<boolean> {
    const { cursor, workMaxMs } = this.terms;
    const beganMs = performance.now();
    if (beganMs - this.results.changedAtMs > workMaxMs) {
      process.emitWarning(
        `the lease is no longer extended, because the work makes no progress: cursor ${cursor}`,
      );
      return false;
    }
    let extended = false;
    try {
      extended = await this.connection.retry({ patienceMs: 0, needsThisPeer: true }, () =>
        this.#sendExtension(),
      );
    } catch (error) {
      const status = error instanceof Refused ? error.status : 0;
      // The token may be renewed. At a peer before 0.2.0, the lease runs to its end.
      if (error instanceof Unavailable || status === 401 || status === 404) {
        return status !== 404;
      }
    }
    this.#extendedMs = extended ? beganMs : Number.NEGATIVE_INFINITY;
    if (!extended) {
      this.reportLoss();
    }
    return extended;
  }

  async #sendExtension(): Promise<boolean> {
    const { connection, results, terms } = this;
    this.#prefersCharacters ||= !results.isPrefix;
    const usesCharacters = this.#prefersCharacters && connection.mayUse("results");
    const [reason, ...otherReasons] = results.unsentReasons;
    const progress = usesCharacters ? results.toCharacters(reason) : { processed: `${results.processed}` };
    const query = new URLSearchParams({ batch: terms.batch, lease: `${terms.leaseMs}`, ...progress });
    const path = `${cursorPath(terms.cursor)}/extend?${query}`;
    const { extended } = await connection.json<{ extended: boolean }>("extended", { method: "POST", path });
    if (!("results" in progress)) {
      return extended;
    }
    connection.parameters.set("results", true);
    results.noteSent(progress.results);
    return extended && otherReasons.length > 0 ? this.#sendExtension() : extended;
  }
}
