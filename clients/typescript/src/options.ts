/** Refuses mistakes in options, which no compiler shows to a program in plain JavaScript. */

import type { CallOptions } from "./connection.js";
import type { ConsumeOptions } from "./consume.js";
import type { SubscribeOptions } from "./cursor-client.js";
import type { PeerOptions } from "./endpoint.js";
import type { FetchOptions } from "./fetch.js";
import type { AckOptions, Submission, SubmitOptions, TransactionOptions } from "./submission.js";

/** The `measureLikeness` from which an option is suggested. Guess. */
const LIKENESS_MIN = 1.15;

/** An object that `satisfies` this type has exactly the names of the options. */
type Names<Options> = Record<keyof Options, 0>;

const CALL = { patienceMs: 0, signal: 0 } satisfies Names<CallOptions>;
const ACK = { ack: 0, waitMs: 0, ...CALL } satisfies Names<AckOptions>;
const TRANSACTION = { register: 0, key: 0, headers: 0, private: 0 } satisfies Names<TransactionOptions>;
const SUBSCRIBE = {
  register: 0,
  registerPatterns: 0,
  start: 0,
  leaseMs: 0,
  workMaxMs: 0,
  parkAfter: 0,
  backoffMs: 0,
  onMissed: 0,
  onErasure: 0,
  signal: 0,
} satisfies Names<SubscribeOptions>;

export interface BatchesOptions extends SubscribeOptions {
  size?: number;
}

/** By the name under which an error mentions the call. */
const VALID = {
  "new Peer": { token: 0, tokenFile: 0, ca: 0, caFile: 0 } satisfies Names<PeerOptions>,
  submit: { ...TRANSACTION, ...ACK } satisfies Names<SubmitOptions>,
  submitMany: ACK,
  "a submission of submitMany": { body: 0, ...TRANSACTION } satisfies Names<Submission>,
  consume: { handler: 0, concurrency: 0, database: 0, size: 0, ...SUBSCRIBE } satisfies Names<ConsumeOptions>,
  fetch: { size: 0, timeoutMs: 0, ...SUBSCRIBE } satisfies Names<FetchOptions>,
  subscribe: SUBSCRIBE,
  batches: { size: 0, ...SUBSCRIBE } satisfies Names<BatchesOptions>,
  cursor: CALL,
  moveCursor: CALL,
  deleteCursor: CALL,
  createRegister: CALL,
  prune: CALL,
};

type Call = keyof typeof VALID;

/** Throws for an unknown option, which may be a misspelt safeguard such as `private` or `register`. */
export function checkOptions(call: Call, options: unknown): void {
  if (typeof options === "string" || Array.isArray(options)) {
    throw new TypeError(`the options of ${call} are a string or an array: give an object`);
  }
  const valid = VALID[call];
  for (const name in options as object) {
    if (!Object.hasOwn(valid, name)) {
      throw new TypeError(`${call} has no option '${name}': ${advise(name, Object.keys(valid))}`);
    }
  }
  if ("registerPatterns" in valid) {
    checkSelection(options as SubscribeOptions);
  }
}

/** A list that happens to be empty, or a variable that is not set, would select every register. */
function checkSelection(options: SubscribeOptions): void {
  const { register = [], registerPatterns = [] } = options;
  const given = ["register", "registerPatterns"].find((name) => name in options);
  if (given && [register, registerPatterns].flat().length === 0) {
    throw new TypeError(
      `${given} is undefined or empty: name a register, or leave the option out to read all`,
    );
  }
}

function advise(unknown: string, valid: string[]): string {
  const nearest = valid.reduce((best, name) =>
    measureLikeness(unknown, name) > measureLikeness(unknown, best) ? name : best,
  );
  return measureLikeness(unknown, nearest) >= LIKENESS_MIN
    ? `did you mean '${nearest}'?`
    : `the options are ${valid.join(", ")}`;
}

/** From 0 to 2: the share of each name in their longest common subsequence. Unlike an edit distance, it finds `database` for `db`. */
function measureLikeness(one: string, other: string): number {
  let lengths: number[] = [];
  for (const letter of one.toLowerCase()) {
    const previous = lengths;
    lengths = [0];
    for (const [index, otherLetter] of [...other.toLowerCase()].entries()) {
      const withLetter = (previous[index] ?? 0) + Number(letter === otherLetter);
      lengths.push(Math.max(withLetter, previous[index + 1] ?? 0, lengths[index] ?? 0));
    }
  }
  const common = lengths.at(-1) ?? 0;
  return common / one.length + common / other.length;
}
