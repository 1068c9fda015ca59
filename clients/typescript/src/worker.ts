/**
 * The named worker that one call of `consume` is to the peer. It takes batches, extends their leases and reports their
 * results. When a peer does not know its batches, as after a failover, the worker *resumes* them: it tells that peer which
 * transactions it has begun, so that no other worker gets them.
 */

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { cursorPath } from "./cursor.js";
import { Refused, Unavailable } from "./errors.js";
import type { Request } from "./exchange.js";
import type { Lease } from "./lease.js";
import { LinkedController, pause } from "./signals.js";
import {
  CANCEL_GRACE_MS,
  CONFLICT_PAUSE_MS,
  explainOldPeer,
  isFilterConflict,
  LEAVE_PATIENCE_MS,
  type Taker,
} from "./take.js";

/** The longest wait of a take while other batches need the connection for their results. Guess. */
const SHARED_WAIT_MS = 200;
/** How often a batch is resumed in vain before it counts as lost. */
const RESUMPTIONS_MAX = 3;
/** The answers to a resumption that is too large, and those of a peer before 0.4.0. */
const NO_RESUMPTION = new Set([400, 413, 404, 405]);
// The peer's limits for the parameters `worker`, `slots` and `problem`.
const HOST_CHARS_MAX = 60;
const SLOTS_MAX = 100_000;
const PROBLEM_CHARS_MAX = 200;
/** A password in a URL or a connection string, which a driver's error may quote. The groups are the text before it. */
const PASSWORD = /(:\/\/[^\s:/@]*:)\S*(?=@)|((?:password|pwd)\s*=\s*)(?:'[^']*'|"[^"]*"|[^\s;&]+)/gi;

export interface WorkerOptions {
  /** How many handlers may run at a time. */
  slots: number;
  /** The largest batch. The peer chooses the size up to this. */
  size: number;
  /** Asks for a batch only while no other batch of the cursor is leased. */
  isOrdered: boolean;
  countFreeSlots: () => number;
  /** Ends the taking of batches. */
  signal: AbortSignal;
}

/** A call of `take` that waits for a batch. */
interface BatchRequest {
  resolve(batch: HeldBatch | undefined): void;
  reject(error: unknown): void;
}

/** A batch whose results the peer has not accepted yet. */
export class HeldBatch {
  /** The indexes of the transactions whose handlers have begun. */
  readonly begun = new Set<number>();
  /** No further event may begin. The rest comes again from the peer. */
  isClosed = false;
  /** No handler runs or will begin, so the results can be reported. */
  isFinished = false;
  /** How often in a row a peer has not known the batch. */
  refusals = 0;

  constructor(readonly lease: Lease) {}

  /** A batch without progress is left to other workers, until its late results are reported. */
  get isClaimed(): boolean {
    return this.isFinished || this.lease.isRenewed;
  }

  /** For each event, the id of a begun transaction or an empty string. A failure that a peer has accepted must not count twice. */
  listBegunIds(): string[] {
    const { events, results } = this.lease;
    return events.map((event, index) =>
      event.event === "transaction" && this.begun.has(index) && !results.isFailureSent(index) ? event.id : "",
    );
  }
}

/** One loop sends all requests over one connection, because behind a Service a second connection may lead to another peer. */
export class Worker {
  readonly #name = `${hostname().slice(0, HOST_CHARS_MAX)}-${process.pid}-${randomBytes(3).toString("hex")}`;
  readonly #held = new Set<HeldBatch>();
  readonly #loop: Promise<void>;
  #request: BatchRequest | undefined;
  #mustResume = false;
  #problem = "";
  /** The last take has named a problem. */
  #isProblemSent = false;
  #isClosing = false;
  #wake: (() => void) | undefined;

  constructor(
    readonly taker: Taker,
    readonly options: WorkerOptions,
  ) {
    this.#loop = this.#run();
  }

  /** Waits for the next batch, through any outage. Undefined: the signal has aborted. */
  take(): Promise<HeldBatch | undefined> {
    return new Promise((resolve, reject) => {
      this.#request = { resolve, reject };
      this.#wake?.();
    });
  }

  /** Lets the worker report the results of a batch. If `take` is called in the same tick, one request does both. */
  finish(batch: HeldBatch): void {
    batch.isFinished = true;
    this.#wake?.();
  }

  /** Tells the peer why the worker cannot begin any work. An empty text ends the problem. */
  setProblem(problem: string): void {
    this.#problem = problem.replace(PASSWORD, "$1$2***").slice(0, PROBLEM_CHARS_MAX);
    if (this.#isProblemSent) {
      this.#wake?.();
    }
  }

  /** Reports the last results. The signal must have aborted, and all batches must be finished. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#wake?.();
    await this.#loop;
    this.taker.connection.close();
  }

  async #run(): Promise<void> {
    while (!this.#isClosing || this.#held.size > 0) {
      if (this.options.signal.aborted) {
        this.#answerRequest(undefined);
      }
      const idleMs = this.#measureIdleMs();
      await (idleMs > 0 ? this.#sleep(idleMs) : this.#exchange());
    }
  }

  /** The time until the next request is due. */
  #measureIdleMs(): number {
    if (this.#request || this.#mustResume || (this.#isProblemSent && !this.#problem)) {
      return 0;
    }
    const dueMs = [...this.#held].map((batch) => (batch.isFinished ? 0 : batch.lease.extensionDueMs));
    return Math.min(...dueMs) - performance.now();
  }

  async #sleep(durationMs: number): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
      timer = durationMs < Infinity ? setTimeout(resolve, durationMs).unref() : undefined;
    });
    clearTimeout(timer);
  }

  /** Repeats `#attempt` until a peer has answered. After the signal, it gives up soon. */
  async #exchange(): Promise<void> {
    const { connection } = this.taker;
    const signal = this.options.signal.aborted ? undefined : this.options.signal;
    const isLast = this.#isClosing;
    const grace = new LinkedController([signal], CANCEL_GRACE_MS);
    const attempt = () =>
      this.#attempt(grace.signal).catch((error: unknown) => {
        this.#mustResume ||= error instanceof Unavailable && !connection.isThrottled && !grace.signal.aborted;
        throw error;
      });
    try {
      await connection.preferLinkedPeer(async () => {
        this.#mustResume = true;
      });
      await connection.retry({ patienceMs: signal ? Infinity : LEAVE_PATIENCE_MS, signal }, attempt);
    } catch (error) {
      if (!signal?.aborted && (isLast || !(error instanceof Unavailable))) {
        await this.#handleFailure(error, signal && this.#request);
      }
    } finally {
      grace.release();
    }
  }

  /** Gives up what no peer accepts, and ends `request` with the error. */
  async #handleFailure(error: unknown, request: BatchRequest | undefined): Promise<void> {
    for (const batch of this.#held) {
      // A take for no events may still succeed where one for events is refused.
      if (this.#mustResume || (batch.isFinished && !request)) {
        this.#lose(batch);
      }
    }
    this.#mustResume = false;
    if (isFilterConflict(error)) {
      this.taker.warnOfConflict(error);
      await pause(CONFLICT_PAUSE_MS, this.options.signal);
    } else if (request) {
      this.#request = undefined;
      request.reject(explainOldPeer(error));
    }
  }

  /** Sends all requests that are due. It returns early if a batch must be resumed first. */
  async #attempt(signal: AbortSignal): Promise<void> {
    if (this.#mustResume) {
      await this.#resume(signal);
      this.#mustResume = false;
    }
    for (const batch of this.#held) {
      if (!this.#mustResume && !batch.isFinished && batch.lease.extensionDueMs <= performance.now()) {
        await this.#extend(batch, signal);
      }
    }
    const [last, ...others] = [...this.#held].filter((batch) => batch.isFinished);
    for (const batch of others) {
      await this.#sendTake(0, batch, signal);
    }
    const size = this.#request && !this.options.signal.aborted ? this.options.size : 0;
    if (size > 0 || last || (this.#isProblemSent && !this.#problem)) {
      await this.#sendTake(size, last, signal);
    }
  }

  async #extend(batch: HeldBatch, signal: AbortSignal): Promise<void> {
    if (await batch.lease.extend(signal)) {
      batch.refusals = 0;
    } else {
      this.#noteRefusal(batch);
    }
  }

  async #sendTake(size: number, done: HeldBatch | undefined, signal: AbortSignal): Promise<void> {
    if (done?.lease.hasSeveralReasons && !this.#mustResume) {
      await this.#extend(done, signal);
    }
    if (this.#mustResume || (done && !this.#held.has(done))) {
      return;
    }
    const others = [...this.#held].filter((batch) => batch !== done && batch.isClaimed);
    const waitMsMax = this.#limitWaitMs(done, others.length);
    const parameters = this.#describe(others.length, size > 0);
    const held = others.map(({ lease }) => lease.terms.batch);
    this.#isProblemSent = this.#problem !== "";
    const answer = await this.taker
      .send({ size, waitMsMax, done: done?.lease, signal, parameters, held })
      .catch((error: unknown) => {
        if (done && (signal.aborted || isFilterConflict(error))) {
          // The peer has probably got the acknowledgement, and will refuse a second one.
          done.lease.isReported = true;
        }
        throw error;
      });
    if (done && !answer.acknowledged) {
      this.#noteRefusal(done);
    } else {
      if (done) {
        this.#held.delete(done);
      }
      for (const batch of answer.resume ? others : []) {
        this.#noteRefusal(batch);
      }
    }
    const lease = size > 0 ? this.taker.toLease(answer) : undefined;
    if (lease) {
      const batch = new HeldBatch(lease);
      this.#held.add(batch);
      this.#answerRequest(batch);
    }
  }

  #limitWaitMs(done: HeldBatch | undefined, held: number): number {
    if (done?.lease.results.unsentReasons.length) {
      // If the answer were lost during a wait, the next peer would count the failures again.
      return 0;
    }
    return held > 0 ? Math.min(SHARED_WAIT_MS, this.taker.options.leaseMs / 20) : Infinity;
  }

  async #resume(signal: AbortSignal): Promise<void> {
    const { connection, cursor, query } = this.taker;
    const claimed = [...this.#held].filter((batch) => batch.isClaimed);
    if (claimed.length === 0 || !connection.mayUse("worker")) {
      return;
    }
    for (const batch of claimed) {
      batch.isClosed = true;
    }
    const batches = claimed.map((batch) => ({ batch: batch.lease.terms.batch, ids: batch.listBegunIds() }));
    const takeOver = connection.takesOver ? "&takeOver=true" : "";
    const request: Request = {
      method: "POST",
      path: `${cursorPath(cursor)}/resume?${query}${this.#describe(claimed.length, true)}${takeOver}`,
      headers: { "Content-Type": "application/json" },
      body: Buffer.from(JSON.stringify({ batches })),
      signal,
    };
    try {
      const { lost } = await connection.json<{ lost: string[] }>("lost", request);
      for (const batch of claimed.filter(({ lease }) => lost.includes(lease.terms.batch))) {
        this.#lose(batch);
      }
    } catch (error) {
      if (!(error instanceof Refused) || error.field === "register" || !NO_RESUMPTION.has(error.status)) {
        throw error;
      }
      // The next extension or take shows whether the peer still knows a batch.
      if (error.status === 404 || error.status === 405) {
        connection.parameters.set("worker", false);
      }
    }
  }

  /** The parameters that describe the worker, as far as the peer knows them. */
  #describe(held: number, wantsEvents: boolean): string {
    const { connection } = this.taker;
    const ordered =
      wantsEvents && this.options.isOrdered && connection.mayUse("ordered") ? "&ordered=true" : "";
    if (!connection.mayUse("worker")) {
      return ordered;
    }
    // An older peer names the first parameter that it does not know, so `worker` comes first.
    const parameters = new URLSearchParams({
      worker: this.#name,
      slots: `${Math.min(this.options.slots, SLOTS_MAX)}`,
      free: `${Math.min(this.options.countFreeSlots(), SLOTS_MAX)}`,
      held: `${held}`,
      ...(this.#problem ? { problem: this.#problem } : {}),
    });
    return `&${parameters}${ordered}`;
  }

  /** The peer does not know the batch. */
  #noteRefusal(batch: HeldBatch): void {
    batch.refusals += 1;
    if (
      batch.refusals > RESUMPTIONS_MAX ||
      batch.lease.isReported ||
      !this.taker.connection.mayUse("worker")
    ) {
      this.#lose(batch);
    } else {
      this.#mustResume = true;
    }
  }

  #lose(batch: HeldBatch): void {
    batch.isClosed = true;
    batch.lease.reportLoss();
    this.#held.delete(batch);
  }

  #answerRequest(batch: HeldBatch | undefined): void {
    this.#request?.resolve(batch);
    this.#request = undefined;
  }
}
