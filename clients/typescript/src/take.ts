/** The request for a batch, which also reports the results of an earlier one, and the options that it carries. */

import { ArrivingBatch } from "./arriving-batch.js";
import { type Connection, FAILOVER_WAIT_MS } from "./connection.js";
import { cursorPath } from "./cursor.js";
import { Refused, refusesParameter } from "./errors.js";
import type { EventCallbacks, EventFields } from "./events.js";
import { Lease } from "./lease.js";

/** The default lease of `consume` and `fetch`. */
export const LEASE_MS = 30_000;
export const BACKOFF_MS = 1_000;
export const BATCH_SIZE = 100;
/** How long a consumer that ends tries to return its batch. */
export const LEAVE_PATIENCE_MS = 1_000;
/** A cancelled take may still be answered for so long. A batch that is on its way would otherwise stay leased. Guess. */
export const CANCEL_GRACE_MS = 500;
/** The pause between takes while other consumers use the cursor with another filter. */
export const CONFLICT_PAUSE_MS = 500;
/** How long a peer without failover waits for the first transaction of a batch. Some proxies give up after 15 s. */
const TAKE_WAIT_MS = 10_000;
const WORK_MAX_MS = 3_600_000;
const NO_ERASURES = "this peer is older than 0.2.0 and reports no erasures: upgrade it";
const NO_PATTERNS = "this peer is older than 0.4.0 and has no register patterns: upgrade the peer";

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

export interface TakerOptions extends SubscribeOptions {
  leaseMs: number;
}

interface Take {
  /** 0 takes nothing. */
  size: number;
  /** Shortens the wait for the first event. */
  waitMsMax: number;
  /** The batch that ends with this take. */
  done: Lease | undefined;
  signal: AbortSignal | undefined;
  /** Further parameters, each with a leading `&`. */
  parameters?: string;
  /** The names of other batches of this connection, whose extensions a slow download would hold up. */
  held?: string[];
}

/** The answer to a take. Peers of version 0.1.0 leave out what is optional. */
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

/** Peers before 0.3.0 name no field. */
export function isFilterConflict(error: unknown): error is Refused {
  return (
    error instanceof Refused &&
    error.status === 409 &&
    (error.field === "cursor" || error.message.startsWith("the other consumers"))
  );
}

/** Asks for an upgrade if the peer is too old for an option. Returns any other error as it is. */
export function explainOldPeer(error: unknown): unknown {
  if (refusesParameter(error, "registerPattern")) {
    return new Refused(400, NO_PATTERNS);
  }
  return refusesParameter(error, "erasures") ? new Refused(400, NO_ERASURES) : error;
}

/** Sends the takes of one consumer. */
export class Taker {
  /** The parameters that all takes share. */
  readonly query = new URLSearchParams();

  constructor(
    readonly connection: Connection,
    readonly cursor: string,
    readonly options: TakerOptions,
  ) {
    const { register = [], registerPatterns = [] } = options;
    const { start = "earliest", leaseMs, parkAfter, backoffMs = BACKOFF_MS } = options;
    this.query.set("from", start);
    this.query.set("lease", `${leaseMs}`);
    if (parkAfter) {
      this.query.set("parkAfter", `${parkAfter}`);
      this.query.set("backoff", `${backoffMs}`);
    }
    for (const wanted of [register].flat()) {
      this.query.append("register", wanted);
    }
    for (const pattern of [registerPatterns].flat()) {
      this.query.append("registerPattern", pattern);
    }
    if (options.onErasure) {
      this.query.set("erasures", "true");
    }
  }

  /** Makes one attempt. */
  async send({ size, waitMsMax, done, signal, parameters = "", held = [] }: Take): Promise<TakeAnswer> {
    const { connection, cursor } = this;
    const longestMs = size === 0 ? 0 : connection.endpoint.tls ? FAILOVER_WAIT_MS : TAKE_WAIT_MS;
    const waitMs = Math.ceil(Math.min(Math.max(waitMsMax, 0), longestMs));
    const takeOver = size > 0 && connection.takesOver ? "&takeOver=true" : "";
    const path = `${cursorPath(cursor)}/take?${this.query}${parameters}&wait=${waitMs}&max=${size}${done?.done() ?? ""}${takeOver}`;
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

  /** Returns undefined for an empty batch. */
  toLease({ batch, events, cursor = this.cursor, duplicateWindowMs = 0 }: TakeAnswer): Lease | undefined {
    const { leaseMs, workMaxMs = WORK_MAX_MS } = this.options;
    const { endpoint, address } = this.connection;
    const terms = { cursor: this.cursor, batch, leaseMs, workMaxMs };
    const delivery = { endpoint, address, cursor, duplicateWindowMs };
    return events.length > 0 ? new Lease(this.connection, terms, events, delivery) : undefined;
  }

  warnOfConflict(conflict: Refused): void {
    this.connection.endpoint.warnRarely(`waiting for cursor ${this.cursor}`, `: ${conflict.message}`);
  }
}
