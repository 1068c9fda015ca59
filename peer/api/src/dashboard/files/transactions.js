// The list of transactions. The URL holds the search form's fields and the page, so that a search can be bookmarked and shared.
// @ts-check

import { fillForm, watchForm } from "./form.js";
import { setTitle } from "./frame.js";
import { describeHints } from "./hints.js";
import { peerName, registerName } from "./names.js";
import { $, bytes, count, counted, say, span, when, zoneName } from "./page.js";
import { Search, joinList } from "./search.js";
import { Rows } from "./table.js";

/** @import {Match} from "./search.js" */

/** Characters of a body before the first match, so that the match is not cut off with the end of the line. */
const LEAD_CHARS_MAX = 48;
/** A control character that no text has. */
const BINARY = /[\u0000-\u0008]/;
/** A character such as `\u00fc`, or an escaped backslash, after which no such character begins. */
const JSON_ESCAPE = /\\u([0-9a-fA-F]{4})|\\\\/g;

/** @type {(text: string, words: string[]) => boolean} */
const hasWord = (text, words) => words.some((word) => text.toLowerCase().includes(word.toLowerCase()));

/** @type {(match: Match, words: string[]) => string | [string, string]} */
function describeBody({ transaction, excerpt, excerptOffset, more }, words) {
  if (transaction.erased) return ["erased", "quiet"];
  if (transaction.bodyBytes === 0) return ["empty", "quiet"];
  if (BINARY.test(excerpt) && !hasWord(excerpt, words)) return ["binary data", "quiet"];
  const readable = excerpt.replace(JSON_ESCAPE, (escape, digits) => (digits ? String.fromCharCode(parseInt(digits, 16)) : escape));
  const line = readable.replace(/\s+/g, " ");
  const found = words.map((word) => line.toLowerCase().indexOf(word.toLowerCase())).filter((at) => at >= 0);
  const start = found.length > 0 ? Math.max(0, Math.min(...found) - LEAD_CHARS_MAX) : 0;
  return `${excerptOffset + start > 0 ? "…" : ""}${line.slice(start)}${more ? "…" : ""}`;
}

/**
 * The headers that contain one of the `words` come first.
 * @type {(match: Match, words: string[]) => string}
 */
function describeHeaders({ transaction }, words) {
  const lines = Object.entries(transaction.headers ?? {}).map(([name, value]) => `${name}: ${value}`);
  lines.sort((one, other) => Number(hasWord(other, words)) - Number(hasWord(one, words)));
  return lines.join(", ");
}

/** @type {(search: () => Search, link: (id: string) => string) => import("./table.js").Column<Match>[]} */
const columns = (search, link) => [
  { name: "Transaction", cell: ({ key }) => key.slice(0, 16), link: ({ key }) => link(key) },
  { name: "Published", cell: ({ transaction: one }) => `${when(one.publishedUnixMs)} ${zoneName(one.publishedUnixMs)}` },
  { name: "Register", long: true, cell: ({ transaction: one }) => (one.private ? `${one.register} (private)` : one.register && registerName(one.register)) },
  { name: "Origin", long: true, cell: ({ transaction }) => peerName(transaction.origin) },
  { name: "Size", number: true, cell: ({ transaction }) => bytes(transaction.bodyBytes) },
  { name: "Latency", number: true, cell: ({ transaction: one }) => span(Math.max(0, one.receivedUnixMs - one.publishedUnixMs)) },
  { name: "Headers", long: true, optional: true, marks: () => search().words, cell: (match) => describeHeaders(match, [...search().words, ...search().headerNames]) },
  { name: "Body", long: true, marks: () => search().words, cell: (match) => describeBody(match, search().words) },
];

export function transactions() {
  /** The form's fields as they stand in the URL. Empty: the latest transactions are shown as they arrive. */
  let query = "";
  let search = new Search(new URLSearchParams());
  /** @type {AbortController | undefined} Cancels the search while it runs. */
  let running;
  /** Why the search has stopped before it had enough matches. */
  let interruption = "";
  /** The page that the reader wants, counted from 0. The search may not have reached it yet. */
  let page = 0;
  const rows = new Rows($("latest"), columns(() => search, (id) => url(`/${id}`)));
  const progress = /** @type {HTMLProgressElement} */ ($("search-progress"));
  const pageSize = /** @type {HTMLSelectElement} */ ($("search-size"));

  /** The URL of the list. A transaction's URL has the same query, so that its page can lead back to the list. */
  function url(path = "") {
    const fields = new URLSearchParams(query);
    if (page > 0) fields.set("page", String(page + 1));
    if (rows.chosenPageSize) fields.set("size", String(rows.chosenPageSize));
    return `#transactions${path}${fields.size > 0 ? "?" : ""}${fields}`;
  }

  /** The search stays one page ahead, so that Next is offered only if another page exists. */
  const wantedMatches = () => (page + 2) * rows.pageSize;

  function draw() {
    const { matches, isComplete, searched } = search;
    rows.show(matches, !isComplete);
    rows.turnTo(page);
    pageSize.value = String(rows.pageSize);
    const found = `${count(matches.length)} found${isComplete ? "" : " so far"}. Searched ${counted(searched, "transaction")}.`;
    const latest = isComplete && matches.length === 0 ? "This peer holds no transactions." : "";
    $("search-running").hidden = !running || !query;
    progress.value = search.progress;
    say($("search-count"), found);
    // A screen reader announces this element, so it does not change at every step.
    const result = query ? found : latest;
    say($("search-said"), running ? "" : `${interruption} ${interruption && searched === 0 ? "" : result}`.trim());
    say($("search-warnings"), search.warnings.join(" "));
    $("search-continue").hidden = !interruption;
  }

  async function advance() {
    const own = new AbortController();
    running?.abort();
    running = own;
    interruption = "";
    draw();
    try {
      await search.advance(wantedMatches(), own.signal, draw);
    } catch (error) {
      if (!own.signal.aborted) interruption = `The search failed: ${/** @type {Error} */ (error).message}.`;
    }
    if (running !== own) return;
    running = undefined;
    draw();
  }

  function cancel() {
    if (!running) return;
    running.abort();
    running = undefined;
    interruption = "Cancelled.";
    draw();
  }

  /** @param {URLSearchParams} form */
  async function begin(form) {
    query = String(form);
    const own = new Search(form);
    search = own;
    rows.show([]);
    $("search-hints").replaceChildren();
    advance();
    const hints = await describeHints(form);
    if (search === own) $("search-hints").replaceChildren(...hints);
  }

  function showTitle() {
    const form = new URLSearchParams(query);
    const terms = ["text", "header", "registers"].map((name) => form.get(name)).filter(Boolean);
    setTitle({ view: query ? `Search ${terms.join(", ")}`.trim() : "Transactions" });
  }

  /** @param {number} wanted */
  function turnTo(wanted) {
    page = wanted;
    history.replaceState(null, "", url());
    advance();
  }

  watchForm((form) => {
    page = 0;
    begin(form);
    if (location.hash !== url()) history.pushState(null, "", url());
    showTitle();
  });
  rows.turned = () => turnTo(rows.page);
  pageSize.addEventListener("change", () => {
    const firstRow = rows.page * rows.pageSize;
    rows.chosenPageSize = Number(pageSize.value);
    turnTo(Math.floor(firstRow / rows.pageSize));
  });
  $("search-cancel").addEventListener("click", () => {
    cancel();
    $("search-continue").focus();
  });
  $("search-continue").addEventListener("click", () => {
    advance();
    $("search-cancel").focus();
  });

  const isLive = () => query === "" && page === 0 && !running;
  return {
    cancel,
    isLive,
    /**
     * Shows the search of a URL. A reader who returns from one of its matches finds it as it was.
     * @type {(form: URLSearchParams, isReturning: boolean) => void}
     */
    open(form, isReturning) {
      page = Math.max(0, parseInt(form.get("page") ?? "", 10) - 1 || 0);
      rows.chosenPageSize = Number([...pageSize.options].find(({ value }) => value === form.get("size"))?.value ?? 0);
      // Links to one register give its name without the quotes that it may need in a list.
      const register = form.get("register");
      if (register) form.set("registers", joinList([register]));
      for (const name of ["page", "size", "register"]) form.delete(name);
      fillForm(form);
      if (isReturning && String(form) === query && search.matches.length > 0) advance();
      else begin(form);
      showTitle();
    },
    /** Reads the latest transactions again. */
    async refresh() {
      const latest = new Search(new URLSearchParams());
      await latest.advance(wantedMatches(), new AbortController().signal, () => {});
      if (!isLive()) return;
      search = latest;
      interruption = "";
      draw();
    },
  };
}
