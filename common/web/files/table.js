// Tables that show one page of rows at a time. On a narrow screen, the style sheet turns each row into a card.
// @ts-check

import { button, compareTexts, count, counted, el, itemButton, keyedChildren, marked, say, search } from "./page.js";

/**
 * @template T
 * @typedef {object} Column
 * @property {string} name
 * @property {(item: T) => string | [string, string]} cell The text, or the text and its tone.
 * @property {(item: T) => string | number} [key] What the column is sorted by.
 * @property {(item: T) => string | false} [link] The URL of the text, if it has one.
 * @property {(item: T) => void} [press] Makes the text a button.
 * @property {() => string[]} [marks] Words to highlight in the text.
 * @property {boolean} [number] Aligns the text to the right.
 * @property {boolean} [long] Lets the text break anywhere.
 * @property {boolean} [dot] Puts a dot of the tone's colour before the text.
 * @property {boolean} [optional] Hides the column while all its cells are empty.
 */

/** The width at which style.css changes rows into cards. */
const NARROW = matchMedia("(max-width: 60rem)");
const ROWS_PER_PAGE = 25;
const CARDS_PER_PAGE = 10;
const CELL_CLASSES = /** @type {const} */ (["number", "long", "press"]);

/** @type {<T>(column: Column<T>, item: T) => string[]} */
const content = (column, item) => [column.cell(item)].flat();

export const defaultPageSize = () => (NARROW.matches ? CARDS_PER_PAGE : ROWS_PER_PAGE);

/**
 * A table with buttons that turn its page. It lies in an element of the class `wide`.
 * @template T
 */
export class Table {
  #table;
  #columns;
  #showRows;
  #none;
  #position = el("span");
  /** @type {HTMLElement} */
  #previous;
  /** @type {HTMLElement} */
  #next;
  #pager;

  /**
   * @param {HTMLElement} table
   * @param {Column<T>[]} columns
   * @param {string} none The sentence that replaces an empty table.
   * @param {(pages: number) => void} turn Called with -1 or 1 when the reader asks for another page.
   */
  constructor(table, columns, none, turn) {
    const body = el("tbody");
    this.#table = table;
    this.#columns = columns;
    this.#showRows = keyedChildren(body, () => this.#createRow());
    this.#none = el("p", { class: "none", hidden: true }, none);
    [this.#previous, this.#next] = Object.entries({ Previous: -1, Next: 1 }).map(([label, pages]) => {
      const made = button(label, () => {
        if (made.ariaDisabled === "true") return;
        if (table.getBoundingClientRect().top < 0) table.scrollIntoView();
        turn(pages);
      });
      return made;
    });
    this.#pager = el("p", { class: "pager", hidden: true }, this.#position, this.#previous, this.#next);
    this.heads = columns.map(({ name, number }) => el("th", { scope: "col", class: number && "number" }, name));
    table.hidden = true;
    table.replaceChildren(el("thead", {}, el("tr", {}, ...this.heads)), body);
    table.parentElement?.after(this.#none, this.#pager);
  }

  /**
   * Shows the items of one page, each with a `key`.
   * @param {(T & {key: string | number})[]} items
   * @param {object} place
   * @param {number} place.skipped The number of items before the page.
   * @param {number} place.total The number of items that are known.
   * @param {boolean} [place.isPartial] Whether further items may follow those.
   * @param {T[]} [place.all] The items that decide whether an optional column is shown.
   */
  show(items, { skipped, total, isPartial = false, all = items }) {
    const end = skipped + items.length;
    this.#table.hidden = items.length === 0;
    this.#none.hidden = items.length > 0;
    this.#columns.forEach((column, at) => {
      if (column.optional) this.heads[at].hidden = !all.some((item) => content(column, item)[0]);
    });
    this.#showRows(items);
    this.#pager.hidden = skipped === 0 && end === total;
    say(this.#position, items.length > 0 ? `${count(skipped + 1)} to ${count(end)} of ${count(total)}${isPartial ? " or more" : ""}` : "");
    // A button with `disabled` would lose the keyboard's focus.
    this.#previous.ariaDisabled = String(skipped === 0);
    this.#next.ariaDisabled = String(end === total);
  }

  #createRow() {
    /** @type {T} */
    let shown;
    const cells = this.#columns.map((column) => {
      const { name, press, link, dot } = column;
      const value = press ? itemButton(() => press(shown)) : el(link ? "a" : "span", { class: dot && "dot" });
      return el("td", { class: CELL_CLASSES.find((kind) => column[kind]), "data-label": name }, value);
    });
    /** @param {T & {key: string | number}} item */
    const update = (item) => {
      shown = item;
      this.#columns.forEach((column, at) => {
        const [value, url] = [/** @type {HTMLElement} */ (cells[at].firstChild), column.link?.(item)];
        const [text, tone] = content(column, item);
        if (url) value.setAttribute("href", url);
        else value.removeAttribute("href");
        say(value, text, tone);
        const words = column.marks?.() ?? [];
        if (words.length > 0 && value.childElementCount === 0) value.replaceChildren(...marked(value.textContent, words));
        value.hidden = !text;
        cells[at].hidden = this.heads[at].hidden;
      });
    };
    return { node: el("tr", {}, ...cells), update };
  }
}

/**
 * A table that has all its items, and turns its pages itself.
 * @template T
 */
export class Rows {
  /** @type {(T & {key: string | number})[]} */
  #items = [];
  #page = 0;
  #table;

  /**
   * @param {HTMLElement} table
   * @param {Column<T>[]} columns
   * @param {string} [none] The sentence that replaces an empty table.
   */
  constructor(table, columns, none = "") {
    this.#table = new Table(table, columns, none, (pages) => this.turnTo(this.#page + pages));
    this.heads = this.#table.heads;
    NARROW.addEventListener("change", () => this.#items.length > 0 && this.turnTo(this.#page));
  }

  /** @param {(T & {key: string | number})[]} items In the order wanted. */
  show(items) {
    this.#items = items;
    this.turnTo(this.#page);
  }

  /**
   * Shows the page with this number, counted from 0, or the nearest one that exists.
   * @param {number} page
   */
  turnTo(page) {
    const all = this.#items;
    const size = defaultPageSize();
    this.#page = Math.max(0, Math.min(page, Math.ceil(all.length / size) - 1));
    const skipped = this.#page * size;
    this.#table.show(all.slice(skipped, skipped + size), { skipped, total: all.length, all });
  }
}

/**
 * A table that the reader sorts by any column with a `key`, and filters in `input` by the `text` of its items.
 * @template {{key: string, name: string}} T
 * @param {{table: HTMLElement, columns: Column<T>[], input: HTMLInputElement, counter: HTMLElement, noun: string, text: (item: T) => string}} options
 * @returns {(items: T[]) => void}
 */
export function sortable({ table, columns, input, counter, noun, text }) {
  const rows = new Rows(table, columns);
  /** @type {T[]} */
  let known = [];
  let [sortedBy, isDescending] = [0, false];
  const fits = search(input, showFirstPage);

  /** @type {(one: T, other: T) => number} */
  function compare(one, other) {
    const [a, b] = [one, other].map((item) => columns[sortedBy].key?.(item));
    const order = typeof a === "string" ? compareTexts(a, String(b)) : Number(a) - Number(b);
    return (isDescending ? -order : order) || compareTexts(one.name, other.name);
  }
  function show() {
    const found = known.filter((item) => fits(text(item))).sort(compare);
    rows.show(found);
    const direction = isDescending ? "descending" : "ascending";
    rows.heads.forEach((head, at) => (head.ariaSort = at === sortedBy ? direction : null));
    const total = counted(known.length, noun);
    say(counter, found.length < known.length ? `${count(found.length)} of ${total}` : total);
  }
  function showFirstPage() {
    show();
    rows.turnTo(0);
  }
  /** @param {number} at */
  function sortBy(at) {
    [sortedBy, isDescending] = [at, at === sortedBy && !isDescending];
    showFirstPage();
  }
  columns.forEach(({ name, key }, at) => {
    if (key) rows.heads[at].replaceChildren(button(name, () => sortBy(at)));
  });

  return (items) => {
    known = items;
    show();
  };
}
