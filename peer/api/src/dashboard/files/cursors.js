// The cursors of subscribers, how far each is behind, and the transactions that they have parked.

import { $, Rows, moment, say } from "./page.js";
import { ask, json } from "./source.js";

/** Cursors whose parked transactions are shown, and rows of each. */
const CURSORS_SHOWN = 10;
const PARKED_SHOWN = 100;

const parkedPath = (cursor) => `/v1/cursors/${encodeURIComponent(cursor)}/parked`;

function subscriber(cursor) {
  if (cursor.subscribed) return ["connected", "good"];
  return [cursor.servedBy ? `last served by ${cursor.servedBy}` : "not connected", "quiet"];
}

export function cursors() {
  const rows = new Rows($("cursors-table"), [
    { name: "Cursor", long: true, cell: (cursor) => cursor.name },
    { name: "Behind", number: true, cell: (cursor) => [String(cursor.behind), cursor.behind > 1000 ? "warn" : ""] },
    { name: "Leased", number: true, cell: (cursor) => String(cursor.leases.reduce((sum, lease) => sum + lease.events, 0)) },
    { name: "Retrying", number: true, cell: (cursor) => [String(cursor.retrying), cursor.retrying > 0 ? "warn" : ""] },
    { name: "Parked", number: true, cell: (cursor) => [String(cursor.parked), cursor.parked > 0 ? "bad" : ""] },
    { name: "Gap", cell: (cursor) => (cursor.gap ? ["retention removed unread transactions", "bad"] : "") },
    { name: "Stuck", long: true, cell: (cursor) => (cursor.stuck ? [cursor.stuck, "bad"] : "") },
    { name: "Subscriber", dot: true, cell: subscriber },
  ]);
  return (answer) => {
    rows.show(answer.cursors.map((cursor) => ({ ...cursor, key: cursor.name })));
    $("cursors-none").hidden = answer.cursors.length > 0;
    $("cursors-table").hidden = answer.cursors.length === 0;
  };
}

/** `subscribers` returns the cursors as they were last read. */
export function parked(subscribers) {
  const rows = new Rows($("parked-table"), [
    { name: "Cursor", long: true, cell: (entry) => entry.cursor },
    { name: "Transaction", link: (entry) => entry.held && `#transactions/${entry.id}`, cell: (entry) => entry.id.slice(0, 8) },
    { name: "Register", long: true, cell: (entry) => (entry.held ? entry.register : ["not held here", "bad"]) },
    { name: "Attempts", number: true, cell: (entry) => String(entry.attempts) },
    { name: "Since", cell: (entry) => moment(entry.sinceUnixMs) },
    { name: "Reason", long: true, cell: (entry) => (entry.retrying ? "being retried" : entry.reason) },
    { name: "", press: (entry) => change(entry, "retry"), cell: (entry) => (entry.held && !entry.retrying ? "Retry" : "") },
    { name: "", press: drop, cell: () => "Drop" },
  ]);

  async function read() {
    const names = subscribers().filter((cursor) => cursor.parked > 0).map((cursor) => cursor.name);
    const entries = async (cursor) => (await json(parkedPath(cursor))).parked.slice(0, PARKED_SHOWN).map((entry) => ({ ...entry, cursor }));
    return (await Promise.all(names.slice(0, CURSORS_SHOWN).map(entries))).flat();
  }
  function show(entries) {
    rows.show(entries.map((entry) => ({ ...entry, key: `${entry.cursor} ${entry.id}` })));
    $("parked").hidden = entries.length === 0;
  }
  async function change(entry, action) {
    say($("parked-fault"), "");
    try {
      await ask(`${parkedPath(entry.cursor)}/${action}?id=${entry.id}`, undefined, "POST");
      show(await read());
    } catch (error) {
      say($("parked-fault"), error.message);
    }
  }
  function drop(entry) {
    if (confirm(`Cursor ${entry.cursor} will never deliver transaction ${entry.id.slice(0, 8)}. Drop it?`)) change(entry, "drop");
  }
  return { read, show };
}
