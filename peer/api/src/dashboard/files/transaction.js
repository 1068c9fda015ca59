// The page of one transaction: its header and body, which peers hold it, and which cursors have passed it.
// @ts-check

import { showBody } from "./body.js";
import { setTitle } from "./frame.js";
import { ID_DIGITS } from "./hints.js";
import { peerName, registerName } from "./names.js";
import { $, bytes, count, el, marked, moment, onSubmit, say, span } from "./page.js";
import { splitWords } from "./search.js";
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
/** Other peers that the note about cursors links to. */
const LINKED_PEERS_MAX = 5;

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

/**
 * Says whose cursors are listed, and where those of the `others` are.
 * @type {(id: string, own: string, others: {uri: string, dashboard?: string}[]) => void}
 */
function showCursorsNote(id, own, others) {
  const linked = others.filter(({ dashboard }) => dashboard).slice(0, LINKED_PEERS_MAX);
  const links = linked.flatMap(({ uri, dashboard }) => [el("a", { href: `${dashboard}#transactions/${id}` }, peerName(uri)), ", "]);
  const advice = links.length > 0 ? ["open this transaction at ", ...links, "or "] : [];
  const command = el("code", {}, `sorcha-peer trace ${id.slice(0, 16)} --all`);
  const note = el("span", {}, `Only the cursors that ${peerName(own)} serves are listed. For those of other peers, `, ...advice, "run ", command, ".");
  // Replacing an unchanged note would take the focus from its links.
  if ($("passed-note").textContent !== note.textContent) $("passed-note").replaceChildren(note);
  $("passed-note").hidden = others.length === 0;
}

export function transaction() {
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

  const showErased = () => $("found-body").replaceChildren(el("p", { class: "none" }, "An owner of the register has erased the body."));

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
    const peers = uris.map((uri) => ({ key: uri, uri, holds: state(uri), dashboard: uri === own ? "" : members.get(uri)?.dashboard }));
    peerRows.show(peers);
    showCursorsNote(one.id, own, peers.slice(1));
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

  /**
   * @param {string} digits An id, or its beginning.
   * @param {string} query That of the list from which the reader has come, with its `?`.
   */
  async function open(digits, query) {
    wanted = digits;
    setTitle({ view: `Transaction ${digits.slice(0, 8)}` });
    $("found-back").setAttribute("href", `#transactions${query}`);
    showFault("");
    if (!ID_DIGITS.test(digits)) return showFault("Enter an id of 64 hexadecimal digits, or at least its first 8.");
    const one = await json(`/v1/transactions/${digits}`).catch((error) => error);
    if (wanted !== digits) return;
    if (one instanceof Error) return showFault(one.message);
    const words = splitWords(new URLSearchParams(query).get("text") ?? "");
    /** @type {Page} */
    const page = { one, holders: new Set(), members: [], isAsking: true, askedAt: Date.now() };
    shown = page;
    $("found-facts").replaceChildren(...describeHeader(one, words));
    $("whereabouts").hidden = true;
    $("found").hidden = false;
    // Each page has its own element, so that a body that arrives late is not shown on a later page.
    const body = el("div");
    $("found-body").replaceChildren(body);
    if (one.erased) showErased();
    else showBody(body, one, words);
    page.members = (await json("/v1/members").catch(() => ({}))).members ?? [];
    if (page !== shown) return;
    await refresh();
    if (page === shown) await refresh(HOLDERS_WAIT_MS);
  }

  onSubmit($("find"), () => (location.hash = `transactions/${input.value.trim().toLowerCase()}`));
  return { open, refresh: () => refresh(shown && Date.now() - shown.askedAt > HOLDERS_AGAIN_MS ? HOLDERS_WAIT_MS : 0) };
}
