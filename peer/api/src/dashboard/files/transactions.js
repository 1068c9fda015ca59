// The list of transactions with its search form. The URL holds the form's fields, so that a search can be bookmarked and shared.
// @ts-check

import { peerName, registerName } from "./names.js";
import { $, bytes, count, counted, el, onSubmit, say, span, when } from "./page.js";
import { Search } from "./search.js";
import { json } from "./source.js";
import { Rows } from "./table.js";

/** @import {Match} from "./search.js" */

/** Characters of a transaction's headers in the list. */
const HEADERS_CHARS_MAX = 60;
/** Names of each kind of register that the form suggests. */
const SUGGESTED_MAX = 250;
/** A control character that no text has. */
const BINARY = /[\u0000-\u0008]/;
/** A character such as `\u00fc`, or an escaped backslash, after which no such character begins. */
const JSON_ESCAPE = /\\u([0-9a-fA-F]{4})|\\\\/g;
const FIELDS = ["text", "register", "header", "from", "until", "oldestFirst"];

/** @param {string} name */
const field = (name) => /** @type {HTMLInputElement} */ ($(`search-${name}`));

/** The filled fields of the form. Times are typed in the local zone, and written in UTC. */
function readForm() {
  const form = new URLSearchParams();
  for (const name of FIELDS) {
    const { type, value } = field(name);
    if (value) form.set(name, type === "datetime-local" ? new Date(value).toISOString() : value);
  }
  return form;
}

/** @param {URLSearchParams} form */
function fillForm(form) {
  for (const name of FIELDS) {
    const value = form.get(name) ?? "";
    // The field refuses fractions of a second.
    const time = new Date(Math.floor(Date.parse(value) / 1000) * 1000);
    if (field(name).type === "datetime-local") field(name).valueAsNumber = time.getTime() - time.getTimezoneOffset() * 60_000;
    else field(name).value = value;
  }
}

async function suggestRegisters() {
  const paths = [`/v1/open-registers?sort=last&limit=${SUGGESTED_MAX}`, `/v1/registers?limit=${SUGGESTED_MAX}`];
  const [open, own] = await Promise.all(paths.map((path) => json(path).catch(() => ({}))));
  const registers = [...(open.openRegisters ?? []), ...(own.registers ?? [])];
  $("search-registers").replaceChildren(...registers.map(({ name }) => el("option", { value: name })));
}

/** @type {(text: string, words: string[]) => boolean} */
const hasWord = (text, words) => words.some((word) => text.toLowerCase().includes(word.toLowerCase()));

/** @type {(match: Match, words: string[]) => string | [string, string]} */
function describeBody({ transaction, excerpt, excerptOffset, more }, words) {
  if (transaction.erased) return ["erased", "quiet"];
  if (transaction.bodyBytes === 0) return ["empty", "quiet"];
  if (BINARY.test(excerpt) && !hasWord(excerpt, words)) return ["binary data", "quiet"];
  const readable = excerpt.replace(JSON_ESCAPE, (escape, digits) => (digits ? String.fromCharCode(parseInt(digits, 16)) : escape));
  return `${excerptOffset > 0 ? "…" : ""}${readable.replace(/\s+/g, " ")}${more ? "…" : ""}`;
}

/**
 * The first few headers. Those that contain one of the `words` come first.
 * @type {(match: Match, words: string[]) => string}
 */
function describeHeaders({ transaction }, words) {
  const lines = Object.entries(transaction.headers ?? {}).map(([name, value]) => `${name}: ${value}`);
  lines.sort((one, other) => Number(hasWord(other, words)) - Number(hasWord(one, words)));
  const characters = [...lines.join(", ")];
  return characters.slice(0, HEADERS_CHARS_MAX).join("") + (characters.length > HEADERS_CHARS_MAX ? "…" : "");
}

/** @type {(words: () => string[]) => import("./table.js").Column<Match>[]} */
const columns = (words) => [
  { name: "Transaction", cell: ({ key }) => key.slice(0, 16), link: ({ key }) => `#transactions/${key}` },
  { name: "Published", cell: ({ transaction }) => when(transaction.publishedUnixMs) },
  { name: "Register", long: true, cell: ({ transaction: one }) => (one.private ? `${one.register} (private)` : one.register && registerName(one.register)) },
  { name: "Origin", long: true, cell: ({ transaction }) => peerName(transaction.origin) },
  { name: "Size", number: true, cell: ({ transaction }) => bytes(transaction.bodyBytes) },
  { name: "Latency", number: true, cell: ({ transaction: one }) => span(Math.max(0, one.receivedUnixMs - one.publishedUnixMs)) },
  { name: "Headers", long: true, optional: true, marks: words, cell: (match) => describeHeaders(match, words()) },
  { name: "Body", long: true, marks: words, cell: (match) => describeBody(match, words()) },
];

export function transactions() {
  /** The form's fields as they stand in the URL. Empty: the latest transactions are shown as they arrive. */
  let query = "";
  let search = new Search(new URLSearchParams());
  /** @type {AbortController | undefined} Cancels the search while it runs. */
  let running;
  /** Why the search has stopped before it had enough matches. */
  let interruption = "";
  const rows = new Rows($("latest"), columns(() => search.words));
  const progress = /** @type {HTMLProgressElement} */ ($("search-progress"));

  function draw() {
    const { matches, isComplete, searched } = search;
    rows.show(matches, isComplete || running || interruption ? undefined : advance);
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
      await search.advance(own.signal, draw);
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
  function begin(form) {
    query = String(form);
    search = new Search(form);
    rows.show([]);
    advance();
  }

  const url = () => `#transactions${query && "?"}${query}`;
  onSubmit($("search"), () => {
    begin(readForm());
    if (location.hash !== url()) history.pushState(null, "", url());
  });
  $("search-cancel").addEventListener("click", () => {
    cancel();
    $("search-continue").focus();
  });
  $("search-continue").addEventListener("click", () => {
    advance();
    $("search-cancel").focus();
  });
  field("register").addEventListener("focus", suggestRegisters);

  const isLive = () => query === "" && rows.page === 0 && !running;
  return {
    url,
    words: () => search.words,
    cancel,
    isLive,
    /**
     * Shows the search of a URL. A reader who returns from one of its matches finds it as it was.
     * @type {(form: URLSearchParams, isReturning: boolean) => void}
     */
    open(form, isReturning) {
      fillForm(form);
      if (!isReturning || String(form) !== query || search.matches.length === 0) begin(form);
    },
    /** Reads the latest transactions again. */
    async refresh() {
      const latest = new Search(new URLSearchParams());
      await latest.advance(new AbortController().signal, () => {});
      if (!isLive()) return;
      search = latest;
      interruption = "";
      draw();
    },
  };
}
