/** Sends one transaction until a peer has it, and waits for its holders. */

import { randomUUID } from "node:crypto";
import { type CallOptions, type Connection, FAILOVER_WAIT_MS, PATIENCE_MS } from "./connection.js";
import { type Content, toBody } from "./content.js";
import { isHeaderValue } from "./endpoint.js";
import { CertificateError, Refused, Unavailable } from "./errors.js";
import type { Request } from "./exchange.js";
import { askHolders } from "./holders.js";
import { Pending, type Receipt } from "./receipt.js";

/** The longest wait for holders that a peer accepts. */
const WAIT_MS_MAX = 3_600_000;
/** A token of RFC 9110, section 5.6.2. */
const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;

/** What a transaction has beside its body. */
export interface TransactionOptions {
  register?: string;
  /** A second submission with the same key (at most 64 characters of visible ASCII) returns the id of the first. */
  key?: string;
  /**
   * Text for consumers, such as `content-type` or `traceparent`: at most 1 KiB in all. An erasure cannot remove headers,
   * so keep personal data in the body.
   */
  headers?: Record<string, string>;
  /** Makes the peer refuse the transaction unless `register` is a private register. */
  private?: boolean;
}

/** One of the transactions of `submitMany`. */
export interface Submission extends TransactionOptions {
  body: Content;
}

/** What a submission waits for. */
export interface AckOptions extends CallOptions {
  /**
   * How many other peers must hold the transaction; "local": none; "site" or "zone": one in another site or zone. If
   * fewer do after `waitMs`, `Pending` is thrown. The default is the peer's: none if its storage is durable.
   */
  ack?: number | "local" | "site" | "zone";
  /** Milliseconds for which the peer waits for those of `ack`: 30 seconds by default, an hour at most. */
  waitMs?: number;
}

export interface SubmitOptions extends TransactionOptions, AckOptions {}

export interface SubmitAnswer extends Receipt {
  pending: boolean;
  warning?: string;
  otherRegister?: string | null;
  otherBody?: boolean;
}

/** A submission whose values are checked. */
export interface Draft {
  register: string;
  key: string;
  headers: [string, string][];
  isPrivate: boolean;
  body: Uint8Array | ReadableStream<Uint8Array>;
  /** From the last answer that had an id. */
  receipt?: Receipt;
  /** A peer may have stored it without its answer arriving. */
  mayBeStored?: boolean;
}

/** Programs without types also pass numbers. */
export function chooseKey(given: unknown): string {
  return given || given === 0 ? String(given) : randomUUID();
}

export async function toDraft(content: Content, options: TransactionOptions): Promise<Draft> {
  const { register = "" } = options;
  const key = chooseKey(options.key);
  if (!isHeaderValue(key)) {
    throw new Refused(400, `the key '${key}' has characters other than visible ASCII: encode or hash it`);
  }
  if (register === null) {
    throw new TypeError("the register is null: name one, or leave the option out");
  }
  const headers = toPairs(options.headers ?? {});
  return {
    register: String(register),
    key,
    headers,
    isPrivate: !!options.private,
    body: await toBody(content),
  };
}

/** Programs without types also pass a `Map` or `Headers`, in which `Object.entries` finds nothing. */
function toPairs(headers: object): [string, string][] {
  const pairs = Object.entries(
    Symbol.iterator in Object(headers) ? Object.fromEntries(headers as Map<string, unknown>) : headers,
  );
  for (const [name, value] of pairs) {
    if (!HEADER_NAME.test(name)) {
      throw new Refused(400, `'${name}' is no name of a header: use letters, digits and dashes`, "header");
    }
    if (typeof value !== "string") {
      throw new TypeError(`the header '${name}' is of the type ${typeof value}: give a string`);
    }
  }
  return pairs as [string, string][];
}

/** The waits for holders that follow each other. `bytes` is the size of a request that can be repeated at another peer. */
export function* sliceWait({ waitMs }: AckOptions, bytes: number | undefined): Generator<number> {
  let leftMs = Math.min(Math.max(Math.round(waitMs ?? 30_000), 1), WAIT_MS_MAX);
  // A long wait would hide a silent peer. Each MiB adds a second for the peer to store it.
  const longestMs = bytes === undefined ? leftMs : FAILOVER_WAIT_MS + 1000 * (bytes >>> 20);
  do {
    yield Math.min(leftMs, longestMs);
    leftMs -= longestMs;
  } while (leftMs > 0);
}

export function toWaitParameters({ ack }: AckOptions, waitMs: number): Record<string, string> {
  return { wait: `${waitMs}ms`, ...(ack === undefined ? {} : { ack: `${ack}` }) };
}

export function readAnswer(
  draft: Draft,
  answer: SubmitAnswer,
  { ack }: AckOptions,
): Receipt | Pending | Refused {
  const { key, receipt: earlier } = draft;
  const { id, holders } = answer;
  // A peer of 0.4.0 reports a reused key in an answer that looks like a success.
  if (answer.otherBody || typeof answer.otherRegister === "string") {
    const owner = `the idempotency key '${key}' belongs to transaction ${id}, which has another body or register`;
    return new Refused(422, `${owner}: give each transaction its own key`, "idempotencyKey");
  }
  if (answer.warning && earlier?.id !== id) {
    process.emitWarning(answer.warning);
  }
  const { duplicate } = earlier?.id === id ? earlier : answer;
  draft.receipt = { id, private: answer.private, duplicate, holders };
  return answer.pending ? new Pending(draft.receipt, ack ?? 1, key) : draft.receipt;
}

/** A refusal promises that nothing is stored, so it must not hide what an earlier attempt has or may have stored. */
export function qualifyRefusal<T>(draft: Draft, error: T, { ack }: AckOptions): T | Pending | Unavailable {
  if (!(error instanceof Refused || error instanceof CertificateError)) {
    return error;
  }
  if (draft.receipt) {
    return new Pending(draft.receipt, ack ?? 1, draft.key);
  }
  // A body that is too large or a reused key would have ended the earlier attempt too.
  if (!draft.mayBeStored || (error instanceof Refused && [413, 422].includes(error.status))) {
    return error;
  }
  const doubt = "a peer may have stored the transaction without answering";
  return new Unavailable(`${doubt}, and the retry has failed: ${error.message}`, 0);
}

export async function submit(connection: Connection, draft: Draft, options: AckOptions): Promise<Receipt> {
  const { patienceMs = PATIENCE_MS, signal } = options;
  const { register, key, body } = draft;
  const headers = { "Idempotency-Key": key, "Content-Type": "application/octet-stream" };
  // A stream stays locked once an attempt has begun to read it.
  const canRepeat = () => body instanceof Uint8Array || !body.locked;
  const bytes = connection.endpoint.tls && body instanceof Uint8Array ? body.length : undefined;
  let result: Receipt | Error | undefined;
  for (const waitMs of sliceWait(options, bytes)) {
    const query = new URLSearchParams({ register, ...toWaitParameters(options, waitMs) });
    for (const [name, value] of draft.headers) {
      query.append("header", `${name}:${value}`);
    }
    const path = `${draft.isPrivate ? "/v1/private-transactions" : "/v1/transactions"}?${query}`;
    const request: Request = { method: "POST", path, headers, body, waitMs, signal };
    const attempt = async () => {
      const { receipt } = draft;
      const counted = receipt && (await askHolders(connection, [receipt], { ...options, waitMs }))?.[0];
      if (receipt && !counted && !canRepeat()) {
        throw new Pending(receipt, options.ack ?? 1, key);
      }
      return counted ?? post(connection, draft, request);
    };
    await connection.preferLinkedPeer();
    const answer = await connection
      .retry({ patienceMs, signal, canRepeat }, attempt)
      .catch((error: unknown) => Promise.reject(qualifyRefusal(draft, error, options)));
    result = readAnswer(draft, answer, options);
    if (!(result instanceof Error)) {
      return result;
    }
    if (result instanceof Refused) {
      break;
    }
  }
  throw result;
}

/** Makes one attempt, and notes if its answer is lost. */
async function post(connection: Connection, draft: Draft, request: Request): Promise<SubmitAnswer> {
  try {
    return await connection.json<SubmitAnswer>("id", request);
  } catch (error) {
    draft.mayBeStored ||= connection.mayHaveTakenEffect();
    throw error;
  }
}
