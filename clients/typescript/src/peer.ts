/** The peer as an application uses it: submit and subscribe. */

import { randomUUID } from "node:crypto";
import { Backoff, Connection, Unavailable } from "./connection.js";
import { Batch, type Gap, Missed, Transaction, type TransactionFields } from "./transaction.js";

/** Milliseconds for which the peer waits for the first transaction of a batch. */
const WAIT_MS = 20_000;

export interface SubmitOptions {
  register?: string;
  /** A second submission with the same key (at most 64 characters) returns the id of the first. */
  key?: string;
  /** How many other peers must hold the transaction before the answer; "local": none. */
  ack?: number | "local";
  /** Milliseconds for which a peer that is busy or away is tried again. */
  patienceMs?: number;
}

export interface SubscribeOptions {
  /** Only transactions of these registers. */
  register?: string | string[];
  /** Where a new cursor starts: `earliest`, `latest`, or a time such as `2026-01-31T12:00:00Z`. */
  start?: string;
  /** Gets each gap. Without it, transactions that were removed raise `Missed`. */
  onMissed?: (gap: Gap) => unknown;
  /** Milliseconds after which a batch that is not processed goes to another consumer of the cursor. */
  leaseMs?: number;
  /** Ends the subscription. */
  signal?: AbortSignal;
}

interface Answer {
  batch: string;
  events: (
    | ({ event: "transaction" } & TransactionFields)
    | { event: "gap"; from: number; to: number }
    | {
        event: "origin-gap";
        origin: string;
        fromSequence: number;
        toSequence: number;
        removed: boolean;
        register?: string;
      }
  )[];
}

/** An answer of the peer, and how much of it is processed. */
interface Delivery {
  name: string;
  receivedMs: number;
  /** Events that are processed. */
  processed: number;
  /** The rest is not processed here. */
  isCut: boolean;
  batch: Batch;
}

/** The peer that answers at `HOST:PORT`. With `token` also from another machine. */
export class Peer {
  readonly #connection: Connection;

  constructor(address = "127.0.0.1:7451", options: { token?: string } = {}) {
    this.#connection = new Connection(address, options.token);
  }

  /**
   * Publishes a transaction, once, and returns its id. A stream is sent as it comes, and therefore only once, even if the
   * peer is busy.
   */
  async submit(
    body: Uint8Array | string | ReadableStream<Uint8Array>,
    options: SubmitOptions = {},
  ): Promise<string> {
    const { register = "", key = randomUUID(), ack = "local", patienceMs = 60_000 } = options;
    const path = `/v1/transactions?${new URLSearchParams({ register, ack: String(ack) })}`;
    const isStream = body instanceof ReadableStream;
    const request = {
      method: "POST",
      body: body as BodyInit,
      headers: { "Idempotency-Key": key, "Content-Type": "application/octet-stream" },
      ...(isStream ? { duplex: "half" as const } : {}),
    };
    const until = Date.now() + patienceMs;
    const backoff = new Backoff();
    for (;;) {
      try {
        return (await this.#connection.json<{ id: string }>(path, request, patienceMs)).id;
      } catch (error) {
        if (!(error instanceof Unavailable) || isStream || Date.now() > until) {
          throw error;
        }
        await backoff.wait(error);
      }
    }
  }

  /**
   * Every transaction, one at a time, for ever. The peer keeps the place under the name `cursor`. A transaction counts as
   * processed when the next one is asked for, which must be within `leaseMs`.
   */
  async *subscribe(
    cursor: string,
    options: SubscribeOptions = {},
  ): AsyncGenerator<Transaction, void, undefined> {
    const leaseMs = options.leaseMs ?? 60_000;
    for await (const delivery of this.#deliveries(cursor, 100, options)) {
      const begin = delivery.processed;
      for (const [index, transaction] of delivery.batch.entries()) {
        delivery.processed = begin + index;
        yield transaction;
        if (Date.now() - delivery.receivedMs > leaseMs / 2) {
          // The rest is asked for again, so that a slow program keeps it.
          delivery.processed += 1;
          delivery.isCut = true;
          break;
        }
      }
    }
  }

  /**
   * Every transaction, in batches of at most `size`, for ever. Several programs may use the same `cursor`: each batch goes
   * to one of them, and to another one if it is not processed within `leaseMs`.
   */
  async *batches(
    cursor: string,
    options: SubscribeOptions & { size?: number } = {},
  ): AsyncGenerator<Batch, void, undefined> {
    for await (const delivery of this.#deliveries(cursor, options.size ?? 1000, options)) {
      yield delivery.batch;
    }
  }

  async *#deliveries(
    cursor: string,
    size: number,
    options: SubscribeOptions,
  ): AsyncGenerator<Delivery, void, undefined> {
    const { register = [], start = "earliest", leaseMs = 60_000, signal } = options;
    const query = new URLSearchParams({ from: start, lease: String(leaseMs) });
    for (const wanted of [register].flat()) {
      query.append("register", wanted);
    }
    const path = `/v1/cursors/${encodeURIComponent(cursor)}/take?${query}`;
    let delivery: Delivery | undefined;
    let backoff = new Backoff();
    try {
      while (!signal?.aborted) {
        let answer: Answer;
        try {
          const request = { method: "POST", ...(signal ? { signal } : {}) };
          const next = `${path}&max=${size}&wait=${WAIT_MS}${done(delivery)}`;
          answer = await this.#connection.json<Answer>(next, request, WAIT_MS);
        } catch (error) {
          if (signal?.aborted) {
            return;
          }
          if (!(error instanceof Unavailable)) {
            throw error;
          }
          await backoff.wait(error, signal);
          continue;
        }
        backoff = new Backoff();
        delivery = {
          name: answer.batch,
          receivedMs: Date.now(),
          processed: 0,
          isCut: false,
          batch: new Batch(),
        };
        for (const part of this.#parts(answer)) {
          const begin = delivery.processed;
          if (part instanceof Batch) {
            delivery.batch = part;
            yield delivery;
            if (delivery.isCut) {
              break;
            }
            delivery.processed = begin + part.length;
          } else {
            report(part, options.onMissed);
            delivery.processed = begin + 1;
          }
        }
      }
    } finally {
      if (delivery?.name) {
        // What is not processed goes to another consumer at once, instead of after the lease.
        await this.#connection
          .json(`${path}&max=0${done(delivery)}`, { method: "POST" }, 0)
          .catch(() => undefined);
      }
    }
  }

  /** Runs of transactions, and the gaps between them. */
  #parts(answer: Answer): (Batch | Gap)[] {
    const parts: (Batch | Gap)[] = [];
    for (const event of answer.events) {
      if (event.event === "transaction") {
        let run = parts.at(-1);
        if (!(run instanceof Batch)) {
          run = new Batch();
          parts.push(run);
        }
        run.push(new Transaction(event, this.#connection));
      } else if (event.event === "gap") {
        parts.push({ first: event.from, last: event.to, final: true });
      } else {
        const { fromSequence: first, toSequence: last, origin, removed: final, register } = event;
        parts.push({ first, last, origin, final, ...(register ? { register } : {}) });
      }
    }
    return parts;
  }
}

/** The part of the next request that acknowledges a delivery. */
function done(delivery: Delivery | undefined): string {
  return delivery?.name ? `&done=${delivery.name}&processed=${delivery.processed}` : "";
}

function report(gap: Gap, onMissed: SubscribeOptions["onMissed"]): void {
  if (onMissed) {
    onMissed(gap);
  } else if (gap.final) {
    throw new Missed(gap);
  } else {
    process.emitWarning(`delayed, and perhaps lost: numbers ${gap.first} to ${gap.last} of ${gap.origin}`);
  }
}
