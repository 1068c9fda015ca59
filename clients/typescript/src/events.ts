/** The events of a batch, and how gaps, erasures and failures are reported to the program. */

import { type Erasure, type Gap, Missed, type Transaction, type TransactionFields } from "./transaction.js";

type GapFields =
  | { event: "gap"; from: number; to: number; reason?: string }
  | {
      event: "origin-gap";
      origin: string;
      fromSequence: number;
      toSequence: number;
      removed: boolean;
      register?: string;
    };

type ErasureFields = { event: "erasure"; issuedUnixMs: number } & Omit<Erasure, "issued">;

export type EventFields = ({ event: "transaction" } & TransactionFields) | GapFields | ErasureFields;

export interface EventCallbacks {
  /** Gets each gap, which counts as processed when it has returned or resolved. Without it, transactions that were removed raise `Missed`. */
  onMissed?: (gap: Gap) => unknown;
  /** Gets each erasure. If it throws or rejects, the subscription ends with that error, and the erasure comes again. */
  onErasure?: (erasure: Erasure) => unknown;
}

/** Gives a gap or an erasure to its callback. */
export async function reportEvent(
  event: GapFields | ErasureFields,
  callbacks: EventCallbacks,
): Promise<void> {
  const { onMissed, onErasure } = callbacks;
  if (event.event !== "erasure") {
    await reportGap(parseGap(event), onMissed);
  } else if (onErasure) {
    const { id, register, signer, issuedUnixMs, reason, transactions } = event;
    await onErasure({ id, register, signer, issued: new Date(issuedUnixMs), reason, transactions });
  } else {
    process.emitWarning(`erasure ${event.id} is skipped: pass onErasure in all consumers of the cursor`);
  }
}

export function warnOfFailure(cursor: string, transactions: Transaction[], reason: string): void {
  // The reason may quote a private body, and an erasure does not reach the log.
  const shown = transactions.some((transaction) => transaction.private) ? "(private)" : reason;
  const details = `cursor ${cursor}, count ${transactions.length}, reason: ${shown}`;
  process.emitWarning(`transactions have failed, and come again: ${details}`);
}

function parseGap(event: GapFields): Gap {
  if (event.event === "gap") {
    return {
      first: event.from,
      last: event.to,
      final: true,
      ...(event.reason ? { reason: event.reason } : {}),
    };
  }
  const { fromSequence: first, toSequence: last, origin, removed: final, register } = event;
  return { first, last, origin, final, ...(register ? { register } : {}) };
}

async function reportGap(gap: Gap, onMissed: EventCallbacks["onMissed"]): Promise<void> {
  if (onMissed) {
    await onMissed(gap);
  } else if (gap.final) {
    throw new Missed(gap);
  } else {
    process.emitWarning(`delayed, and perhaps lost: numbers ${gap.first} to ${gap.last} of ${gap.origin}`);
  }
}
