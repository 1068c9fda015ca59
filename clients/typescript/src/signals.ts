/** Combines and delays abort signals. */

import { setTimeout as sleep } from "node:timers/promises";

/** A controller that also aborts `delayMs` after any of its sources. Call `release` when it is no longer needed. */
export class LinkedController extends AbortController {
  readonly #cleanups: (() => void)[] = [];

  constructor(sources: (AbortSignal | undefined)[] = [], delayMs = 0) {
    super();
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

/** A signal that aborts when either given one does. */
export function combineSignals(first: AbortSignal, second: AbortSignal | undefined): AbortSignal {
  return second ? AbortSignal.any([first, second]) : first;
}

/** Resolves after the time, or as soon as the signal aborts. */
export function pause(durationMs: number, signal: AbortSignal | undefined): Promise<void> {
  return sleep(durationMs, undefined, { signal }).catch(() => undefined);
}
