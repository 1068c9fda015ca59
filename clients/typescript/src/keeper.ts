/** Sends the requests of a consumer in the background while the program works on its batches. */

/** It does not keep the process alive while it is idle. */
export class Keeper {
  readonly #pauses = new AbortController();
  readonly #requests = new AbortController();
  readonly #loop: Promise<void>;
  /** Makes the keeper measure the idle time again. */
  wake = (): void => undefined;

  constructor(
    /** The time until a request is due. */
    readonly measureIdleMs: () => number,
    /** Stops retrying when `pauses` aborts, and ends its request when `requests` does. It never rejects. */
    readonly send: (pauses: AbortSignal, requests: AbortSignal) => Promise<void>,
  ) {
    this.#loop = this.#run();
  }

  /** Waits for the answer to a running request, unless `signal` aborts first. */
  async stop(signal: AbortSignal | undefined): Promise<void> {
    const abort = () => this.#requests.abort();
    signal?.addEventListener("abort", abort);
    this.#pauses.abort();
    this.wake();
    await this.#loop;
    signal?.removeEventListener("abort", abort);
  }

  async #run(): Promise<void> {
    while (!this.#pauses.signal.aborted) {
      const idleMs = this.measureIdleMs();
      await (idleMs > 0 ? this.#sleep(idleMs) : this.send(this.#pauses.signal, this.#requests.signal));
    }
  }

  async #sleep(durationMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.wake = resolve;
    const timer = durationMs < Infinity ? setTimeout(resolve, durationMs).unref() : undefined;
    await promise;
    clearTimeout(timer);
  }
}
