/** How long connecting may take. Connecting to a dead machine hangs, so the timeout is short. */

/** clients/README.md explains these times, which are the same in all client libraries. */
const SHORTEST_MS = 500;
const LONGEST_MS = 10_000;
const LONGEST_AFTER_IDLE_MS = 2_000;
/** Exceeds the longest pause between two attempts. */
const IDLE_AFTER_MS = 8_000;

/** Adapts to a slow network. All connections of a client share it. */
export class ConnectTimeout {
  #timeoutMs = SHORTEST_MS;
  #usedAtMs = 0;

  /** Returns the timeout. A long one is not kept while the client is idle, because its outage may be over. */
  beginAttempt(): number {
    const wasIdle = performance.now() - this.#usedAtMs > IDLE_AFTER_MS;
    this.#set(wasIdle ? Math.min(this.#timeoutMs, LONGEST_AFTER_IDLE_MS) : this.#timeoutMs);
    return this.#timeoutMs;
  }

  noteSuccess(elapsedMs: number): void {
    this.#set(4 * elapsedMs);
  }

  noteTimeout(timeoutMs: number): void {
    // Another connection may have measured the network meanwhile.
    if (this.#timeoutMs === timeoutMs) {
      this.#set(1.5 * timeoutMs);
    }
  }

  #set(timeoutMs: number): void {
    this.#timeoutMs = Math.min(Math.max(timeoutMs, SHORTEST_MS), LONGEST_MS);
    this.#usedAtMs = performance.now();
  }
}
