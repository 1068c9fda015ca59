/** Searches in the background for a peer that has links to other peers, while the peer in use says that it is alone. */

import type { Agent, IncomingMessage } from "node:http";
import https from "node:https";
import { finished } from "node:stream/promises";
import { pause } from "./signals.js";

/** Connections that are tried at a single address, which may be that of a load balancer. Guess. */
export const CONNECTIONS_PER_SERVICE = 6;
/** The pause between two searches. Guess, as are the following times. */
const SEARCH_PAUSE_MS = 2_000;
const PROBE_TIMEOUT_MS = 3_000;
/** How long requests wait for the first search. Later searches delay no request. */
const FIRST_SEARCH_WAIT_MS = 500;
/** How long the result of a search is trusted. */
const RESULT_LIFETIME_MS = 10_000;

interface SearchTarget {
  addresses: string[];
  createAgent(): Agent;
  warnRarely(text: string): void;
}

export interface LinkedPeer {
  /** The index of its address. */
  index: number;
  /** Has the probe's socket. Behind a load balancer, only that socket is known to lead to this peer. */
  agent: Agent | undefined;
}

export function saysAlone(message: IncomingMessage): boolean {
  return message.headers["sorcha-alone"] === "true";
}

export class LinkedPeerSearch {
  /** Resolves when requests should no longer wait for the search. */
  ready: Promise<void> | undefined;
  readonly #probes = new Set<Agent>();
  #result: LinkedPeer | undefined;
  #isRunning = false;
  #endedAtMs = Number.NEGATIVE_INFINITY;

  constructor(readonly target: SearchTarget) {}

  get hasResult(): boolean {
    return this.#result !== undefined && performance.now() - this.#endedAtMs < RESULT_LIFETIME_MS;
  }

  /** Starts a search unless one is running or has just ended. */
  start(headers: Record<string, string>): void {
    const idleMs = performance.now() - this.#endedAtMs;
    if (this.#isRunning || idleMs < SEARCH_PAUSE_MS) {
      return;
    }
    const hasFailedRecently = !this.#result && idleMs < RESULT_LIFETIME_MS;
    const ended = new AbortController();
    this.ready = hasFailedRecently ? undefined : pause(FIRST_SEARCH_WAIT_MS, ended.signal);
    this.#search(headers).finally(() => ended.abort());
  }

  /** Only the first caller gets the probe's socket. */
  takeResult(): LinkedPeer | undefined {
    const result = this.#result;
    this.#result = result && { index: result.index, agent: undefined };
    return result;
  }

  close(): void {
    for (const agent of this.#probes) {
      agent.destroy();
    }
    this.#probes.clear();
    this.takeResult()?.agent?.destroy();
  }

  async #search(headers: Record<string, string>): Promise<void> {
    const { addresses } = this.target;
    const length = addresses.length > 1 ? addresses.length : CONNECTIONS_PER_SERVICE;
    this.#isRunning = true;
    const probes = Array.from({ length }, (_, number) => this.#probe(number % addresses.length, headers));
    const result = await Promise.any(probes).catch(() => undefined);
    if (result) {
      this.#probes.delete(result.agent);
    } else if (this.#probes.size > 0) {
      this.target.warnRarely(
        "the peer is alone, and no linked peer answers: work continues there, without the other peers' transactions",
      );
    }
    this.close();
    this.#result = result;
    this.#endedAtMs = performance.now();
    this.#isRunning = false;
  }

  /** Rejects unless the peer accepts the token and is linked. Its socket does not keep the process alive. */
  async #probe(index: number, headers: Record<string, string>): Promise<{ index: number; agent: Agent }> {
    const agent = this.target.createAgent();
    this.#probes.add(agent);
    using _timer = setTimeout(() => agent.destroy(), PROBE_TIMEOUT_MS).unref();
    const message = await new Promise<IncomingMessage>((resolve, reject) => {
      https
        .get(`${this.target.addresses[index]}/v1/status`, { agent, headers }, resolve)
        .on("socket", (socket) => socket.unref())
        .on("error", reject);
    });
    await finished(message.resume());
    if (Number(message.statusCode) >= 300 || saysAlone(message)) {
      throw new Error("the peer is alone, or refuses the probe");
    }
    return { index, agent };
  }
}
