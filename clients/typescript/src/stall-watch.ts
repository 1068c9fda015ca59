/** Warns when the program has stood still for so long that a lease has expired. */

import type { Endpoint } from "./endpoint.js";

/** Has a timer of its own, because a late extension alone could also be the fault of the peer. */
export class StallWatch {
  readonly #timer: NodeJS.Timeout;
  #checkedMs = performance.now();
  #isStopped = false;

  constructor(
    readonly endpoint: Endpoint,
    readonly terms: { cursor: string; leaseMs: number },
    periodMs: number,
  ) {
    this.#timer = setInterval(() => this.#check(), periodMs).unref();
  }

  /** Checks a last time, because a handler that has blocked the event loop can end before the timer runs. */
  stop(): void {
    if (!this.#isStopped) {
      this.#isStopped = true;
      clearInterval(this.#timer);
      this.#check();
    }
  }

  #check(): void {
    const { cursor, leaseMs } = this.terms;
    const stalledMs = Math.round(performance.now() - this.#checkedMs);
    this.#checkedMs = performance.now();
    if (stalledMs > leaseMs) {
      this.endpoint.warnRarely(
        `a lease of cursor ${cursor} has expired, because the event loop was blocked or the process was paused`,
        ` for about ${stalledMs} ms. Another consumer may have begun the same transactions: move long work to a worker thread, or raise leaseMs (${leaseMs})`,
      );
    }
  }
}
