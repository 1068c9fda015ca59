/** Takes a single batch, whose transactions the program acknowledges or fails one by one. */

import { Consumer } from "./consumer.js";
import { BATCH_SIZE, CursorClient, LEASE_MS, type SubscribeOptions } from "./cursor-client.js";
import { checkCount } from "./errors.js";
import { reportEvent } from "./events.js";
import type { Lease } from "./lease.js";
import type { Pool } from "./pool.js";
import { type Delivery, Transaction } from "./transaction.js";

const TIMEOUT_MS = 5_000;

export interface FetchOptions extends SubscribeOptions {
  /** The most transactions in the batch: 100 by default. */
  size?: number;
  /** How long to wait for the first transaction: 5 seconds by default. A failover may take longer. */
  timeoutMs?: number;
}

/** The transactions of one `fetch`. Their results are sent when each has one, or when the batch is closed. */
export interface FetchedBatch extends Array<Transaction>, AsyncDisposable {
  /** Sends the results, and waits for the peer. Transactions with neither `ack` nor `fail` come again. */
  close(): Promise<void>;
}

/** The `close` of each open batch. */
const openBatches = new Set<() => Promise<void>>();

function closeForgottenBatches(): void {
  process.emitWarning("the program ends with a fetched batch that is still open: call close on each batch");
  for (const close of openBatches) {
    close();
  }
}

export async function fetchBatch(pool: Pool, cursor: string, options: FetchOptions): Promise<FetchedBatch> {
  const { size = BATCH_SIZE, timeoutMs = TIMEOUT_MS, leaseMs = LEASE_MS, signal } = options;
  checkCount("size", size);
  const connection = pool.acquire();
  const consumer = new Consumer(new CursorClient(connection, cursor, { ...options, leaseMs }));
  const finish = () => consumer.leave().then(() => pool.release(connection));
  const untilMs = performance.now() + Number(timeoutMs);
  try {
    do {
      const lease = await consumer.take(size, untilMs).catch((error: unknown) => {
        return connection.isStandby ? undefined : Promise.reject(error);
      });
      signal?.throwIfAborted();
      if (lease && (await reportLeadingEvents(lease, options))) {
        return openBatch(lease, finish);
      }
    } while (performance.now() < untilMs);
  } catch (error) {
    await consumer.close();
    throw error;
  }
  await finish();
  return withClose([], async () => undefined);
}

/** Reports the gaps and erasures at the beginning of a batch. Returns whether a transaction follows. */
async function reportLeadingEvents({ events, results }: Lease, options: FetchOptions): Promise<boolean> {
  for (const [index, event] of events.entries()) {
    if (event.event === "transaction") {
      return true;
    }
    await reportEvent(event, options);
    results.acknowledge(index);
  }
  return false;
}

/** The batch ends before the next gap or erasure, which must not overtake these transactions. */
function openBatch(lease: Lease, finish: () => Promise<void>): FetchedBatch {
  const { events, results, terms } = lease;
  const unsettled = new Set<Transaction>();
  const warning = `a fetched batch of cursor ${terms.cursor} is still open: close it when its work is done`;
  const reminder = setTimeout(() => lease.delivery.endpoint.warnRarely(warning), terms.leaseMs).unref();
  let closing: Promise<void> | undefined;
  const close = () => {
    clearTimeout(reminder);
    if (openBatches.delete(close) && openBatches.size === 0) {
      process.off("beforeExit", closeForgottenBatches);
    }
    closing ??= finish();
    return closing;
  };
  if (openBatches.add(close).size === 1) {
    process.on("beforeExit", closeForgottenBatches);
  }
  for (let index = results.processed; ; index++) {
    const event = events[index];
    if (event?.event !== "transaction") {
      return withClose([...unsettled], close);
    }
    const delivery: Delivery = { ...lease.delivery };
    delivery.onResult = (transaction, failure) => {
      if (!unsettled.delete(transaction)) {
        return;
      }
      if (closing) {
        throw new Error(`the batch of transaction ${event.id} is closed: call ack or fail before close`);
      }
      if (failure === undefined || delivery.isErased) {
        results.acknowledge(index);
      } else {
        results.fail(index, failure);
      }
      reminder.refresh();
      if (unsettled.size === 0) {
        close();
      }
    };
    unsettled.add(new Transaction(event, delivery));
  }
}

function withClose(transactions: Transaction[], close: () => Promise<void>): FetchedBatch {
  const methods = { close: { value: close }, [Symbol.asyncDispose]: { value: close } };
  return Object.defineProperties(transactions, methods) as FetchedBatch;
}
