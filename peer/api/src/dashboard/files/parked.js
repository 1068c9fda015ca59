// The transactions that cursors have parked, with buttons that retry and drop them.
// @ts-check

import { registerName } from "./names.js";
import { $, count, el, keyedChildren, say, sayResult, when } from "./page.js";
import { change, json } from "./source.js";
import { Rows } from "./table.js";

/** @typedef {{name: string, parked: number, reader: string, servedBy: string}} Cursor */
/** @typedef {{cursor: string, id: string, register: string, attempts: number, sinceUnixMs: number, reason: string, retrying: boolean, held: boolean}} Parked */

/** @param {string} cursor */
const parkedPath = (cursor) => `/v1/cursors/${encodeURIComponent(cursor)}/parked`;

/** @type {(cursor: string) => Promise<Parked[]>} */
export const readParked = async (cursor) => (await json(parkedPath(cursor))).parked.map((/** @type {Parked} */ entry) => ({ ...entry, cursor }));

/**
 * What happens to a transaction whose retry was asked for, and its tone.
 * @type {(cursor?: Cursor) => [string, string]}
 */
export function describeRetry(cursor) {
  if (cursor?.reader === "workers") return ["being retried", "warn"];
  return [cursor?.reader === "elsewhere" ? `to be retried at ${cursor.servedBy}` : "waiting for a worker", "warn"];
}

/**
 * Retries or drops a transaction. `said` gets the result, and the focus, because the button that was pressed disappears.
 * @type {(action: "retry" | "drop", entry: {cursor: string, id: string}, said: HTMLElement) => Promise<void>}
 */
export async function changeParked(action, { cursor, id }, said) {
  const name = `transaction ${id.slice(0, 8)}`;
  if (action === "drop" && !confirm(`Cursor ${cursor} will never deliver ${name}. Drop it?`)) return;
  await change("POST", `${parkedPath(cursor)}/${action}?id=${id}`).then(
    () => sayResult(said, action === "drop" ? `Dropped ${name}.` : `Asked for a retry of ${name}.`),
    (error) => sayResult(said, `The ${action} of ${name} failed: ${error.message}`, "bad"),
  );
  said.focus({ preventScroll: true });
}

/**
 * Shows the parked transactions of the cursor that the reader chooses.
 * @param {() => Cursor[]} subscribers Returns the cursors as they were last read.
 */
export function parked(subscribers) {
  const choice = /** @type {HTMLSelectElement} */ ($("parked-cursor"));
  /** @type {(entry: Parked) => [string, string]} */
  const state = (entry) => (entry.retrying ? describeRetry(subscribers().find(({ name }) => name === entry.cursor)) : ["parked", "bad"]);
  /** @type {Rows<Parked>} */
  const rows = new Rows($("parked-table"), [
    { name: "Transaction", link: (entry) => entry.held && `#transactions/${entry.id}`, cell: (entry) => entry.id.slice(0, 8) },
    { name: "Register", long: true, cell: (entry) => (entry.held ? registerName(entry.register) : ["not held here", "bad"]) },
    { name: "Attempts", number: true, cell: (entry) => String(entry.attempts) },
    { name: "Since", cell: (entry) => when(entry.sinceUnixMs) },
    { name: "State", dot: true, cell: state },
    { name: "Reason", long: true, cell: (entry) => entry.reason },
    { name: "", press: (entry) => press("retry", entry), cell: (entry) => (entry.held && !entry.retrying ? "Retry" : "") },
    { name: "", press: (entry) => press("drop", entry), cell: () => "Drop" },
  ]);
  const showChoices = keyedChildren(choice, () => {
    const node = el("option");
    const update = (/** @type {Cursor & {key: string}} */ cursor) => {
      node.setAttribute("value", cursor.name);
      say(node, `${cursor.name} (${count(cursor.parked)})`);
    };
    return { node, update };
  });

  async function read() {
    showChoices(subscribers().filter((cursor) => cursor.parked > 0).map((cursor) => ({ ...cursor, key: cursor.name })));
    const cursor = choice.value;
    return { cursor, entries: cursor ? await readParked(cursor) : [] };
  }
  /** @param {{cursor: string, entries: Parked[]}} answer */
  function show({ cursor, entries }) {
    if (cursor !== choice.value) return;
    rows.show(entries.map((entry) => ({ ...entry, key: entry.id })));
    $("parked").hidden = !cursor;
  }
  /** Shows a change at once. After a failure, the next poll shows it. */
  const refresh = () => read().then(show, () => {});
  /** @type {(action: "retry" | "drop", entry: Parked) => void} */
  const press = (action, entry) => changeParked(action, entry, $("parked-said")).then(refresh);
  choice.addEventListener("change", () => {
    rows.show([]);
    refresh();
  });
  return { read, show };
}
