/** The requests with which a consumer takes and resumes batches, and the options that they carry. */

import { ArrivingBatch } from "./arriving-batch.js";
import { type Connection, FAILOVER_WAIT_MS } from "./connection.js";
import { cursorPath } from "./cursor.js";
import { Refused } from "./errors.js";
import type { EventCallbacks, EventFields } from "./events.js";
import { Lease } from "./lease.js";
import type { Worker } from "./worker.js";

/** The default lease of `consume` and `fetch`. */
export const LEASE_MS = 30_000;
export const BACKOFF_MS = 1_000;
export const BATCH_SIZE = 100;
/** How long a peer without failover waits for the first transaction of a batch. Some proxies give up after 15 s. */
const TAKE_WAIT_MS = 10_000;
/** The longest wait of a take while other batches need the connection for their results. Guess. */
const SHARED_WAIT_MS = 200;
const WORK_MAX_MS = 3_600_000;

export interface SubscribeOptions extends EventCallbacks {
  /** Selects registers by name. Without `register` and `registerPatterns`, all are read. */
  register?: string | string[];
  /**
   * Adds the registers that match a pattern, in which `*` stands for any text. `sales.*` matches only open registers, and
   * `example.org/sales.*` only private ones.
   */
  registerPatterns?: string | string[];
  /** Where a new cursor starts: `earliest`, `latest`, or a time such as `2026-01-31T12:00:00Z`. */
  start?: string;
  /**
   * Milliseconds after which the batch of a program that has died goes to another consumer of the cursor: 30 seconds by
   * default, and a minute for `subscribe` and `batches`. It is extended while the program works, unless that blocks the
   * event loop.
   */
  leaseMs?: number;
  /** How long the lease is extended without progress, so that a program that hangs loses its batch: an hour by default. */
  workMaxMs?: number;
  /** Makes the peer retry a failed transaction alone, and park it after so many attempts. Without it, it is repeated for ever. */
  parkAfter?: number;
  /** The pause after a failure, which doubles with `parkAfter`: a second by default. */
  backoffMs?: number;
  /** Ends the subscription. */
  signal?: AbortSignal;
}

export interface Take {
  /** 0 takes nothing. */
  size: number;
  /** Ends the wait for the first event. */
  untilMs?: number;
  signal?: AbortSignal | undefined;
}

export interface TakeAnswer {
  batch: string;
  acknowledged: boolean;
  /** The peer does not know a batch that the worker holds. */
  resume?: boolean;
  cursor?: string;
  warning?: string;
  duplicateWindowMs?: number;
  events: EventFields[];
}

/** Whether other consumers use the cursor with another filter. */
export function isFilterConflict(error: unknown): error is Refused {
  return error instanceof Refused && error.status === 409 && error.field === "cursor";
}

/** Sends the takes and resumptions of one consumer. Each method makes one attempt. */
export class CursorClient {
  /** The parameters that all these requests share. */
  readonly #query = new URLSearchParams();

  constructor(
    readonly connection: Connection,
    readonly cursor: string,
    readonly options: SubscribeOptions & { leaseMs: number },
    /** Without it, the consumer is anonymous. */
    readonly worker?: Worker,
  ) {
    const { register = [], registerPatterns = [] } = options;
    const { start = "earliest", leaseMs, parkAfter, backoffMs = BACKOFF_MS } = options;
    this.#query.set("from", start);
    this.#query.set("lease", `${leaseMs}ms`);
    if (parkAfter) {
      this.#query.set("parkAfter", `${parkAfter}`);
      this.#query.set("backoff", `${backoffMs}ms`);
    }
    for (const wanted of [register].flat()) {
      this.#query.append("register", wanted);
    }
    for (const pattern of [registerPatterns].flat()) {
      this.#query.append("registerPattern", pattern);
    }
    if (options.onErasure) {
      this.#query.set("erasures", "true");
    }
  }

  /** Ends the batch `done`, while the consumer goes on holding `others`. */
  async take(take: Take, done: Lease | undefined, others: Lease[]): Promise<TakeAnswer> {
    const { connection, cursor } = this;
    const { size, signal } = take;
    if (done?.hasSeveralReasons) {
      // If the peer does not know the batch, its answer to the take says so too.
      await done.extend(signal);
    }
    const waitMs = this.#chooseWaitMs(take, done, others.length);
    const path = `${this.#formatPath("take", others.length, size > 0)}&wait=${waitMs}ms&max=${size}${done?.done() ?? ""}`;
    const held = others.map(({ terms }) => terms.batch);
    const batch = new ArrivingBatch(connection, cursor, this.options.leaseMs, held);
    const onPart = (part: Buffer) => batch.notePart(part);
    const answer = await connection
      .json<TakeAnswer>("events", { method: "POST", path, waitMs, signal, onPart })
      .finally(() => batch.close());
    if (answer.warning) {
      connection.endpoint.warnRarely(answer.warning);
    }
    return answer;
  }

  toLease({ batch, events, cursor = this.cursor, duplicateWindowMs = 0 }: TakeAnswer): Lease {
    const { leaseMs, workMaxMs = WORK_MAX_MS } = this.options;
    const { endpoint, address } = this.connection;
    const terms = { cursor: this.cursor, batch, leaseMs, workMaxMs };
    return new Lease(this.connection, terms, events, { endpoint, address, cursor, duplicateWindowMs });
  }

  /** Returns the batches that are lost. If the peer cannot resume, the next extension or take shows whether it knows a batch. */
  async resume(leases: Lease[], signal: AbortSignal | undefined): Promise<Lease[]> {
    if (leases.length === 0) {
      return [];
    }
    const batches = leases.map((lease) => ({ batch: lease.terms.batch, ids: lease.closeAndListBegun() }));
    const request = { path: this.#formatPath("resume", leases.length, true), signal };
    try {
      const { lost } = await this.connection.post<{ lost: string[] }>(
        "lost",
        JSON.stringify({ batches }),
        request,
      );
      return leases.filter(({ terms }) => lost.includes(terms.batch));
    } catch (error) {
      if (error instanceof Refused && [400, 413].includes(error.status)) {
        // The worker holds more than the peer resumes.
        return [];
      }
      throw error;
    }
  }

  #chooseWaitMs({ size, untilMs = Infinity }: Take, done: Lease | undefined, held: number): number {
    // If the answer to failures were lost during a wait, a worker would resume, and the next peer would count them again.
    if (size === 0 || (this.worker && done?.results.unsentReasons.length)) {
      return 0;
    }
    const idleMs = this.connection.endpoint.tls ? FAILOVER_WAIT_MS : TAKE_WAIT_MS;
    const longestMs = held > 0 ? Math.min(SHARED_WAIT_MS, this.options.leaseMs / 20) : idleMs;
    return Math.ceil(Math.min(Math.max(untilMs - performance.now(), 0), longestMs));
  }

  #formatPath(route: string, held: number, wantsEvents: boolean): string {
    const { connection, worker } = this;
    const parameters = [
      this.#query,
      worker?.describe(held),
      wantsEvents && worker?.isOrdered && "ordered=true",
      wantsEvents && connection.takesOver && "takeOver=true",
    ];
    return `${cursorPath(this.cursor)}/${route}?${parameters.filter(Boolean).join("&")}`;
  }
}
