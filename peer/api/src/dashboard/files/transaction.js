// The page of one transaction: its header and body, which peers hold it, and which cursors have passed it.
// @ts-check

import { describeBody } from "./body.js";
import { peerName, registerName } from "./names.js";
import { $, bytes, count, el, marked, moment, onSubmit, say, span } from "./page.js";
import { json } from "./source.js";
import { Rows } from "./table.js";

/** @import {Transaction} from "./search.js" */
/** @typedef {{name: string, state: string}} CursorProgress */
/** @typedef {{transaction: Transaction, way: string, from: string, holders: string[], cursors?: CursorProgress[]}} Trace */
/** @typedef {{uri: string, state: string, dashboard?: string}} Member */
/** @typedef {{one: Transaction, holders: Set<string>, members: Member[], isAsking: boolean, askedAt: number}} Page */

/** How long other peers are asked whether they hold a transaction. */
const HOLDERS_WAIT_MS = 2_000;
/** How often they are asked again, so that a peer that has caught up is noticed. */
const HOLDERS_AGAIN_MS = 15_000;
const NOT_FOUND_STATUS = 404;

/** @type {Record<string, [string, string]>} */
const CURSOR_STATES = {
  passed: ["has passed it", "good"],
  waiting: ["has not passed it yet", "quiet"],
  parked: ["has parked it", "bad"],
  retrying: ["is retrying it", "warn"],
};

/** @type {(label: string, ...value: (string | Node)[]) => HTMLElement} */
const fact = (label, ...value) => el("div", {}, el("dt", {}, label), el("dd", {}, ...value));

/** @type {(one: Transaction, words: string[]) => HTMLElement[]} */
function describeHeader(one, words) {
  const register = el("a", { href: `#transactions?${new URLSearchParams({ register: one.register })}` }, registerName(one.register));
  const headers = Object.entries(one.headers ?? {}).map(([name, value]) => el("div", {}, `${name}: `, ...marked(value, words)));
  return [
    fact("transaction", el("code", {}, one.id)),
    fact(one.private ? "private register" : "register", one.register ? register : "none"),
    fact("origin", one.origin),
    fact("published", `${moment(one.publishedUnixMs)}, sequence ${count(one.sequence)} in run ${one.incarnation} of the publishing peer`),
    fact("arrived", `${span(Math.max(0, one.receivedUnixMs - one.publishedUnixMs))} later`),
    fact("size", bytes(one.bodyBytes)),
    ...(headers.length > 0 ? [fact("headers", ...headers)] : []),
  ];
}

/** @param {{url: () => string, words: () => string[]}} list The list of transactions that the reader may have come from. */
export function transaction(list) {
  /** @type {Rows<{uri: string, holds: [string, string], dashboard?: string}>} */
  const peerRows = new Rows($("holders-table"), [
    { name: "Peer", long: true, cell: ({ uri }) => peerName(uri), link: ({ dashboard }) => !!dashboard && `${dashboard}#transactions/${wanted}` },
    { name: "State", dot: true, cell: ({ holds }) => holds },
  ]);
  /** @type {Rows<CursorProgress>} */
  const cursorRows = new Rows(
    $("passed-table"),
    [
      { name: "Cursor", long: true, cell: ({ name }) => name },
      { name: "State", dot: true, cell: ({ state }) => CURSOR_STATES[state] ?? state },
    ],
    "No cursor at this peer reads this transaction.",
  );
  const input = /** @type {HTMLInputElement} */ ($("find-id"));
  /** The id in the URL, or its first digits. */
  let wanted = "";
  /** @type {Page | undefined} Answers for an earlier page are dropped. */
  let shown;

  /** @param {string} message */
  function showFault(message) {
    shown = undefined;
    $("found").hidden = true;
    $("found-body").replaceChildren();
    say($("found-fault"), message);
  }

  /** @param {string} message */
  const showNoBody = (message) => $("found-body").replaceChildren(el("p", { class: "none" }, message));
  const showErased = () => showNoBody("An owner of the register has erased the body.");

  /** @param {Trace} trace */
  function showTrace({ transaction: one, holders, cursors = [] }) {
    if (!shown) return;
    if (one.erased && !shown.one.erased) showErased();
    shown.one = one;
    for (const uri of holders) shown.holders.add(uri);
    const members = new Map(shown.members.map((member) => [member.uri, member]));
    const own = shown.members.find((member) => member.state === "this peer")?.uri ?? "this peer";
    // The other members of the network may not be members of a private register.
    const expected = one.private ? [] : shown.members.filter((member) => member.uri && member.state !== "removed").map((member) => member.uri);
    const { holders: holding, isAsking } = shown;
    /** @type {(uri: string) => [string, string]} */
    const state = (uri) => {
      if (uri === own) return ["holds it (this peer)", "good"];
      if (holding.has(uri)) return ["holds it", "good"];
      return isAsking ? ["asking…", "quiet"] : ["has not confirmed it", "warn"];
    };
    const uris = [...new Set([own, ...holding, ...expected])];
    peerRows.show(uris.map((uri) => ({ key: uri, uri, holds: state(uri), dashboard: uri === own ? "" : members.get(uri)?.dashboard })));
    cursorRows.show(cursors.map((cursor) => ({ ...cursor, key: cursor.name })));
    $("whereabouts").hidden = false;
  }

  /** Reads holders and cursors again, and notices an erasure or a removal. */
  async function refresh(waitMs = 0) {
    const page = shown;
    // A transaction that has returned to the outbox has position 0, and no trace.
    if (!page?.one.position) return;
    if (waitMs > 0) page.askedAt = Date.now();
    try {
      const trace = await json(`/v1/transactions/${page.one.id}/trace?wait=${waitMs}`);
      if (waitMs > 0) page.isAsking = false;
      if (page === shown) showTrace(trace);
    } catch (error) {
      if (waitMs > 0) page.isAsking = false;
      const { status, message } = /** @type {Error & {status?: number}} */ (error);
      if (page === shown && status === NOT_FOUND_STATUS) showFault(message);
    }
  }

  /** @param {Page} page */
  async function showBody(page) {
    if (page.one.erased) return showErased();
    showNoBody("Reading the body…");
    const elements = await describeBody(page.one, list.words()).catch((error) => [el("p", { class: "none" }, `The body cannot be read: ${error.message}`)]);
    if (page === shown && !page.one.erased) $("found-body").replaceChildren(...elements);
  }

  /** @param {string} digits An id, or the part of it that `sorcha-peer tail` prints. */
  async function open(digits) {
    wanted = digits;
    $("found-back").setAttribute("href", list.url());
    showFault("");
    if (!/^[0-9a-f]{8,64}$/.test(digits)) return showFault("Enter an id of 64 hexadecimal digits, or at least its first 8.");
    const one = await json(`/v1/transactions/${digits}`).catch((error) => error);
    if (wanted !== digits) return;
    if (one instanceof Error) return showFault(one.message);
    /** @type {Page} */
    const page = { one, holders: new Set(), members: [], isAsking: true, askedAt: Date.now() };
    shown = page;
    $("found-facts").replaceChildren(...describeHeader(one, list.words()));
    $("whereabouts").hidden = true;
    $("found").hidden = false;
    showBody(page);
    page.members = (await json("/v1/members").catch(() => ({}))).members ?? [];
    if (page !== shown) return;
    await refresh();
    if (page === shown) await refresh(HOLDERS_WAIT_MS);
  }

  onSubmit($("find"), () => (location.hash = `transactions/${input.value.trim().toLowerCase()}`));
  return { open, refresh: () => refresh(shown && Date.now() - shown.askedAt > HOLDERS_AGAIN_MS ? HOLDERS_WAIT_MS : 0) };
}
