// A table that is sorted by any column and filtered by any text.

import { Rows, count, search } from "./page.js";

/** More rows make a page slow. */
const SHOWN_MAX = 500;

/**
 * `columns` have a `key` to sort by, `acts` have none. `text` says what a filter looks at. Shows what it is called with: items
 * with `key` and `name`.
 */
export function sortable({ table, columns, acts = [], input, counted, noun, text }) {
  const rows = new Rows(table, [...columns, ...acts]);
  let [known, by, down] = [[], 0, false];

  const fits = search(input, () => show());
  function show() {
    const found = known.filter((one) => fits(text(one)));
    const key = columns[by].key;
    const compare = (one, other) => {
      const [a, b] = [key(one), key(other)];
      const order = typeof a === "string" ? a.localeCompare(b, "en", { numeric: true }) : a - b || 0;
      return (down ? -order : order) || one.name.localeCompare(other.name, "en", { numeric: true });
    };
    found.sort(compare);
    rows.show(found.slice(0, SHOWN_MAX));
    const first = found.length > SHOWN_MAX ? `, the first ${SHOWN_MAX} are shown` : "";
    counted.textContent = `${count(found.length)} of ${count(known.length)} ${noun}${first}`;
  }

  const heads = rows.heads.slice(0, columns.length);
  heads.forEach((head, at) => {
    const button = document.createElement("button");
    button.type = "button";
    button.textContent = columns[at].name;
    button.addEventListener("click", () => {
      [by, down] = [at, at === by && !down];
      mark();
      show();
    });
    head.replaceChildren(button);
  });
  function mark() {
    heads.forEach((head, at) => {
      if (at === by) head.setAttribute("aria-sort", down ? "descending" : "ascending");
      else head.removeAttribute("aria-sort");
    });
  }
  mark();

  return (items) => {
    known = items;
    show();
  };
}
