/** HTTP to one peer at a time: a connection that is kept, and where to go on when it fails. */

import http from "node:http";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import type { Endpoint } from "./endpoint.js";
import { CertificateError, messageOf, Refused, Unavailable } from "./errors.js";
import { type Answer, exchange, type Request, Silent, Unreadable, Untrusted } from "./exchange.js";

// clients/README.md explains these times, which are the same in all client libraries.
/** How long a peer may be silent beyond the time for which it was asked to wait. */
const SILENCE_MS_MIN = 3_000;
const SILENCE_MS_MAX = 30_000;
/** The longest time for which a peer is asked to wait if another one could take its place. */
export const FAILOVER_WAIT_MS = 2_000;
/** The beginning of an outage, in which attempts follow each other quickly. */
export const FAILOVER_PERIOD_MS = 15_000;
/** The peers need 3 s to notice that one is gone, and then name its successor. */
const TAKE_OVER_AFTER_MS = 4_000;
const WARN_AFTER_MS = 5_000;
/** After this time a firewall may have forgotten an idle connection. Guess. */
const IDLE_TIMEOUT_MS = 60_000;
/** The peer is busy, stops, or has no room at the moment: a later try may succeed. */
const TEMPORARY = new Set([408, 429, 502, 503, 504, 507]);

export interface Patience {
  patienceMs: number;
  signal?: AbortSignal | undefined;
  /** Whether another attempt is possible at all. */
  canRepeat?: () => boolean;
}

/** Sends one request at a time. It has an agent of its own, because each socket to one address may lead to another peer. */
export class Connection {
  /** The next take asks to move the cursor to this peer. */
  takesOver = false;
  readonly #agent: http.Agent;
  #index: number;
  /** The peer that serves the cursor, if another one has named it. */
  #redirect: string | undefined;
  /** Of the last request: the token, the status or 0, and the peer that a 421 has named. */
  #last = { token: "", status: 0, servedBy: "" };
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
    const options = { keepAlive: true, timeout: IDLE_TIMEOUT_MS };
    this.#agent = endpoint.tls
      ? new https.Agent({ ...options, secureContext: endpoint.tls, maxCachedSessions: 0 })
      : new http.Agent(options);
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
  }

  /** Makes one attempt, and returns the answer if the peer accepts the request. */
  async send(request: Request): Promise<Answer> {
    const token = this.endpoint.readToken();
    const headers = { ...request.headers, ...(token ? { Authorization: `Bearer ${token}` } : {}) };
    this.#last = { token, status: 0, servedBy: "" };
    let answer: Answer;
    let problem: { detail?: string; peer?: string };
    try {
      const silenceMs = this.#silenceMs + (request.waitMs ?? 0);
      answer = await exchange(this.endpoint, this.#agent, this.address, { ...request, headers }, silenceMs);
      this.#last.status = answer.message.statusCode ?? 0;
      if (this.#last.status < 400) {
        return answer;
      }
      problem = parseProblem(await answer.text());
    } catch (error) {
      request.signal?.throwIfAborted();
      throw this.#explain(error);
    }
    const { status } = this.#last;
    const reason = String(problem.detail || answer.message.statusMessage);
    if (status === 421 && this.endpoint.tls) {
      this.#last.servedBy = /^[\w.:[\]-]+$/.exec(problem.peer ?? "")?.[0] ?? "";
    } else if (!TEMPORARY.has(status)) {
      throw new Refused(status, reason);
    }
    throw new Unavailable(reason, 1000 * (Number(answer.message.headers["retry-after"]) || 0));
  }

  /** Like `send`, and parses the answer. One that ends early or lacks `field` counts as no answer. */
  async json<T>(field: keyof T & string, request: Request): Promise<T> {
    const answer = await this.send(request);
    let parsed: T | null;
    try {
      parsed = JSON.parse(await answer.text());
    } catch (error) {
      request.signal?.throwIfAborted();
      throw new Unavailable(`the peer's answer cannot be read: ${messageOf(error)}`, 0);
    }
    if (parsed?.[field] === undefined) {
      throw new Unavailable(`the answer has no ${field}: check that the address is that of a peer`, 0);
    }
    return parsed;
  }

  /** Repeats an attempt while its error is temporary. */
  async retry<T>({ patienceMs, signal, canRepeat }: Patience, attempt: () => Promise<T>): Promise<T> {
    for (const untilMs = performance.now() + patienceMs; ; ) {
      try {
        const result = await attempt();
        this.#endOutage();
        return result;
      } catch (error) {
        const pauseMs = this.#prepareRetry(error);
        const leftMs = untilMs - performance.now();
        if (pauseMs === undefined || leftMs <= 0 || canRepeat?.() === false) {
          throw error;
        }
        await sleep(Math.min(pauseMs, leftMs), undefined, { signal }).catch(() => signal?.throwIfAborted());
      }
    }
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
    return new Unavailable(`the peer does not answer: ${this.address}: ${messageOf(error)}`, 0);
  }

  /** Chooses where and after what pause the next attempt is made, if any. */
  #prepareRetry(error: unknown): number | undefined {
    const { token, status, servedBy } = this.#last;
    if (!(error instanceof Unavailable)) {
      this.#endOutage();
      return status === 401 && this.endpoint.readToken() !== token ? 0 : undefined;
    }
    this.#failingSinceMs ||= performance.now();
    const outageMs = performance.now() - this.#failingSinceMs;
    if (outageMs > WARN_AFTER_MS) {
      this.endpoint.warnRarely("the peer is unavailable, and is tried again", `: ${error.message}`);
    }
    if (!this.endpoint.tls || status === 429) {
      return Math.max(this.#backOff(100, 30_000), error.retryAfterMs);
    }
    if (servedBy) {
      this.#follow(servedBy);
    } else {
      this.#failOver();
    }
    return outageMs < FAILOVER_PERIOD_MS ? this.#backOff(40, 250) : this.#backOff(250, 5_000);
  }

  /** Goes to the peer that serves the cursor, or stays and takes the cursor over if that has not helped for long. */
  #follow(servedBy: string): void {
    if (!this.#misdirectedSinceMs) {
      this.#misdirectedSinceMs = performance.now();
      this.#followed.clear();
    }
    // A peer that is named for the first time may just have taken over.
    if (this.#followed.has(servedBy) && performance.now() - this.#misdirectedSinceMs > TAKE_OVER_AFTER_MS) {
      this.takesOver = true;
      this.#misdirectedSinceMs = 0;
    } else {
      this.close();
      this.#redirect = `https://${servedBy}`;
      this.#followed.add(servedBy);
    }
  }

  #failOver(): void {
    this.close();
    this.#index = (this.#index + 1) % this.endpoint.addresses.length;
    if (!this.#redirect) {
      this.endpoint.preferred = this.#index;
      this.endpoint.failedAtMs = performance.now();
    } else if (this.#last.status) {
      // The peer that serves the cursor can be reached, and hands it over by itself.
      this.#misdirectedSinceMs = 0;
    }
    this.#redirect = undefined;
    this.takesOver = false;
  }

  /** A pause that is longer after each failure, and different for each client. */
  #backOff(shortestMs: number, longestMs: number): number {
    this.#pauseMs = Math.min(Math.max(2 * this.#pauseMs, shortestMs), longestMs);
    return this.#pauseMs * (0.5 + Math.random() / 2);
  }

  #endOutage(): void {
    this.#failingSinceMs = this.#misdirectedSinceMs = this.#pauseMs = 0;
    this.#silenceMs = this.endpoint.tls ? SILENCE_MS_MIN : SILENCE_MS_MAX;
    this.takesOver = false;
  }
}

function parseProblem(text: string): { detail?: string; peer?: string } {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return { detail: text.slice(0, 200) };
  }
}
