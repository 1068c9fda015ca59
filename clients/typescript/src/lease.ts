/** A batch that a consumer works on, and the timer that extends its lease. */

import type { Connection } from "./connection.js";
import { Refused, Unavailable } from "./errors.js";

/** It bounds the work that is repeated after a crash, because each extension saves the progress. */
const EXTEND_PAUSE_MS_MAX = 2_000;
/** What the peer keeps of a reason. */
const REASON_CHARS_MAX = 200;

export interface Terms {
  cursor: string;
  batch: string;
  /** The peer accepts `failed` and `reason`; peers before 0.2.0 refuse them. */
  countsAttempts: boolean;
  leaseMs: number;
  workMaxMs: number;
}

export function cursorPath(cursor: string): string {
  return `/v1/cursors/${encodeURIComponent(cursor)}`;
}

/** Is extended in the background, which has the connection until `stop` resolves. */
export class Lease {
  /** How many events after the processed ones have failed if the work ends now, and why. */
  failed = 0;
  reason = "";
  isReported = false;
  #processed = 0;
  #extendedMs = performance.now();
  #progressedMs = performance.now();
  #timer: NodeJS.Timeout | undefined;
  #extending: Promise<void> | undefined;

  constructor(
    readonly connection: Connection,
    readonly terms: Terms,
  ) {
    this.#schedule();
  }

  advance(events: number): void {
    this.#processed += events;
    this.#progressedMs = performance.now();
    this.failed = 0;
  }

  /** Whether it is lost, or was not extended in time, as when the program blocks the event loop. */
  isAtRisk(): boolean {
    return performance.now() - this.#extendedMs > this.terms.leaseMs / 2;
  }

  async stop(): Promise<void> {
    await this.#extending;
    clearTimeout(this.#timer);
  }

  /** The parameters of a take that acknowledge the batch. */
  done(): string {
    const query = new URLSearchParams({ done: this.terms.batch, processed: `${this.#processed}` });
    if (this.terms.countsAttempts) {
      query.set("failed", `${this.failed}`);
      if (this.failed > 0) {
        query.set("reason", this.reason.slice(0, REASON_CHARS_MAX));
      }
    }
    return `&${query}`;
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
    const extend = () => {
      this.#extending = this.#extend().then((goesOn) => (goesOn ? this.#schedule() : undefined));
    };
    this.#timer = setTimeout(extend, Math.min(this.terms.leaseMs / 3, EXTEND_PAUSE_MS_MAX)).unref();
  }

  /** Returns whether to extend again. */
  async #extend(): Promise<boolean> {
    const { cursor, batch, leaseMs, workMaxMs } = this.terms;
    const beganMs = performance.now();
    if (beganMs - this.#progressedMs > workMaxMs) {
      process.emitWarning(
        `the lease is no longer extended, because the work makes no progress: cursor ${cursor}`,
      );
      return false;
    }
    const path = `${cursorPath(cursor)}/extend?batch=${batch}&lease=${leaseMs}&processed=${this.#processed}`;
    let extended = false;
    try {
      const attempt = () => this.connection.json<{ extended: boolean }>("extended", { method: "POST", path });
      ({ extended } = await this.connection.retry({ patienceMs: 0 }, attempt));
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
}
