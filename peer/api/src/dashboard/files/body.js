// Shows the body of a transaction as formatted JSON, as text or in hexadecimal.
// @ts-check

import { countTokens, formatJson, isJson } from "./json.js";
import { append, button, bytes, copyButton, count, el, marked, say } from "./page.js";
import { ask, explainFailure, json } from "./source.js";

/** @import {Transaction} from "./search.js" */

/** Only the beginning of a longer body is shown at first. */
const FIRST_BYTES_MAX = 256 * 1024;
/** The browser would take too long to lay out more. */
const SHOWN_BYTES_MAX = 4 * 1024 * 1024;
/** For that many bytes on a slow line. */
const READ_TIMEOUT_MS = 120_000;
/** JSON with more tokens opens as text, because formatting it takes seconds on a slow machine. */
const TOKENS_AT_ONCE_MAX = 20_000;
const HEX_BYTES_PER_LINE = 16;
/** Content types that are also the extension of a download. XML is missing, because a browser runs the scripts of SVG and XHTML in it. */
const FILE_TYPE = /[/+](pdf|json|csv|png|jpeg|gif|webp|zip)\s*(?:;|$)/i;

/** @type {(path: string, wantedBytes: number) => Promise<Uint8Array>} */
async function readBeginning(path, wantedBytes) {
  const reader = /** @type {ReadableStream<Uint8Array>} */ ((await ask(path, READ_TIMEOUT_MS)).body).getReader();
  const content = new Uint8Array(wantedBytes);
  let length = 0;
  while (length < content.length) {
    const { value } = await reader.read().catch(explainFailure);
    if (!value) break;
    const part = value.subarray(0, content.length - length);
    content.set(part, length);
    length += part.length;
  }
  await reader.cancel();
  return content.subarray(0, length);
}

/**
 * The text of a body, or `undefined` if it is binary. A body that `isCut` may end within a character.
 * @type {(content: Uint8Array, isCut: boolean) => string | undefined}
 */
function decode(content, isCut) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[content.subarray(0, 2).join()] ?? "utf-8";
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(content, { stream: isCut });
    return text.includes("\0") ? undefined : text;
  } catch {
    return undefined;
  }
}

/** @param {Uint8Array} content */
function formatHex(content) {
  const lines = [];
  for (let start = 0; start < content.length; start += HEX_BYTES_PER_LINE) {
    const line = [...content.subarray(start, start + HEX_BYTES_PER_LINE)];
    const digits = line.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = String.fromCharCode(...line).replace(/[^ -~]/g, ".");
    lines.push(`${start.toString(16).padStart(6, "0")}  ${digits.padEnd(3 * HEX_BYTES_PER_LINE)} ${letters}`);
  }
  return lines.join("\n");
}

/** @type {(transaction: Transaction, content: Uint8Array, format: string) => string} */
function fileExtension({ headers }, content, format) {
  const declared = FILE_TYPE.exec(headers?.["content-type"] ?? "");
  if (declared) return declared[1].toLowerCase();
  if (String.fromCharCode(...content.subarray(0, 5)) === "%PDF-") return "pdf";
  return { JSON: "json", Text: "txt" }[format] ?? "bin";
}

/**
 * A paragraph with the place at which the peer finds `words` that lie beyond the shown part of a body.
 * @type {(transaction: Transaction, words: string[]) => Promise<HTMLElement | string>}
 */
async function describeLaterMatch({ id, position }, words) {
  const query = new URLSearchParams(words.map((word) => ["text", word]));
  const step = await json(`/v1/search?${query}&start=${position}&limit=1`, READ_TIMEOUT_MS, { method: "POST" }).catch(() => undefined);
  const match = step?.matches[0];
  if (match?.transaction.id !== id) return "";
  return el("p", {}, `The match comes after ${bytes(match.excerptOffset)}: `, el("code", {}, "…", ...marked(match.excerpt, words), match.more ? "…" : ""));
}

/**
 * Reads a body, and shows it in `parent` with the `words` highlighted.
 * @type {(parent: HTMLElement, transaction: Transaction, words: string[], bytesMax?: number) => Promise<void>}
 */
export async function showBody(parent, transaction, words, bytesMax = FIRST_BYTES_MAX) {
  /** @param {(string | Node)[]} parts */
  const showNote = (...parts) => parent.replaceChildren(el("p", { class: "none" }, ...parts));
  if (transaction.bodyBytes === 0) return showNote("The body is empty.");
  showNote("Reading the body…");
  const path = `/v1/transactions/${transaction.id}/body`;
  const content = await readBeginning(path, Math.min(transaction.bodyBytes, bytesMax)).catch((/** @type {Error} */ error) => error);
  const retry = () => showBody(parent, transaction, words, bytesMax);
  if (content instanceof Error) return showNote(`The body cannot be read: ${content.message}. `, button("Try again", retry));
  const { id, bodyBytes, headers = {} } = transaction;
  const isCut = content.length < bodyBytes;
  const text = decode(content, isCut);
  const hasMore = isCut && bytesMax < SHOWN_BYTES_MAX;
  const showMore = () => showBody(parent, transaction, words, SHOWN_BYTES_MAX);
  const searched = [text, ...Object.values(headers)].join("\n").toLowerCase();
  const unseen = isCut ? words.filter((word) => !searched.includes(word.toLowerCase())) : [];
  if (hasMore && text !== undefined && unseen.length > 0) return showMore();
  const laterMatch = unseen.length > 0 ? await describeLaterMatch(transaction, unseen) : "";

  /** @type {Map<string, () => (string | HTMLElement)[]>} */
  const formats = new Map();
  if (text !== undefined && !isCut && isJson(text)) formats.set("JSON", () => formatJson(text, words));
  if (text !== undefined) formats.set("Text", () => marked(text, words));
  formats.set("Hex", () => [formatHex(content)]);

  const box = el("pre", { tabindex: 0 });
  const choices = [...formats.keys()].map((name) => button(name, () => choose(name)));
  /** @type {HTMLElement[]} The beginning of each match. */
  let marks = [];
  let visited = 0;
  const goToMatch = button("Go to the match", () => marks[visited++ % marks.length].scrollIntoView({ block: "center" }));
  /** @param {string} name */
  function choose(name) {
    for (const choice of choices) choice.ariaPressed = String(choice.textContent === name);
    box.dataset.format = name;
    box.replaceChildren();
    append(box, formats.get(name)?.() ?? []);
    marks = [...box.querySelectorAll("mark")].filter((mark) => !mark.classList.contains("continued"));
    visited = 0;
    goToMatch.hidden = marks.length === 0;
    say(goToMatch, marks.length > 1 ? `Next of ${count(marks.length)} matches` : "Go to the match");
    box.scrollTop = marks.length > 0 ? marks[0].offsetTop - box.clientHeight / 4 : 0;
  }
  const isSlow = formats.has("JSON") && countTokens(text ?? "") > TOKENS_AT_ONCE_MAX;
  const tools = el(
    "p",
    { class: "tools" },
    el("span", { class: "choices", role: "group", "aria-label": "Format" }, ...choices),
    text === undefined || isCut ? undefined : copyButton(box, () => text),
    goToMatch,
    el("a", { href: path, download: `${id.slice(0, 16)}.${fileExtension(transaction, content, choices[0].textContent)}` }, "Download"),
    isCut ? el("span", {}, `The first ${bytes(content.length)} of ${bytes(bodyBytes)} are shown.`) : undefined,
    hasMore ? button(bodyBytes > SHOWN_BYTES_MAX ? `Show ${bytes(SHOWN_BYTES_MAX)}` : "Show all", showMore) : undefined,
  );
  parent.replaceChildren(tools, laterMatch, box);
  choose(isSlow ? "Text" : choices[0].textContent);
}
