/** Combines and delays abort signals. `AbortSignal.any` is missing or leaks memory in some versions of Node.js 20. */

import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

/** A controller that also aborts `delayMs` after any of its sources. Call `release` when it is no longer needed. */
export class LinkedController extends AbortController {
  readonly #cleanups: (() => void)[] = [];

  constructor(sources: (AbortSignal | undefined)[] = [], delayMs = 0) {
    super();
    setMaxListeners(0, this.signal);
    for (const source of sources.filter((each) => !!each)) {
      const abort = () => this.abort(source.reason);
      const listener = delayMs ? () => setTimeout(abort, delayMs).unref() : abort;
      if (source.aborted) {
        abort();
      }
      source.addEventListener("abort", listener);
      this.#cleanups.push(() => source.removeEventListener("abort", listener));
    }
  }

  release(): void {
    for (const cleanup of this.#cleanups.splice(0)) {
      cleanup();
    }
  }
}

/** Runs `work` with a signal that follows both given ones. */
export async function withEitherSignal<T>(
  first: AbortSignal,
  second: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const linked = second && new LinkedController([first, second]);
  try {
    return await work(linked?.signal ?? first);
  } finally {
    linked?.release();
  }
}

/** Resolves after the time, or as soon as the signal aborts. */
export function pause(durationMs: number, signal: AbortSignal | undefined): Promise<void> {
  return sleep(durationMs, undefined, { signal }).catch(() => undefined);
}
