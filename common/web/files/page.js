// Builds elements and formats values. Texts are never inserted as HTML: names and messages of other peers are untrusted input.
// @ts-check

/** @typedef {Record<string, string | number | boolean | undefined>} Attributes */
/** @typedef {Node | string | undefined} Child */

/** @param {string} id */
export const $ = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** Control characters except white space, and invisible characters such as direction marks; the same as in the command line. */
const INVISIBLE = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f\u00ad\u034f\u061c\u180e\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb\u{e0000}-\u{e0fff}]/gu;
/** Accents beyond the third on one letter: no language has them, and they would cover the lines around. */
const STACKED = /(?<=[\u0300-\u036f\u1ab0-\u1aff\u1dc0-\u1dff\u20d0-\u20ff\ufe20-\ufe2f]{3})[\u0300-\u036f\u1ab0-\u1aff\u1dc0-\u1dff\u20d0-\u20ff\ufe20-\ufe2f]/gu;
/** @param {string} character */
const escaped = (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`;

/**
 * Writes out invisible characters, so that `file\u{202e}gpj.exe` shows its direction mark instead of applying it.
 * @param {unknown} text
 */
export const plain = (text) => String(text).replace(STACKED, escaped).replace(INVISIBLE, escaped);

/** Attributes that people read. */
const READ = new Set(["title", "aria-label"]);

/** @type {<E extends Element>(made: E, attributes: Attributes, children: Child[]) => E} */
function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) made.setAttribute(name, value === true ? "" : READ.has(name) ? plain(value) : String(value));
  }
  made.append(...children.filter((child) => child !== undefined).filter((child) => child !== "").map((child) => (typeof child === "string" ? plain(child) : child)));
  return made;
}

/** @type {(tag: string, attributes?: Attributes, ...children: Child[]) => HTMLElement} */
export const el = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/** @type {(tag: string, attributes?: Attributes, ...children: Child[]) => SVGElement} */
export const svg = (tag, attributes = {}, ...children) => fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/**
 * Appends the parts one by one, because there may be more than one call takes as arguments.
 * @type {(parent: HTMLElement, parts: (string | HTMLElement)[]) => HTMLElement}
 */
export function append(parent, parts) {
  for (const part of parts) parent.append(typeof part === "string" ? plain(part) : part);
  return parent;
}

/** @type {(label: string, pressed: () => void, attributes?: Attributes) => HTMLElement} */
export function button(label, pressed, attributes = {}) {
  const made = el("button", { type: "button", ...attributes }, label);
  made.addEventListener("click", pressed);
  return made;
}

/**
 * A button in a list that its action changes. The second click of a double click is ignored, because another item may be there by then.
 * @type {(pressed: () => void, attributes?: Attributes) => HTMLElement}
 */
export function itemButton(pressed, attributes = {}) {
  const made = el("button", { type: "button", ...attributes });
  made.addEventListener("click", (click) => click.detail < 2 && pressed());
  return made;
}

/**
 * Calls back instead of sending the form.
 * @type {(form: HTMLElement, submitted: () => void) => void}
 */
export function onSubmit(form, submitted) {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    submitted();
  });
}

/**
 * Writes only what has changed, so that a selection and a screen reader's place stay.
 * @type {(node: HTMLElement, said: string, tone?: string) => void}
 */
export function say(node, said, tone = "") {
  const text = plain(said);
  if (node.textContent !== text) node.textContent = text;
  const kept = node.dataset.tone ?? "";
  if (kept !== tone) {
    if (kept) node.classList.remove(kept);
    if (tone) node.classList.add(tone);
    node.dataset.tone = tone;
  }
}

/**
 * Says the result of an action with its time, because the text stays when the state changes.
 * @type {(node: HTMLElement, said: string, tone?: string) => void}
 */
export const sayResult = (node, said, tone) => say(node, `${when(Date.now())}: ${said}`, tone);

/**
 * Splits `text` at the `words`, in any letter case. Every second part is one of the words.
 * @type {(text: string, words: string[]) => string[]}
 */
export function splitAtWords(text, words) {
  if (words.length === 0) return [text];
  const choices = words.map((word) => word.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&"));
  return text.split(new RegExp(`(${choices.join("|")})`, "iu"));
}

/**
 * The parts of `text`, with each of the `words` in a `mark` element.
 * @type {(text: string, words: string[]) => (string | HTMLElement)[]}
 */
export const marked = (text, words) => splitAtWords(text, words).map((part, at) => (at % 2 === 1 ? el("mark", {}, part) : part));

const COPIED_MS = 2_000;

/**
 * A button that copies the text of `source`.
 * @param {HTMLElement} source
 * @param {() => string} [text] What to copy instead, if `source` shows it in another form.
 */
export function copyButton(source, text = () => source.textContent) {
  const control = button("Copy", copy, { "aria-live": "polite" });
  async function copy() {
    try {
      await navigator.clipboard.writeText(text());
      say(control, "Copied");
    } catch {
      // Over plain HTTP, only a page of this machine has `navigator.clipboard`.
      getSelection()?.selectAllChildren(source);
      say(control, document.execCommand("copy") ? "Copied" : "Selected");
    }
    setTimeout(() => say(control, "Copy"), COPIED_MS);
  }
  return control;
}

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

/** @param {number} count */
export function bytes(count) {
  let at = 0;
  for (; count >= 1024 && at < UNITS.length - 1; at++) count /= 1024;
  return `${at === 0 || count >= 100 ? Math.round(count) : count.toFixed(1)} ${UNITS[at]}`;
}

/** @param {number} value */
export const bytesPerSecond = (value) => `${bytes(value)}/s`;

/** @param {number} value */
export function count(value) {
  return value >= 100 || Number.isInteger(value) ? Math.round(value).toLocaleString("en") : value.toFixed(1);
}

/**
 * "1 peer" or "2 peers".
 * @type {(value: number, noun: string) => string}
 */
export const counted = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** Sorts `peers-9` before `peers-10`. */
export const compareTexts = new Intl.Collator("en", { numeric: true }).compare;

const NAMES_LISTED_MAX = 5;

/**
 * The first few of `total` names, and the number of the rest.
 * @param {string[]} names
 */
export function listed(names, total = names.length) {
  const shown = names.slice(0, NAMES_LISTED_MAX);
  return `${shown.join(", ")}${total > shown.length ? ` and ${count(total - shown.length)} more` : ""}`;
}

/**
 * The time that remains until a certificate expires.
 * @param {number} unixMs
 */
export const remaining = (unixMs) => (unixMs > Date.now() ? `${span(unixMs - Date.now())} left` : "expired");

/** @type {(ms: number) => string} */
export function span(ms) {
  if (ms < 0) return `${span(-ms)} ago`;
  const s = ms / 1000;
  if (s < 1) return `${Math.round(ms)} ms`;
  if (s < 100) return `${Math.round(s)} s`;
  if (s < 6000) return `${Math.round(s / 60)} min`;
  return s < 48 * 3600 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} days`;
}

/** @param {number} us */
export function rtt(us) {
  if (us === 0) return "";
  return us < 10_000 ? `${(us / 1000).toFixed(1)} ms` : `${Math.round(us / 1000)} ms`;
}

/** @param {number} unixMs */
function clock(unixMs) {
  return new Date(unixMs).toLocaleTimeString("en-GB");
}

/**
 * The time of day, and the day where it is not this one.
 * @param {number} unixMs
 */
export function when(unixMs) {
  const [at, now] = [new Date(unixMs), new Date()];
  if (at.toDateString() === now.toDateString()) return clock(unixMs);
  return `${at.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ${clock(unixMs)}`;
}

const ZONE_FORMAT = new Intl.DateTimeFormat("en-GB", { timeZoneName: "short" });

/**
 * The browser's time zone at that time, such as `CET` or `GMT-5`.
 * @param {number} unixMs
 */
export const zoneName = (unixMs) => ZONE_FORMAT.formatToParts(unixMs).find(({ type }) => type === "timeZoneName")?.value ?? "";

/**
 * The day and the time of day in the browser's zone, such as `["2027-01-04", "22:30:11"]`.
 * @param {number} unixMs
 */
export const dayAndTime = (unixMs) => new Date(unixMs - new Date(unixMs).getTimezoneOffset() * 60_000).toISOString().split(/[T.]/, 2);

/** @param {number} unixMs */
export const moment = (unixMs) => [...dayAndTime(unixMs), zoneName(unixMs)].join(" ");

/**
 * Keeps one child of `parent` for each item, by the item's `key`. Children change in place, so that focus and selected text stay.
 * @template {{key: string | number}} T
 * @param {Element} parent
 * @param {() => {node: Element, update: (item: T) => void}} create
 * @returns {(items: T[]) => void}
 */
export function keyedChildren(parent, create) {
  const children = new Map();
  return (items) => {
    const wanted = new Map(items.map((item) => [item.key, item]));
    for (const [key, { node }] of children) {
      if (wanted.has(key)) continue;
      node.remove();
      children.delete(key);
    }
    let next = parent.firstChild;
    for (const [key, item] of wanted) {
      if (!children.has(key)) children.set(key, create());
      const { node, update } = children.get(key);
      update(item);
      if (node === next) next = node.nextSibling;
      else parent.insertBefore(node, next);
    }
  };
}

/**
 * Shows lists of texts, each in a `div` with these `tags`. The first text is a label; a list without a second one is left out.
 * @type {(parent: Element, tags: string[]) => (lists: string[][]) => void}
 */
function labelledTexts(parent, tags) {
  /** @type {(items: {key: string, texts: string[]}[]) => void} */
  const show = keyedChildren(parent, () => {
    const parts = tags.map((tag) => el(tag));
    return { node: el("div", {}, ...parts), update: ({ texts }) => parts.forEach((part, at) => say(part, texts[at])) };
  });
  return (lists) => show(lists.filter(([, value]) => value).map((texts) => ({ key: texts[0], texts })));
}

/**
 * Returns a function that shows large figures, each as `[label, value, note]`.
 * @param {Element} parent
 */
export const tileList = (parent) => labelledTexts(parent, ["span", "strong", "small"]);

/**
 * Returns a function that fills a `dl` with facts, each as `[label, text]`.
 * @param {Element} parent
 */
export const factList = (parent) => labelledTexts(parent, ["dt", "dd"]);

/**
 * Calls back with the words of a search field, each of which has to be found.
 * @type {(input: HTMLInputElement, changed: () => void) => (text: string) => boolean}
 */
export function search(input, changed) {
  /** @type {number | undefined} */
  let timer;
  const words = () => input.value.toLowerCase().split(/\s+/).filter(Boolean);
  input.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(changed, 80);
  });
  return (text) => words().every((word) => text.toLowerCase().includes(word));
}
