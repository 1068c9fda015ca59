// The list of transactions. The URL holds the search form's fields and the position of the page's first row, so that a page can be
// bookmarked and shared while transactions arrive.
// @ts-check

import { fillForm, watchForm } from "./form.js";
import { setTitle } from "./frame.js";
import { describeHints } from "./hints.js";
import { peerName, registerName } from "./names.js";
import { $, bytes, count, counted, say, span, when, zoneName } from "./page.js";
import { Search, joinList } from "./search.js";
import { Table, defaultPageSize } from "./table.js";

/** @import {Match} from "./search.js" */
/** @typedef {{start: number, skipped: number}} Place The position at which a page's search starts, and the number of rows before it. */

/** @type {Place} */
const FIRST_PAGE = { start: 0, skipped: 0 };

/** Characters of a body before the first match, so that the match is not cut off with the end of the line. */
const LEAD_CHARS_MAX = 48;
/** A control character that no text has. */
const BINARY = /[\u0000-\u0008]/;
/** A character such as `\u00fc`, or an escaped backslash, after which no such character begins. */
const JSON_ESCAPE = /\\u([0-9a-fA-F]{4})|\\\\/g;

/** @type {(text: string, words: string[]) => boolean} */
const hasWord = (text, words) => words.some((word) => text.toLowerCase().includes(word.toLowerCase()));

/** @type {(match: Match, words: string[]) => string | [string, string]} */
function describeBody({ transaction, excerpt, excerptOffset, more, missing }, words) {
  if (missing) return [missing, "quiet"];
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

/** @param {string | null} text */
const readNumber = (text) => (Number.isSafeInteger(Number(text)) ? Number(text) : 0);

export function transactions() {
  /** The form's fields as they stand in the URL. Empty: the latest transactions are shown as they arrive. */
  let query = "";
  /** The search for the rows of the page. */
  let search = new Search(new URLSearchParams());
  /** The number of rows before the page. */
  let skipped = 0;
  /** The rows on a page, if the reader has chosen their number. */
  let chosenSize = 0;
  /** @type {AbortController | undefined} Cancels the search while it runs. */
  let running;
  /** Why the search has stopped before it had enough matches. */
  let interruption = "";
  /** What the button Continue does. */
  let unfinished = fillPage;
  const table = new Table($("latest"), columns(() => search, (id) => url(`/${id}`)), "", turnPage);
  const progress = /** @type {HTMLProgressElement} */ ($("search-progress"));
  const sizeChoice = /** @type {HTMLSelectElement} */ ($("search-size"));
  const pageSize = () => chosenSize || defaultPageSize();

  /** The URL of the list. A transaction's URL has the same query, so that its page can lead back to the list. */
  function url(path = "") {
    const fields = new URLSearchParams(query);
    if (search.start > 0) {
      fields.set("start", String(search.start));
      fields.set("row", String(skipped + 1));
    }
    if (chosenSize) fields.set("size", String(chosenSize));
    return `#transactions${path}${fields.size > 0 ? "?" : ""}${fields}`;
  }

  function describeProgress() {
    const { matches, isComplete, searched } = search;
    const found = `${count(skipped + matches.length)} found${isComplete ? "" : " so far"}.`;
    return `${found} Searched ${counted(searched, "transaction")}${skipped > 0 ? " for this page" : ""}.`;
  }

  function describeResult() {
    const isEmpty = search.isComplete && search.matches.length === 0;
    if (isEmpty && skipped > 0) return "This peer no longer holds the transactions of this page.";
    if (!query) return isEmpty ? "This peer holds no transactions." : "";
    return search.answeredAt > 0 ? `${describeProgress()} As of ${when(search.answeredAt)}.` : "";
  }

  function draw() {
    const { matches, isComplete } = search;
    table.show(matches.slice(0, pageSize()), { skipped, total: skipped + matches.length, isPartial: !isComplete });
    sizeChoice.value = String(pageSize());
    $("search-running").hidden = !running || !query;
    progress.value = search.progress;
    say($("search-count"), describeProgress());
    // A screen reader announces this element, so it does not change at every step.
    say($("search-said"), running ? "" : `${interruption} ${describeResult()}`.trim());
    say($("search-warnings"), search.warnings.join(" "));
    $("search-continue").hidden = !interruption;
  }

  /**
   * Searches for one match more than the page shows. The next page starts there.
   * @param {AbortSignal} cancelled
   */
  function fillPage(cancelled) {
    return search.advance(pageSize() + 1, cancelled, draw);
  }

  /** @param {(cancelled: AbortSignal) => Promise<void>} work */
  async function run(work) {
    const own = new AbortController();
    running?.abort();
    running = own;
    interruption = "";
    unfinished = work;
    draw();
    try {
      await work(own.signal);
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

  /** @type {(form: URLSearchParams, place: Place) => Promise<void>} */
  async function begin(form, place) {
    query = String(form);
    search = new Search(form, place.start);
    skipped = place.skipped;
    $("search-hints").replaceChildren();
    run(fillPage);
    const hints = await describeHints(form);
    if (query === String(form)) $("search-hints").replaceChildren(...hints);
  }

  /**
   * The old rows stay until the first answer for the new page comes, so that its buttons keep the focus.
   * @param {(cancelled: AbortSignal) => Promise<Place>} findPlace
   */
  function goTo(findPlace) {
    run(async (cancelled) => {
      const place = await findPlace(cancelled);
      const next = new Search(new URLSearchParams(query), place.start);
      await next.advance(pageSize() + 1, cancelled, () => {
        search = next;
        skipped = place.skipped;
        unfinished = fillPage;
        history.replaceState(null, "", url());
        draw();
      });
    });
  }

  /**
   * Finds the place that lies some rows before this page, by searching from there in the other direction.
   * @type {(rows: number, cancelled: AbortSignal) => Promise<Place>}
   */
  async function findEarlierPlace(rows, cancelled) {
    if (rows >= skipped) return FIRST_PAGE;
    if (rows === 0) return { start: search.start, skipped };
    const form = new URLSearchParams(query);
    const isOldestFirst = form.get("oldestFirst") === "true";
    form.set("oldestFirst", String(!isOldestFirst));
    const before = new Search(form, Math.max(1, search.start + (isOldestFirst ? -1 : 1)));
    await before.advance(rows, cancelled, () => {});
    const first = before.matches[rows - 1];
    return first ? { start: first.transaction.position, skipped: skipped - rows } : FIRST_PAGE;
  }

  /** @param {number} pages */
  function turnPage(pages) {
    const size = pageSize();
    if (pages < 0) return goTo((cancelled) => findEarlierPlace(size, cancelled));
    const place = { start: search.matches[size].transaction.position, skipped: skipped + size };
    goTo(async () => place);
  }

  function showTitle() {
    const form = new URLSearchParams(query);
    const terms = ["text", "header", "registers"].map((name) => form.get(name)).filter(Boolean);
    setTitle({ view: query ? `Search ${terms.join(", ")}`.trim() : "Transactions" });
  }

  watchForm((form) => {
    begin(form, FIRST_PAGE);
    if (location.hash !== url()) history.pushState(null, "", url());
    showTitle();
  });
  sizeChoice.addEventListener("change", () => {
    chosenSize = Number(sizeChoice.value);
    goTo((cancelled) => findEarlierPlace(skipped % chosenSize, cancelled));
  });
  $("search-cancel").addEventListener("click", () => {
    cancel();
    $("search-continue").focus();
  });
  $("search-continue").addEventListener("click", () => {
    run(unfinished);
    $("search-cancel").focus();
  });

  const isLive = () => query === "" && search.start === 0 && !running;
  return {
    /** Takes the rows off the page, because their bodies may be erased before the reader returns. */
    close() {
      cancel();
      table.show([], { skipped: 0, total: 0 });
    },
    /**
     * Shows the page of a URL. A reader who returns from one of its matches need not wait for the search again.
     * @type {(form: URLSearchParams, isReturning: boolean) => Promise<void>}
     */
    async open(form, isReturning) {
      const hash = location.hash;
      const start = readNumber(form.get("start"));
      const place = start > 0 ? { start, skipped: Math.max(1, readNumber(form.get("row")) - 1) } : FIRST_PAGE;
      chosenSize = Number([...sizeChoice.options].find(({ value }) => value === form.get("size"))?.value ?? 0);
      // Links to one register give its name without the quotes that it may need in a list.
      const register = form.get("register");
      if (register) form.set("registers", joinList([register]));
      for (const name of ["start", "row", "size", "register"]) form.delete(name);
      fillForm(form);
      const isSamePage = isReturning && String(form) === query && start === search.start && search.matches.length > 0;
      const canKeep = isSamePage && (await search.dropMissingBodies().then(() => true, () => false));
      if (location.hash !== hash) return;
      if (canKeep) run(fillPage);
      else begin(form, place);
      showTitle();
    },
    /** Reads the latest transactions again. On any other page, notices erasures. */
    async refresh() {
      const hash = location.hash;
      if (isLive()) {
        const latest = new Search(new URLSearchParams());
        await latest.advance(pageSize() + 1, new AbortController().signal, () => {});
        if (!isLive()) return;
        search = latest;
        interruption = "";
      } else {
        await search.dropMissingBodies();
        // The window may have become wider, and the page longer.
        if (!running && !interruption && !search.isComplete && search.matches.length <= pageSize()) run(fillPage);
      }
      if (location.hash === hash) draw();
    },
  };
}
