// Builds elements and formats values. Texts are never inserted as HTML: names and messages of other peers are untrusted input.

export const $ = (id) => document.getElementById(id);

/** Control characters except white space, and invisible characters such as direction marks; the same as in the command line. */
const INVISIBLE = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f\u00ad\u034f\u061c\u180e\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb\u{e0000}-\u{e0fff}]/gu;
/** Accents beyond the third on one letter: no language has them, and they would cover the lines around. */
const STACKED = /(?<=[\u0300-\u036f\u1ab0-\u1aff\u1dc0-\u1dff\u20d0-\u20ff\ufe20-\ufe2f]{3})[\u0300-\u036f\u1ab0-\u1aff\u1dc0-\u1dff\u20d0-\u20ff\ufe20-\ufe2f]/gu;
const escaped = (character) => `\\u{${character.codePointAt(0).toString(16)}}`;

/** Writes out invisible characters, so that `file\u{202e}gpj.exe` shows its direction mark instead of applying it. */
export const plain = (text) => String(text).replace(STACKED, escaped).replace(INVISIBLE, escaped);

/** Attributes that people read. */
const READ = new Set(["title", "aria-label"]);

export function el(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) made.setAttribute(name, value === true ? "" : READ.has(name) ? plain(value) : value);
  }
  made.append(...children.filter((child) => child !== undefined && child !== "").map((child) => (typeof child === "string" ? plain(child) : child)));
  return made;
}

/** Writes only what has changed, so that a selection and a screen reader's place stay. */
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

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

export function bytes(count) {
  let at = 0;
  for (; count >= 1024 && at < UNITS.length - 1; at++) count /= 1024;
  return `${at === 0 || count >= 100 ? Math.round(count) : count.toFixed(1)} ${UNITS[at]}`;
}

export const bytesPerSecond = (value) => `${bytes(value)}/s`;

export function count(value) {
  return value >= 100 || Number.isInteger(value) ? Math.round(value).toLocaleString("en") : value.toFixed(1);
}

export function span(ms) {
  if (ms < 0) return `${span(-ms)} ago`;
  const s = ms / 1000;
  if (s < 1) return `${Math.round(ms)} ms`;
  if (s < 100) return `${Math.round(s)} s`;
  if (s < 6000) return `${Math.round(s / 60)} min`;
  return s < 48 * 3600 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} days`;
}

export function rtt(us) {
  if (us === 0) return "";
  return us < 10_000 ? `${(us / 1000).toFixed(1)} ms` : `${Math.round(us / 1000)} ms`;
}

export function clock(unixMs) {
  return new Date(unixMs).toLocaleTimeString("en-GB");
}

/** The time of day, and the day where it is not this one. */
export function when(unixMs) {
  const [at, now] = [new Date(unixMs), new Date()];
  if (at.toDateString() === now.toDateString()) return clock(unixMs);
  return `${at.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ${clock(unixMs)}`;
}

export function moment(unixMs) {
  return new Date(unixMs).toISOString().replace("T", " ").replace(/\.\d+Z/, " UTC");
}

const names = new Map();

/** Remembers what peers are called. */
export function name(peers) {
  for (const peer of peers) names.set(peer.peerId, peer.name);
}

/** The name of the peer with this SPIFFE URI or id; the beginning of the id if the name is unknown. */
export function short(peer) {
  return peer.startsWith("spiffe://") ? peer.slice(peer.lastIndexOf("/") + 1) : (names.get(peer) ?? peer.slice(0, 12));
}

/** Replaces the children of `parent` only if `content` has changed, so that selected text stays selected. */
function redraw(parent, content, draw) {
  const text = JSON.stringify(content);
  if (parent.drawn === text) return;
  parent.drawn = text;
  parent.replaceChildren(...content.map(draw));
}

/** Shows large figures, each as `[label, value, note, tone of the note]`. */
export function showTiles(parent, tiles) {
  redraw(parent, tiles, ([label, value, note, tone]) => el("div", { class: "tile" }, el("span", {}, label), el("strong", {}, value), el("small", { class: tone }, note)));
}

/** Problems that are listed; the rest are counted. */
const PROBLEMS_MAX = 6;

/** Shows what needs attention, each as `[text, tone]`, the most urgent first. */
export function showProblems(list, problems) {
  const more = problems.length > PROBLEMS_MAX ? [[`and ${count(problems.length - PROBLEMS_MAX)} more`, "warn"]] : [];
  const shown = problems.length > 0 ? [...problems.slice(0, PROBLEMS_MAX), ...more] : [["Problems: none", "good"]];
  redraw(list, shown, ([text, tone]) => el("li", { class: tone }, text));
}

/** The rows of a table by key. They are changed in place, and moved only if their order has changed. */
export class Rows {
  constructor(table, columns) {
    this.body = el("tbody");
    this.rows = new Map();
    this.columns = columns;
    this.items = new Map();
    this.heads = columns.map(({ name, number }) => el("th", { scope: "col", class: number && "number" }, name));
    table.replaceChildren(el("thead", {}, el("tr", {}, ...this.heads)), this.body);
  }

  createCell({ number, long, dot, press, link }, key) {
    const place = el("td", { class: (number && "number") || (long && "long") || (dot && "dot") });
    if (link) place.append(el("a"));
    if (press) {
      const button = el("button", { type: "button" });
      button.addEventListener("click", () => press(this.items.get(key)));
      place.append(button);
    }
    return place;
  }

  /** `items`: in the order wanted, each with a `key`. A column with `press` has buttons; `link` returns the URL of an item, if it has one. */
  show(items) {
    this.items = new Map(items.map((item) => [item.key, item]));
    const wanted = new Set(items.map((item) => item.key));
    for (const [key, row] of this.rows) {
      if (!wanted.has(key)) {
        row.remove();
        this.rows.delete(key);
      }
    }
    let next = this.body.firstChild;
    for (const item of items) {
      let row = this.rows.get(item.key);
      if (!row) {
        row = el("tr", {}, ...this.columns.map((column) => this.createCell(column, item.key)));
        this.rows.set(item.key, row);
      }
      this.columns.forEach(({ cell, link }, at) => {
        const [text, tone] = [cell(item)].flat();
        const place = row.children[at];
        const url = link?.(item);
        if (url) place.firstElementChild.href = url;
        else if (link) place.firstElementChild.removeAttribute("href");
        if (place.firstElementChild) place.firstElementChild.hidden = !text;
        say(place.firstElementChild ?? place, text, tone);
      });
      if (row === next) next = next.nextSibling;
      else this.body.insertBefore(row, next);
    }
  }
}

/** Calls back with the words of a search field, each of which has to be found. */
export function search(input, changed) {
  let timer;
  const words = () => input.value.toLowerCase().split(/\s+/).filter(Boolean);
  input.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(changed, 80);
  });
  return (text) => words().every((word) => text.toLowerCase().includes(word));
}
