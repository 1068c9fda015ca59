/** Sends many transactions in order, with as few requests as possible. */

import { type Connection, PATIENCE_MS, type Problem } from "./connection.js";
import { Refused, Unavailable } from "./errors.js";
import { askHolders } from "./holders.js";
import { checkOptions } from "./options.js";
import { Pending, type Receipt } from "./receipt.js";
import { pause } from "./signals.js";
import {
  type AckOptions,
  chooseKey,
  type Draft,
  qualifyRefusal,
  readAnswer,
  type Submission,
  type SubmitAnswer,
  sliceWait,
  submit,
  toDraft,
  toWaitParameters,
} from "./submission.js";
import { isUnfit } from "./unfit.js";

/** The peer's limit. */
const GROUP_ITEMS_MAX = 1_000;
/** Below the peer's limit of 4 MiB, and below the 1 MiB that nginx accepts by default. */
const GROUP_BYTES_MAX = 1_000_000;
/** For a larger body, base64 costs more than a request of its own. Guess. */
const BODY_BYTES_MAX = 256 * 1024;
/** The pause after the peer has accepted only the beginning of a group. Guess. */
const BUSY_PAUSE_MS = 50;
/** The wait for holders of each further request once the wait of one has run out. Guess. */
const BRIEF_WAIT_MS = 250;

/** What `submitWithReceipt` would have returned or thrown. Submitting again with `key` is safe. */
export type SubmissionResult =
  { key: string; receipt: Receipt; error?: undefined } | { key: string; receipt?: undefined; error: Error };

type ItemAnswer = { status: number } & SubmitAnswer & Problem;

interface Item {
  submission: Submission & { key: string };
  draft?: Draft;
  result?: Receipt | Error | undefined;
}

interface EncodedItem {
  item: Item;
  draft: Draft;
  json: string;
}

export async function submitMany(
  connection: Connection,
  submissions: Iterable<Submission>,
  options: AckOptions,
): Promise<SubmissionResult[]> {
  const items = [...submissions].map((given, index): Item => {
    if (!("body" in Object(given))) {
      throw new TypeError(`submission ${index} has no body: give objects such as { body, register }`);
    }
    checkOptions("a submission of submitMany", given);
    return { submission: { ...given, key: chooseKey(given.key) } };
  });
  const interruption = await new GroupSender(connection, options)
    .sendAll(items)
    .catch((error: unknown) => error);
  connection.afterMove = undefined;
  return items.map(({ submission: { key }, draft, result = toError(interruption) }) =>
    result instanceof Error
      ? { key, error: draft ? qualifyRefusal(draft, result, options) : result }
      : { key, receipt: result },
  );
}

function isPending({ result }: Item): boolean {
  return result instanceof Pending;
}

function selectOpen(group: EncodedItem[]): EncodedItem[] {
  return group.filter(({ item }) => !item.result || isPending(item));
}

function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown), { cause: thrown });
}

/** Undefined: the body needs a request of its own. */
function encode({ register, key, headers, isPrivate, body }: Draft): string | undefined {
  if (!(body instanceof Uint8Array) || body.length > BODY_BYTES_MAX) {
    return undefined;
  }
  // HTTP trims the key of a single submission, and both ways must give the same key.
  const fields = { register, key: key.trim(), headers: Object.fromEntries(headers), private: isPrivate };
  return JSON.stringify({ ...fields, body: Buffer.from(body).toString("base64") });
}

/** Gives each item its result. Its methods throw if no later item may be sent, because that could change the order. */
class GroupSender {
  /** False once a proxy has refused the size of a group. */
  #mayGroup = true;
  /** The requests whose items lack holders, in order. All items are stored before the first one waits. */
  readonly #stored: { items: Item[]; resume: (options: AckOptions) => Promise<void> }[] = [];

  constructor(
    readonly connection: Connection,
    readonly options: AckOptions,
  ) {}

  async sendAll(items: Item[]): Promise<void> {
    const group: EncodedItem[] = [];
    let bytes = 0;
    // Another peer must get the earlier items first.
    this.connection.afterMove = () => this.#awaitHolders({ ...this.options, waitMs: 0 });
    for (const item of items) {
      const draft = await toDraft(item.submission.body, item.submission).catch(toError);
      if (draft instanceof Error) {
        item.result = draft;
        continue;
      }
      item.draft = draft;
      const json = this.#mayGroup ? encode(draft) : undefined;
      const size = Buffer.byteLength(json ?? "");
      if (!json || group.length === GROUP_ITEMS_MAX || bytes + size > GROUP_BYTES_MAX) {
        await this.#storeGroup(group.splice(0), false);
        bytes = 0;
      }
      if (json && this.#mayGroup) {
        group.push({ item, draft, json });
        bytes += size;
      } else {
        await this.#storeAlone(item, draft, item === items.at(-1));
      }
    }
    await this.#storeGroup(group, true);
    this.connection.afterMove = undefined;
    await this.#awaitHolders(this.options);
  }

  async #storeAlone(item: Item, draft: Draft, isLast: boolean): Promise<void> {
    const resume = (options: AckOptions) => this.#sendAlone(item, draft, options);
    if (isLast && this.#stored.length === 0) {
      return resume(this.options);
    }
    await resume({ ...this.options, waitMs: 0 });
    if (isPending(item)) {
      this.#stored.push({ items: [item], resume });
    }
  }

  async #storeGroup(group: EncodedItem[], isLast: boolean): Promise<void> {
    const waits = isLast && this.#stored.length === 0;
    const items = group.map(({ item }) => item);
    if (!(await this.#sendGroup(group, waits ? this.options : { ...this.options, waitMs: 0 }))) {
      for (const { item, draft } of selectOpen(group)) {
        await this.#storeAlone(item, draft, false);
      }
    } else if (!waits && items.some(isPending)) {
      this.#stored.push({ items, resume: (options) => this.#resumeGroup(group, options) });
    }
  }

  async #resumeGroup(group: EncodedItem[], options: AckOptions): Promise<void> {
    if (!(await this.#sendGroup(group, options))) {
      for (const { item, draft } of selectOpen(group)) {
        await this.#sendAlone(item, draft, options);
      }
    }
  }

  async #awaitHolders(first: AckOptions): Promise<void> {
    let options = first;
    for (const { items, resume } of this.#stored.filter((each) => each.items.some(isPending))) {
      await resume(options);
      if (items.some(isPending)) {
        options = { ...options, waitMs: Math.min(options.waitMs ?? Infinity, BRIEF_WAIT_MS) };
      }
    }
  }

  async #sendAlone(item: Item, draft: Draft, options: AckOptions): Promise<void> {
    item.result = await submit(this.connection, draft, options).catch(toError);
    this.options.signal?.throwIfAborted();
    if (item.result instanceof Unavailable) {
      throw item.result;
    }
  }

  /** Returns false if the items must be sent one by one. */
  async #sendGroup(group: EncodedItem[], options: AckOptions): Promise<boolean> {
    try {
      for (const waitMs of sliceWait(options, this.connection.endpoint.tls && GROUP_BYTES_MAX)) {
        await this.#store(new Set(selectOpen(group)), waitMs);
      }
      return true;
    } catch (error) {
      // The request as a whole is refused because of one item or its size.
      if (!(error instanceof Refused && [400, 413].includes(error.status))) {
        throw error;
      }
      this.#mayGroup = error.status !== 413;
      return false;
    }
  }

  /** Repeats the request until each item is stored or refused. Patience and backoff start again after any progress. */
  async #store(open: Set<EncodedItem>, waitMs: number): Promise<void> {
    const { patienceMs = PATIENCE_MS, signal } = this.options;
    while (open.size > 0) {
      await this.connection.preferLinkedPeer();
      try {
        await this.connection.retry({ patienceMs, signal }, () => this.#attempt(open, waitMs));
      } catch (error) {
        if (isUnfit(error) && [...open].every(({ item }) => item.result)) {
          return;
        }
        // A peer whose answer is lost may have stored what another peer has refused.
        for (const { item } of [...open].filter((each) => isUnfit(each.item.result))) {
          item.result = undefined;
        }
        throw error;
      }
      if (open.size > 0) {
        await pause(BUSY_PAUSE_MS, signal);
      }
    }
  }

  /** Removes from `open` what needs no further attempt. An item that another peer may accept stays. */
  async #attempt(open: Set<EncodedItem>, waitMs: number): Promise<void> {
    const sent = [...open];
    const receipts = sent.map(({ draft }) => draft.receipt);
    const counted = await askHolders(this.connection, receipts, { ...this.options, waitMs });
    const answers: ItemAnswer[] =
      counted?.map((each) => ({ ...each, status: 200 })) ?? (await this.#post(sent, waitMs));
    let refusal: Error | undefined;
    for (const [index, encoded] of sent.entries()) {
      const answer = answers[index];
      if (!answer || !(answer.status >= 400 || answer.id)) {
        this.#noteLostAnswer(open);
        throw new Unavailable("the answer lacks a result: check that the address is that of a peer", 0);
      }
      const result =
        answer.status >= 400
          ? this.connection.noteProblem(answer.status, answer)
          : readAnswer(encoded.draft, answer, this.options);
      if (result instanceof Unavailable) {
        this.#noteLostAnswer(open);
        if (open.size < sent.length) {
          return;
        }
        throw result;
      }
      encoded.item.result = qualifyRefusal(encoded.draft, result, this.options);
      if (isUnfit(result)) {
        refusal = result;
      } else {
        open.delete(encoded);
      }
    }
    if (refusal) {
      throw refusal;
    }
  }

  async #post(items: EncodedItem[], waitMs: number): Promise<ItemAnswer[]> {
    const { signal } = this.options;
    const path = `/v1/submissions?${new URLSearchParams(toWaitParameters(this.options, waitMs))}`;
    const body = `{"submissions":[${items.map(({ json }) => json).join(",")}]}`;
    try {
      const request = { path, waitMs, signal };
      return (await this.connection.post<{ results: ItemAnswer[] }>("results", body, request)).results;
    } catch (error) {
      this.#noteLostAnswer(items);
      throw error;
    }
  }

  #noteLostAnswer(items: Iterable<EncodedItem>): void {
    for (const { draft } of items) {
      draft.mayBeStored ||= this.connection.mayHaveTakenEffect();
    }
  }
}
