/** What a subscription delivers. */

import { checkLength, openBody } from "./body.js";
import type { Endpoint } from "./endpoint.js";
import { Refused } from "./errors.js";
import { Once } from "./once.js";
import { type Entry, type Records, recordNew, recordNewAsync } from "./processed.js";
import type { AsyncSqlDatabase, SqlDatabase } from "./sql.js";

/** A transaction as the peer sends it. */
export interface TransactionFields {
  id: string;
  register: string;
  private?: boolean;
  origin: string;
  publishedUnixMs: number;
  position: number;
  bodyBytes: number;
  late: boolean;
  attempt?: number;
  idempotencyHash?: string;
  submittedUnixMs?: number;
  headers?: Record<string, string>;
  /** In base64; large bodies are left out. */
  body?: string;
}

/** What the transactions share that the caller gets together. */
export interface Delivery {
  endpoint: Endpoint;
  /** That of the peer that delivered them. */
  address: string;
  cursor: string;
  duplicateWindowMs: number;
  /** The reason, once the caller has reported a failure. */
  failure?: string;
  /** The peer has answered that one of the bodies is erased. */
  isErased?: boolean;
  /** The calls of `once` with these transactions. */
  onces?: Once<Transaction>[];
  /** Gets each call of `ack`, and with a reason each call of `fail`. */
  onResult?: (transaction: Transaction, failure?: string) => void;
}

/** Lets the library read what `Transaction` keeps private. */
export let toEntry: (transaction: Transaction) => Entry<Transaction>;

/** One transaction. */
export class Transaction {
  readonly #fields: TransactionFields;
  readonly #delivery: Delivery;

  static {
    toEntry = (item) => {
      const { id, idempotencyHash: keyHash, submittedUnixMs, publishedUnixMs } = item.#fields;
      const { cursor, duplicateWindowMs } = item.#delivery;
      const submittedMs = submittedUnixMs ?? publishedUnixMs;
      return { item, id, cursor, keyHash, submittedMs, duplicateWindowMs };
    };
  }

  constructor(fields: TransactionFields, delivery: Delivery) {
    this.#fields = fields;
    this.#delivery = delivery;
  }

  /** 64 hexadecimal digits, the same at every peer. */
  get id(): string {
    return this.#fields.id;
  }

  /** The label that its publisher gave it. */
  get register(): string {
    return this.#fields.register;
  }

  /** Whether only the members of its register get it. */
  get private(): boolean {
    return this.#fields.private ?? false;
  }

  /** The SPIFFE URI of the peer that signed it. */
  get origin(): string {
    return this.#fields.origin;
  }

  /** By the clock of its origin. */
  get published(): Date {
    return new Date(this.#fields.publishedUnixMs);
  }

  /** Its place in the order of arrival at this peer. */
  get position(): number {
    return this.#fields.position;
  }

  /** Bytes of the body. */
  get size(): number {
    return this.#fields.bodyBytes;
  }

  /** Whether it comes after later ones of its origin. */
  get late(): boolean {
    return this.#fields.late;
  }

  /** The cursor that delivered it; with the token of an application, `application:cursor`. */
  get cursor(): string {
    return this.#delivery.cursor;
  }

  /** 1 and the number of earlier attempts that have failed. */
  get attempt(): number {
    return this.#fields.attempt ?? 0;
  }

  /** What its publisher has set, with names in lower case. An erasure cannot remove headers. */
  get headers(): Readonly<Record<string, string>> {
    return this.#fields.headers ?? {};
  }

  /**
   * Counts it as processed, whatever happens to the rest of its batch. It has no effect within `consume`, where the
   * handler's end decides, or after `once`, where the database decides.
   */
  ack(): void {
    this.#delivery.onResult?.(this);
  }

  /** Keeps it from counting as processed, so that it comes again. In `batches`, so do all of its batch without `ack`. */
  fail(reason: unknown): void {
    this.#delivery.onResult?.(this, String(reason));
    this.#delivery.failure = String(reason);
    for (const once of this.#delivery.onces ?? []) {
      once.fail(this);
    }
  }

  #noteRead(): void {
    for (const once of this.#delivery.onces ?? []) {
      once.noteRead(this);
    }
  }

  /** The whole body. Large ones are fetched each time: use `stream` for them. */
  async body(options?: { signal?: AbortSignal }): Promise<Uint8Array> {
    const text = this.#fields.body;
    if (text !== undefined) {
      this.#noteRead();
      return Buffer.from(text, "base64");
    }
    return new Response(await this.stream(options)).bytes();
  }

  /**
   * The body in parts. The stream fails with `Incomplete` if it ends early. A body that was erased after its delivery
   * throws `Refused` with the status 410.
   */
  async stream(options?: { signal?: AbortSignal }): Promise<ReadableStream<Uint8Array>> {
    this.#noteRead();
    const { endpoint, address } = this.#delivery;
    try {
      return checkLength(await openBody(endpoint, address, this.id, options?.signal), this.size);
    } catch (error) {
      this.#delivery.isErased ||= error instanceof Refused && error.status === 410;
      throw error;
    }
  }
}

/**
 * Transactions that are not delivered at their place. Without `origin`, `first` and `last` are positions at this peer,
 * which has removed what was there. With it they are numbers of that origin.
 */
export interface Gap {
  first: number;
  last: number;
  origin?: string;
  /** The register within which the origin's numbers count; without it all open registers share them. */
  register?: string;
  /** They will not come any more. */
  final: boolean;
  /** Why they were not delivered, unless retention has removed them. */
  reason?: string;
}

/** The order of a private register's owner to erase the bodies of transactions. It may come more than once. */
export interface Erasure {
  /** 16 hexadecimal digits, the same at every peer. */
  id: string;
  register: string;
  /** The SPIFFE URI of the owner or the operator. */
  signer: string;
  /** By the clock of its signer. */
  issued: Date;
  reason: string;
  /** The ids of the transactions, also of those that this cursor has never delivered. */
  transactions: string[];
}

/** Transactions were removed before this subscriber read them. */
export class Missed extends Error {
  constructor(readonly gap: Gap) {
    const which = gap.origin ? `numbers of ${gap.origin}` : "positions";
    const why = gap.reason ? `were not all delivered (${gap.reason})` : "were removed before they were read";
    super(`${which} ${gap.first} to ${gap.last} ${why}: pass onMissed to continue without them`);
    this.name = "Missed";
  }
}

/** Transactions that were delivered together. It counts as processed when the next batch is asked for. */
export class Batch extends Array<Transaction> {
  readonly #delivery: Delivery;

  constructor(delivery: Delivery) {
    super();
    this.#delivery = delivery;
  }

  static override get [Symbol.species](): ArrayConstructor {
    return Array;
  }

  /**
   * Keeps the batch from counting as processed, so that its transactions come again. If the database transaction of `once`
   * is still open, what was written since `once` is rolled back.
   */
  fail(reason: unknown): void {
    this.#delivery.failure = String(reason);
    for (const once of this.#delivery.onces ?? []) {
      once.failAll();
    }
  }

  /**
   * The transactions that their cursor has not processed with this database before, without duplicates. It records them:
   * call this within the database transaction that stores your own results.
   */
  once(database: SqlDatabase): Transaction[] {
    return this.#follow(recordNew(database, this.map(toEntry)));
  }

  /** Like `once`, with PostgreSQL. */
  async onceAsync(database: AsyncSqlDatabase): Promise<Transaction[]> {
    return this.#follow(await recordNewAsync(database, this.map(toEntry)));
  }

  #follow(records: Records<Transaction>): Transaction[] {
    const once = new Once(records);
    // This call replaces one that was interrupted: the program retries, as after a deadlock.
    this.#delivery.onces = [...(this.#delivery.onces ?? []).filter((each) => !each.isInterrupted), once];
    return once.items();
  }
}
