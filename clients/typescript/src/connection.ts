/** HTTP to one peer at a time: a connection that is kept, and where to go on when it fails. */

import type { Agent } from "node:http";
import type { Endpoint } from "./endpoint.js";
import { CertificateError, messageOf, Refused, Unavailable } from "./errors.js";
import { type Answer, exchange, type Request, Silent, Unreadable, Untrusted } from "./exchange.js";
import { saysAlone } from "./linked-peer.js";
import { pause } from "./signals.js";
import { isUnfit, UnfitPeers } from "./unfit.js";
import { checkVersion } from "./version.js";

// clients/README.md explains these times, which are the same in all client libraries.
/** How long a peer may be silent beyond the time for which it was asked to wait. */
const SILENCE_MS_MIN = 3_000;
const SILENCE_MS_MAX = 30_000;
/** Bounds how late a client notices that its peer has recovered. */
const PAUSE_MS_MAX = 5_000;
/** Applies instead while a worker holds a batch, because a restarted peer waits only 3 s for it to resume. */
const HOLDING_PAUSE_MS_MAX = 500;
/** The longest time for which a peer is asked to wait if another one could take its place. */
export const FAILOVER_WAIT_MS = 2_000;
/** The beginning of an outage, in which attempts follow each other quickly. */
export const FAILOVER_PERIOD_MS = 15_000;
/** The peers need 3 s to notice that one is gone, and then name its successor. */
const TAKE_OVER_AFTER_MS = 4_000;
const WARN_AFTER_MS = 5_000;
export const PATIENCE_MS = 60_000;
const STANDBY_PAUSE_MS = 1_000;
/** The shortest time between two moves to a linked peer, which may send the client back. Guess. */
const MOVE_PAUSE_MS = 1_000;
/** The peer is busy, stops, or has no room at the moment: a later try may succeed. */
const TEMPORARY = new Set([408, 429, 502, 503, 504, 507]);
/** The request may have taken effect: a proxy has lost the answer, or the peer has failed or stopped during a write. */
const UNCERTAIN = new Set([502, 503, 504]);

/** The body of an error response. */
export interface Problem {
  detail?: string;
  field?: string;
  peer?: string;
  inUse?: boolean;
}

export interface CallOptions {
  /** Milliseconds for which a peer that is busy or away is tried again: a minute by default. */
  patienceMs?: number;
  /** Ends the attempts. The request may have taken effect nevertheless. */
  signal?: AbortSignal;
}

export interface Patience {
  patienceMs: number;
  signal?: AbortSignal | undefined;
  /** Whether another attempt is possible at all. */
  canRepeat?: () => boolean;
  /** No other peer could accept the request if this one refuses it. */
  needsThisPeer?: boolean;
}

/** Sends one request at a time. It has an agent of its own, because each socket to one address may lead to another peer. */
export class Connection {
  /** The next take asks to move the cursor to this peer. */
  takesOver = false;
  /** The cursor has live consumers at a peer that this client cannot reach. */
  isStandby = false;
  /** Runs before an attempt that may reach another peer than the last successful one did. */
  afterMove: (() => Promise<void>) | undefined;
  /** Set by a worker. Says whether it has a batch to resume. */
  holdsBatch: (() => boolean) | undefined;
  #hasMoved = false;
  #agent: Agent;
  #isAlone = false;
  #movedAtMs = Number.NEGATIVE_INFINITY;
  #hasSucceeded = false;
  #index: number;
  /** The peer that serves the cursor, if another one has named it. */
  #redirect: string | undefined;
  /** Of the last request: the token, the status or 0, what a 421 has said, and whether it went out. */
  #last = { token: "", status: 0, servedBy: "", inUse: false, isSent: false };
  #silenceMs = 0;
  #failingSinceMs = 0;
  #misdirectedSinceMs = 0;
  /** The peers that have been named since then. */
  readonly #followed = new Set<string>();
  #pauseMs = 0;

  constructor(
    readonly endpoint: Endpoint,
    address?: string,
  ) {
    this.#agent = endpoint.createAgent();
    this.#index = endpoint.preferred;
    this.#redirect = address === this.address ? undefined : address;
    this.#endOutage();
  }

  /** Where the next request goes. */
  get address(): string {
    return this.#redirect ?? this.endpoint.addresses[this.#index] ?? "";
  }

  /** The next request connects again. */
  close(): void {
    this.#agent.destroy();
    this.#hasMoved = true;
    this.#isAlone = false;
  }

  /** Whether the peer has refused the last request only because the application sends too many. */
  get isThrottled(): boolean {
    return this.#last.status === 429;
  }

  /** Whether the peer is alone, and a linked one is known. */
  get shouldMove(): boolean {
    return (
      this.#isAlone && this.endpoint.search.hasResult && performance.now() - this.#movedAtMs > MOVE_PAUSE_MS
    );
  }

  /** Leaves a peer that is alone for a linked one, if there is one. `beforeMove` can still use the old peer. */
  async preferLinkedPeer(beforeMove?: () => Promise<void>): Promise<void> {
    if (this.#isAlone) {
      await this.endpoint.search.ready;
    }
    if (!this.shouldMove) {
      return;
    }
    await beforeMove?.();
    const linked = this.endpoint.search.takeResult();
    if (linked) {
      this.close();
      this.#agent = linked.agent ?? this.#agent;
      this.#index = this.endpoint.preferred = linked.index;
      this.#redirect = undefined;
      this.#movedAtMs = performance.now();
    }
  }

  /** Makes one attempt, and returns the answer if the peer accepts the request. */
  async send(request: Request): Promise<Answer> {
    const { address } = this;
    if (!this.endpoint.checkedAddresses.has(address)) {
      checkVersion(address, String(parseBody(await this.#readStatus(request.signal)).version));
      this.endpoint.checkedAddresses.add(address);
    }
    return this.#exchange(request);
  }

  /** Empty if the request is refused for another reason than its token, as by a proxy. */
  async #readStatus(signal: AbortSignal | undefined): Promise<string> {
    try {
      const answer = await this.#exchange({ method: "GET", path: "/v1/status", signal });
      return await answer.text().catch((error: unknown) => Promise.reject(this.#explain(error)));
    } catch (error) {
      if (error instanceof Refused && error.status !== 401) {
        return "";
      }
      throw error;
    } finally {
      // The caller's own request has not been sent yet.
      this.#last.isSent = false;
    }
  }

  async #exchange(request: Request): Promise<Answer> {
    const token = this.endpoint.readToken();
    const credentials = token ? { Authorization: `Bearer ${token}` } : {};
    // Lets consumers recognise a retry at another peer even if a peer's clock is wrong.
    const time = request.body && this.endpoint.tls ? { "Sorcha-Time": `${Date.now()}` } : {};
    const headers = { ...request.headers, ...credentials, ...time };
    this.#last = { token, status: 0, servedBy: "", inUse: false, isSent: false };
    let answer: Answer;
    let problem: Problem;
    try {
      const silenceMs = this.#silenceMs + (request.waitMs ?? 0);
      const onSend = () => {
        this.#last.isSent = true;
      };
      answer = await exchange(
        this.endpoint,
        this.#agent,
        this.address,
        { ...request, headers, onSend },
        silenceMs,
      );
      this.#last.status = answer.message.statusCode ?? 0;
      this.#isAlone = !!this.endpoint.tls && saysAlone(answer.message);
      if (this.#isAlone) {
        this.endpoint.search.start(credentials);
      }
      if (this.#last.status < 400) {
        return answer;
      }
      problem = parseBody(await answer.text());
    } catch (error) {
      request.signal?.throwIfAborted();
      throw this.#explain(error);
    }
    const detail = String(problem.detail || answer.message.statusMessage);
    const retryAfterMs = 1000 * (Number(answer.message.headers["retry-after"]) || 0);
    throw this.noteProblem(this.#last.status, { ...problem, detail }, retryAfterMs);
  }

  /** Returns the error for a refused request or item, and remembers what `retry` needs to know about it. */
  noteProblem(status: number, problem: Problem, retryAfterMs = 0): Refused | Unavailable {
    const { detail = `status ${status}`, field, peer, inUse } = problem;
    this.#last.status = status;
    if (status === 421 && this.endpoint.tls) {
      this.#last.servedBy = /^[\w.:[\]-]+$/.exec(peer ?? "")?.[0] ?? "";
      this.#last.inUse = inUse === true;
    } else if (!TEMPORARY.has(status)) {
      return new Refused(status, detail, field);
    }
    return new Unavailable(detail, retryAfterMs);
  }

  /** Like `send`, and parses the answer. One that ends early or lacks `field` counts as no answer. */
  async json<T>(field: keyof T & string, request: Request): Promise<T> {
    const answer = await this.send(request);
    let parsed: T | null;
    try {
      parsed = JSON.parse(await answer.text(request.onPart));
    } catch (error) {
      request.signal?.throwIfAborted();
      throw new Unavailable(`the peer's answer cannot be read: ${messageOf(error)}`, 0);
    }
    if (parsed?.[field] === undefined) {
      throw new Unavailable(`the answer has no ${field}: check that the address is that of a peer`, 0);
    }
    return parsed;
  }

  /** Like `json`, for a POST whose body is JSON too. */
  post<T>(field: keyof T & string, json: string, request: Omit<Request, "method">): Promise<T> {
    const headers = { "Content-Type": "application/json" };
    return this.json<T>(field, { ...request, method: "POST", headers, body: Buffer.from(json) });
  }

  /** Repeats an attempt while its error is temporary, or while another peer may accept what this one refuses. */
  async retry<T>(patience: Patience, attempt: () => Promise<T>): Promise<T> {
    const { patienceMs, signal, canRepeat, needsThisPeer } = patience;
    let unfit: UnfitPeers | undefined;
    for (const untilMs = performance.now() + patienceMs; ;) {
      signal?.throwIfAborted();
      const { afterMove } = this;
      if (afterMove && this.#hasMoved) {
        this.afterMove = undefined;
        await afterMove();
        this.afterMove = afterMove;
      }
      try {
        const result = await attempt();
        this.#hasMoved = false;
        this.#endOutage();
        this.#hasSucceeded = true;
        if (unfit) {
          this.endpoint.preferred = this.#index;
          this.endpoint.warnRarely("a peer has refused what another one accepts", `: ${unfit.error.message}`);
        }
        return result;
      } catch (error) {
        signal?.throwIfAborted();
        if (this.#hasNewToken() && canRepeat?.() !== false) {
          continue;
        }
        let pauseMs = 0;
        const index = this.#redirect ? undefined : this.#index;
        if (error instanceof Unavailable) {
          pauseMs = this.#prepareRetry(error);
        } else if (isUnfit(error) && this.endpoint.tls && !needsThisPeer) {
          unfit ??= new UnfitPeers(this.endpoint.addresses.length, error);
          this.#useNextAddress();
        } else {
          this.#endOutage();
          throw error;
        }
        if (this.#last.inUse || this.#last.status === 429) {
          unfit = undefined;
        } else if (this.#last.servedBy) {
          unfit?.noteFit();
        } else if (unfit && !this.#skipUnfit(unfit, index, error)) {
          // A consumer that has worked waits for its peer to return.
          if (!(unfit.hasOutage && this.#hasSucceeded && patienceMs === Infinity)) {
            this.#endOutage();
            throw unfit.error;
          }
          unfit = undefined;
        }
        const leftMs = untilMs - performance.now();
        if ((leftMs <= 0 && (!unfit || this.#last.servedBy)) || canRepeat?.() === false) {
          this.endpoint.preferred = unfit ? this.#index : this.endpoint.preferred;
          throw error;
        }
        await pause(leftMs > 0 ? Math.min(pauseMs, leftMs) : pauseMs, signal);
      }
    }
  }

  /** Whether the last request went out, and no answer has ruled out that the peer carried it out. */
  mayHaveTakenEffect(): boolean {
    const { isSent, status } = this.#last;
    return isSent && (status < 400 || UNCERTAIN.has(status));
  }

  /** Whether the peer has refused a token that has been replaced since. */
  #hasNewToken(): boolean {
    return this.#last.status === 401 && this.endpoint.readToken() !== this.#last.token;
  }

  /** Counts a failure at an address, or without `index` after a redirect. Returns whether an address is left to try. */
  #skipUnfit(unfit: UnfitPeers, index: number | undefined, error: unknown): boolean {
    if (index !== undefined) {
      unfit.count(index, error);
    } else if (performance.now() - unfit.sinceMs > FAILOVER_PERIOD_MS) {
      unfit.hasOutage ||= !isUnfit(error);
      return false;
    }
    const next = unfit.findNext(this.#index);
    this.#index = next ?? this.#index;
    return next !== undefined;
  }

  #explain(error: unknown): unknown {
    if (error instanceof Unreadable) {
      return error.cause;
    }
    if (error instanceof Silent) {
      this.#silenceMs = Math.min(2 * this.#silenceMs, SILENCE_MS_MAX);
    }
    // The name of a peer that is gone may lead to another server for a while.
    if (error instanceof Untrusted && !this.#redirect) {
      return new CertificateError(this.address, error);
    }
    const reason = `the peer does not answer: ${this.address}: ${messageOf(error)}`;
    return Object.assign(new Unavailable(reason, 0), { cause: error });
  }

  /** Chooses where the next attempt is made, and returns the pause before it. */
  #prepareRetry(error: Unavailable): number {
    const { status, servedBy, inUse } = this.#last;
    this.isStandby = inUse && this.#misdirectedSinceMs > 0 && this.#followed.has(servedBy);
    if (this.isStandby) {
      this.endpoint.warnRarely(
        `waiting as a standby: the cursor is in use at ${servedBy}, which this client cannot reach`,
      );
      this.#failingSinceMs = this.#pauseMs = 0;
      this.#follow(servedBy);
      return STANDBY_PAUSE_MS;
    }
    this.#failingSinceMs ||= performance.now();
    const outageMs = performance.now() - this.#failingSinceMs;
    if (outageMs > WARN_AFTER_MS) {
      this.endpoint.warnRarely("the peer is unavailable, and is tried again", `: ${error.message}`);
    }
    if (!this.endpoint.tls || status === 429) {
      return Math.max(this.#backOff(100, PAUSE_MS_MAX), error.retryAfterMs);
    }
    if (servedBy) {
      this.#follow(servedBy);
    } else {
      this.#failOver();
    }
    return outageMs < FAILOVER_PERIOD_MS ? this.#backOff(40, 250) : this.#backOff(250, PAUSE_MS_MAX);
  }

  /** Goes to the peer that serves the cursor, or stays and takes the cursor over if that has not helped for long. */
  #follow(servedBy: string): void {
    if (!this.#misdirectedSinceMs) {
      this.#misdirectedSinceMs = performance.now();
      this.#followed.clear();
    }
    // A peer that is named for the first time may just have taken over.
    const isUnreachable =
      this.#followed.has(servedBy) && performance.now() - this.#misdirectedSinceMs > TAKE_OVER_AFTER_MS;
    this.takesOver &&= !this.#last.inUse;
    if (isUnreachable && !this.#last.inUse) {
      this.takesOver = true;
      this.#misdirectedSinceMs = 0;
    } else {
      this.close();
      this.#redirect = `https://${servedBy}`;
      this.#followed.add(servedBy);
    }
  }

  #failOver(): void {
    const wasRedirected = !!this.#redirect;
    this.#useNextAddress();
    if (!wasRedirected) {
      this.endpoint.preferred = this.#index;
      this.endpoint.failedAtMs = performance.now();
    } else if (this.#last.status) {
      // The peer that serves the cursor can be reached, and hands it over by itself.
      this.#misdirectedSinceMs = 0;
    }
  }

  #useNextAddress(): void {
    this.close();
    this.#index = (this.#index + 1) % this.endpoint.addresses.length;
    this.#redirect = undefined;
    this.takesOver = false;
  }

  /** A pause that is longer after each failure, and different for each client. */
  #backOff(shortestMs: number, longestMs: number): number {
    const limitMs = this.holdsBatch?.() ? Math.min(longestMs, HOLDING_PAUSE_MS_MAX) : longestMs;
    this.#pauseMs = Math.min(Math.max(2 * this.#pauseMs, shortestMs), limitMs);
    return this.#pauseMs * (0.5 + Math.random() / 2);
  }

  #endOutage(): void {
    this.#failingSinceMs = this.#misdirectedSinceMs = this.#pauseMs = 0;
    this.#silenceMs = this.endpoint.tls ? SILENCE_MS_MIN : SILENCE_MS_MAX;
    this.takesOver = this.isStandby = false;
  }
}

/** Reads a problem or a status. A proxy may answer with plain text instead. */
function parseBody(text: string): Problem & { version?: unknown } {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return { detail: text.slice(0, 200) };
  }
}
