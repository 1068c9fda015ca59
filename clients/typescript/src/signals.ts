/** Combines and delays abort signals. */

import { addAbortListener } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

/** A signal that aborts `delayMs` after its source does, unless it was disposed of before. */
export function delayAbort(
  source: AbortSignal | undefined,
  delayMs: number,
): { signal: AbortSignal } & Disposable {
  const delayed = new AbortController();
  const abort = () => delayed.abort(source?.reason);
  const listener = source && addAbortListener(source, () => setTimeout(abort, delayMs).unref());
  return { signal: delayed.signal, [Symbol.dispose]: () => listener?.[Symbol.dispose]() };
}

/** A signal that aborts when any given one does. */
export function combineSignals(first: AbortSignal, ...others: (AbortSignal | undefined)[]): AbortSignal {
  const given = others.filter((each) => !!each);
  return given.length > 0 ? AbortSignal.any([first, ...given]) : first;
}

/** Resolves after the time, or as soon as the signal aborts. */
export function pause(durationMs: number, signal: AbortSignal | undefined): Promise<void> {
  return sleep(durationMs, undefined, { signal }).catch(() => undefined);
}
