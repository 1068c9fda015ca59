// Runs a search of the peer's transactions. The peer scans for a moment at each request, and says where to continue.
// @ts-check

import { explainFailure, json, request, sleep } from "./source.js";

/**
 * @typedef {object} Transaction
 * @property {string} id
 * @property {number} position
 * @property {string} register
 * @property {string} origin
 * @property {number} incarnation
 * @property {number} sequence
 * @property {number} publishedUnixMs
 * @property {number} receivedUnixMs
 * @property {number} bodyBytes
 * @property {boolean} private
 * @property {boolean} [erased]
 * @property {Record<string, string>} [headers]
 */

/** @typedef {{key: string, transaction: Transaction, excerpt: string, excerptOffset: number, more: boolean, missing?: string}} Match */

/** The most matches that the peer returns for one request. */
const STEP_MATCHES_MAX = 1_000;
/** A step may wait for the steps of other searches, and for a slow disk. */
const STEP_TIMEOUT_MS = 30_000;
/** The rows of the longest page. */
const CHECKED_MAX = 250;
const BUSY_STATUS = 429;
const BUSY_PAUSE_MS = 500;

/**
 * Splits what the reader has typed into words. Quotes keep several words together, and are otherwise ordinary characters, as in JSON.
 * @param {string} typed
 */
export function splitWords(typed) {
  return [...typed.matchAll(/"([^"]*\s[^"]*)"(?=\s|$)|\S+/g)].map(([word, quoted]) => quoted ?? word);
}

/**
 * Splits a list at its commas. An item in double quotes is a JSON string, and may have commas and outer spaces.
 * @param {string} typed
 */
export function splitList(typed) {
  const items = typed.match(/"(?:[^"\\]|\\.)*"(?=\s*(?:,|$))|[^,\s][^,]*/g) ?? [];
  return items.map((item) => {
    try {
      return item.startsWith('"') ? String(JSON.parse(item)) : item.trim();
    } catch {
      return item.trim();
    }
  });
}

/**
 * The reverse of `splitList`.
 * @param {string[]} items
 */
export const joinList = (items) => items.map((item) => (/^[\s"]|[,\r\n]|\s$/.test(item) ? JSON.stringify(item) : item)).join(", ");

/** A search, and what it has found so far. */
export class Search {
  /** @type {Match[]} */
  matches = [];
  /** @type {string[]} */
  warnings = [];
  searched = 0;
  /** From 0 to 1. */
  progress = 0;
  isComplete = false;
  /** When the peer has last answered. */
  answeredAt = 0;
  #next;
  #query;

  /**
   * @param {URLSearchParams} form The fields of the search form, by name.
   * @param {number} start The position in the peer's log at which the search begins; 0: at its end or beginning.
   */
  constructor(form, start = 0) {
    this.start = start;
    this.#next = start;
    this.words = splitWords(form.get("text") ?? "");
    this.#query = new URLSearchParams(this.words.map((word) => ["text", word]));
    for (const name of splitList(form.get("registers") ?? "")) this.#query.append(name.includes("*") ? "registerPattern" : "register", name);
    const headers = splitList(form.get("header") ?? "").map((header) => header.replace(/\s*:\s*/, ":"));
    for (const header of headers) this.#query.append("header", header);
    this.headerNames = headers.map((header) => header.split(":")[0]);
    const since = new Date(Date.now() - Number(form.get("minutes")) * 60_000);
    if (form.has("minutes")) this.#query.set("from", since.toJSON());
    for (const name of ["from", "until", "oldestFirst"]) {
      const value = form.get(name)?.trim();
      if (value) this.#query.set(name, value);
    }
  }

  /**
   * Continues until it has the `wanted` number of matches or is complete. Calls `stepped` after each answer.
   * @type {(wanted: number, cancelled: AbortSignal, stepped: () => void) => Promise<void>}
   */
  async advance(wanted, cancelled, stepped) {
    while (!this.isComplete && this.matches.length < wanted) {
      const path = `/v1/search?${this.#query}&start=${this.#next}&limit=${Math.min(wanted - this.matches.length, STEP_MATCHES_MAX)}`;
      const step = await readStep(path, cancelled);
      cancelled.throwIfAborted();
      for (const match of step.matches) this.matches.push({ ...match, key: match.transaction.id });
      this.warnings.push(...step.warnings);
      this.searched += step.searched;
      this.progress = 1 - step.remaining / Math.max(step.total, 1);
      this.answeredAt = Date.now();
      this.#next = step.next;
      this.isComplete = step.next === 0;
      stepped();
    }
  }

  /** Forgets the excerpts of the bodies that have been erased or removed since they were found. */
  async dropMissingBodies() {
    const matches = this.matches.slice(0, CHECKED_MAX).filter((match) => !match.missing);
    if (matches.length === 0) return;
    const body = JSON.stringify(matches.map((match) => match.key));
    const states = await json("/dashboard/missing-bodies", undefined, { method: "POST", headers: { "content-type": "application/json" }, body });
    matches.forEach((match, at) => states[at] && Object.assign(match, { excerpt: "", missing: states[at] }));
  }
}

/** @type {(path: string, cancelled: AbortSignal) => Promise<any>} */
async function readStep(path, cancelled) {
  for (;;) {
    try {
      const signal = AbortSignal.any([cancelled, AbortSignal.timeout(STEP_TIMEOUT_MS)]);
      return await (await request(path, { method: "POST", signal })).json().catch(explainFailure);
    } catch (error) {
      if (/** @type {{status?: number}} */ (error).status !== BUSY_STATUS) throw error;
      await sleep(BUSY_PAUSE_MS);
    }
  }
}
