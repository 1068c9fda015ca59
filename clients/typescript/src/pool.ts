/** Connections that are kept between calls, because a TLS handshake takes longer than a submission. */

import { Connection } from "./connection.js";
import type { Endpoint } from "./endpoint.js";

/** Guess: the submissions that a busy publisher makes at a time. */
const IDLE_MAX = 256;

/** Gives each call a connection of its own. Idle ones do not keep the process alive. */
export class Pool {
  readonly #idle: { connection: Connection; sinceMs: number }[] = [];

  constructor(readonly endpoint: Endpoint) {}

  async use<T>(work: (connection: Connection) => Promise<T>): Promise<T> {
    const connection = this.acquire();
    try {
      const result = await work(connection);
      this.release(connection);
      return result;
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  acquire(): Connection {
    return this.#takeIdle() ?? new Connection(this.endpoint);
  }

  release(connection: Connection): void {
    if (this.#idle.length < IDLE_MAX) {
      this.#idle.push({ connection, sinceMs: performance.now() });
    } else {
      connection.close();
    }
  }

  close(): void {
    for (const { connection } of this.#idle.splice(0)) {
      connection.close();
    }
  }

  #takeIdle(): Connection | undefined {
    if ((this.#idle.at(-1)?.sinceMs ?? 0) < this.endpoint.failedAtMs) {
      this.close();
    }
    return this.#idle.pop()?.connection;
  }
}
