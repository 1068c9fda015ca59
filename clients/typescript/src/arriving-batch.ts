/** Extends the lease of a batch during its download, which on a slow line can take longer than the lease. */

import { Connection } from "./connection.js";
import { cursorPath } from "./cursor.js";
import { pause } from "./signals.js";

/** The peer names the batch within these bytes. */
const HEAD_BYTES = 64;
/** Extensions in the time of one lease. Each may wait in the buffers that the download fills. Guess. */
const EXTENSIONS_PER_LEASE = 10;

/** Uses a second connection, because the download occupies that of the consumer. */
export class ArrivingBatch {
  #head = "";
  #timer: NodeJS.Timeout | undefined;
  #ended: AbortController | undefined;

  constructor(
    readonly connection: Connection,
    readonly cursor: string,
    readonly leaseMs: number,
    /** The consumer's other batches, which are extended too. */
    readonly held: string[],
  ) {}

  notePart(part: Buffer): void {
    if (!this.#timer && this.#head.length < HEAD_BYTES) {
      this.#head += part.toString("latin1", 0, HEAD_BYTES);
      const batch = /^\{"batch":"([\w-]+)"/.exec(this.#head)?.[1];
      if (batch) {
        this.#timer = setTimeout(() => this.#extend(batch), this.leaseMs / EXTENSIONS_PER_LEASE);
      }
    }
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#ended?.abort();
  }

  async #extend(arriving: string): Promise<void> {
    this.#ended = new AbortController();
    const { signal } = this.#ended;
    const second = new Connection(this.connection.endpoint, this.connection.address);
    try {
      while (!signal.aborted) {
        for (const batch of [arriving, ...this.held]) {
          const path = `${cursorPath(this.cursor)}/extend?batch=${batch}&lease=${this.leaseMs}ms`;
          const attempt = () =>
            second.json<{ extended: boolean }>("extended", { method: "POST", path, signal });
          await second.retry({ patienceMs: this.leaseMs, signal, needsThisPeer: true }, attempt);
        }
        await pause(this.leaseMs / EXTENSIONS_PER_LEASE, signal);
      }
    } catch {
      // The consumer learns of a lost lease with its own next request.
    } finally {
      second.close();
    }
  }
}
