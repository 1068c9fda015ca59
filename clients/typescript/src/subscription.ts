/** The loops of `subscribe` and `batches`, in which asking for the next item acknowledges the last one. */

import { Connection } from "./connection.js";
import { Consumer } from "./consumer.js";
import { BACKOFF_MS, CursorClient, type SubscribeOptions } from "./cursor-client.js";
import type { Endpoint } from "./endpoint.js";
import { reportEvent, warnOfFailure } from "./events.js";
import type { Lease } from "./lease.js";
import { combineSignals, pause } from "./signals.js";
import { Batch, type Delivery, Transaction } from "./transaction.js";

const LOOP_LEASE_MS = 60_000;

type Items<T> = AsyncGenerator<T, void, undefined>;

/** Takes batches of at most `size` until `closed` aborts, and yields runs of at most `runMax` transactions. */
export async function* readRuns(
  endpoint: Endpoint,
  cursor: string,
  options: SubscribeOptions,
  { size, runMax, closed }: { size: number; runMax: number; closed: AbortSignal },
): Items<Batch> {
  const { leaseMs = LOOP_LEASE_MS } = options;
  const terms = { ...options, leaseMs, signal: combineSignals(closed, options.signal) };
  const consumer = new Consumer(new CursorClient(new Connection(endpoint), cursor, terms));
  try {
    for (let lease = await consumer.take(size); lease; lease = await consumer.take(size)) {
      yield* splitIntoRuns(lease, terms, runMax);
    }
  } finally {
    await consumer.close();
  }
}

async function* splitIntoRuns(lease: Lease, options: SubscribeOptions, runMax: number): Items<Batch> {
  const { events, results } = lease;
  for (let next = 0; next < events.length && lease.mayBegin(next) && !options.signal?.aborted;) {
    const delivery: Delivery = { ...lease.delivery, onces: [] };
    const run: Transaction[] = [];
    let event = events[next];
    for (; event?.event === "transaction" && run.length < runMax; event = events[next + run.length]) {
      run.push(new Transaction(event, delivery));
    }
    if (run.length > 0) {
      if (!(yield* deliverRun(lease, options, { run, first: next, delivery }))) {
        return;
      }
    } else if (event && event.event !== "transaction") {
      await reportEvent(event, options);
      results.acknowledge(next);
    }
    next += run.length || 1;
  }
}

/** Yields one run, and notes its results. Returns whether the rest of the batch may follow. */
async function* deliverRun(
  { results, terms }: Lease,
  { signal, parkAfter, backoffMs = BACKOFF_MS }: SubscribeOptions,
  { run, first, delivery }: { run: Transaction[]; first: number; delivery: Delivery },
): AsyncGenerator<Batch, boolean, undefined> {
  const failed = new Set<Transaction>();
  delivery.onResult = (transaction, failure) => {
    if (failure !== undefined) {
      failed.add(transaction);
    } else if (!failed.has(transaction) && !delivery.onces?.length) {
      // After `once`, the program may still roll back, and the database decides what is processed.
      results.acknowledge(first + run.indexOf(transaction));
    }
  };
  // A copy, because the caller may change the array.
  const batch = new Batch(delivery);
  batch.push(...run);
  let hasLeft = true;
  try {
    yield batch;
    hasLeft = false;
  } finally {
    for (const once of delivery.onces?.splice(0) ?? []) {
      if (!(await once.finish(hasLeft)) && !hasLeft) {
        delivery.failure ??= "the consumer has left its loop over once";
      }
    }
    const { failure, isErased } = delivery;
    // An erased transaction is processed whatever the caller reports: no attempt can succeed.
    if ((isErased && run.length === 1) || (!hasLeft && failure === undefined)) {
      results.acknowledge(first, run.length);
    } else if (failure !== undefined) {
      if (!hasLeft) {
        warnOfFailure(terms.cursor, run, failure);
        await pause(parkAfter ? 0 : backoffMs, signal);
      }
      if (results.hasLaterAcknowledgements && failed.size > 0) {
        // The peer then gets a result for each event, and would park any that is marked as failed.
        for (const transaction of failed) {
          results.fail(first + run.indexOf(transaction), failure);
        }
      } else {
        results.failGroup(first, run.length, failure);
      }
    } else if (!signal?.aborted) {
      results.failGroup(first, run.length, "the consumer has left its loop");
    }
  }
  return delivery.failure === undefined && !(delivery.isErased && run.length === 1);
}

/**
 * A plain generator stays ended once a loop over it is left. With this one, the next loop starts a new consumer, which gets
 * the item that the last loop did not finish. Only a call of `return` or `throw` ends it for good.
 */
export function restartable<T>(start: () => Items<T>): Items<T> {
  let items = start();
  let isClosed = false;
  const close = () => {
    isClosed = true;
    return items;
  };
  async function* loop(): Items<T> {
    const own = items;
    try {
      yield* own;
    } finally {
      items = isClosed || items !== own ? items : start();
    }
  }
  return Object.assign(loop(), {
    next: () => items.next(),
    return: () => close().return(),
    throw: (error: unknown) => close().throw(error),
    [Symbol.asyncIterator]: loop,
  });
}
