// The page of one transaction: its header and body, and its whereabouts.
// @ts-check

import { showBody } from "./body.js";
import { setTitle } from "./frame.js";
import { ID_DIGITS } from "./hints.js";
import { registerName } from "./names.js";
import { $, bytes, count, el, marked, moment, onSubmit, say, span } from "./page.js";
import { splitWords } from "./search.js";
import { json } from "./source.js";
import { readWhereabouts, whereabouts } from "./whereabouts.js";

/** @import {Cursor} from "./parked.js" */
/** @import {Transaction} from "./search.js" */

/**
 * @typedef {object} Page
 * @property {string} digits The id in the URL, or its beginning.
 * @property {string[]} words Those of the search from which the reader has come.
 * @property {Transaction} [one] Missing while the transaction cannot be read.
 * @property {Set<string>} holders
 * @property {number} askedAt When other peers have last answered whether they hold it; 0: not yet.
 */

/** How long other peers are asked whether they hold a transaction. */
const HOLDERS_WAIT_MS = 2_000;
/** How often they are asked again, so that a peer that has caught up is noticed. */
const HOLDERS_AGAIN_MS = 15_000;
const NOT_FOUND_STATUS = 404;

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

/** @param {string} message */
function showFault(message) {
  $("found").hidden = true;
  $("found-body").replaceChildren();
  say($("found-fault"), message);
}

const showErased = () => $("found-body").replaceChildren(el("p", { class: "none" }, "An owner of the register has erased the body."));

/** @param {() => Cursor[]} subscribers Returns the cursors as they were last read. */
export function transaction(subscribers) {
  /** @type {Page | undefined} Answers for an earlier page are dropped. */
  let shown;
  /** For a change that is to be shown at once. After a failure, the next poll shows it. */
  const refreshNow = () => refresh().catch(() => {});
  const places = whereabouts(subscribers, refreshNow);
  const input = /** @type {HTMLInputElement} */ ($("find-id"));

  /** @param {Page} page */
  async function load(page) {
    const one = await json(`/v1/transactions/${page.digits}`).catch((error) => error);
    if (page !== shown || page.one) return;
    if (one instanceof Error) return showFault("status" in one ? one.message : `The transaction cannot be read: ${one.message}. Trying again…`);
    page.one = one;
    say($("found-fault"), "");
    $("found-facts").replaceChildren(...describeHeader(one, page.words));
    places.hide();
    $("found").hidden = false;
    // Each page has its own element, so that a body that arrives late is not shown on a later page.
    const body = el("div");
    $("found-body").replaceChildren(body);
    if (one.erased) showErased();
    else showBody(body, one, page.words);
    await trace(page, 0);
  }

  /**
   * Reads holders and cursors, and notices an erasure or a removal.
   * @type {(page: Page, waitMs: number) => Promise<void>}
   */
  async function trace(page, waitMs) {
    // A transaction that has returned to the outbox has position 0, and no trace.
    if (page !== shown || !page.one?.position) return;
    const found = await readWhereabouts(page.one.id, waitMs).catch((error) => {
      if (error.status !== NOT_FOUND_STATUS) throw error;
      page.one = undefined;
      if (page === shown) showFault(error.message);
    });
    if (page !== shown || !found || !page.one) return;
    if (found.transaction.erased && !page.one.erased) showErased();
    page.one = found.transaction;
    if (waitMs > 0) page.askedAt = Date.now();
    for (const uri of found.holders) page.holders.add(uri);
    places.show({ ...found, holders: [...page.holders] }, page.askedAt === 0);
  }

  /** Also reads the transaction again after a failure: the peer may have restarted, or received it since. */
  async function refresh() {
    const page = shown;
    if (!page) return;
    if (!page.one) await load(page);
    await trace(page, Date.now() - page.askedAt > HOLDERS_AGAIN_MS ? HOLDERS_WAIT_MS : 0);
  }

  /**
   * @param {string} digits An id, or its beginning.
   * @param {string} query That of the list from which the reader has come, with its `?`.
   */
  function open(digits, query) {
    setTitle({ view: `Transaction ${digits.slice(0, 8)}` });
    $("found-back").setAttribute("href", `#transactions${query}`);
    const words = splitWords(new URLSearchParams(query).get("text") ?? "");
    shown = ID_DIGITS.test(digits) ? { digits, words, holders: new Set(), askedAt: 0 } : undefined;
    showFault(shown ? "" : "Enter an id of 64 hexadecimal digits, or at least its first 8.");
    refreshNow();
  }

  onSubmit($("find"), () => (location.hash = `transactions/${input.value.trim().toLowerCase()}`));
  return { open, refresh };
}
