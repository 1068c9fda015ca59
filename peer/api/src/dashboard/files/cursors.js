// The cursors of subscribers, how far each is behind, and their workers.

import { registerName } from "./names.js";
import { $, count, listed, span } from "./page.js";
import { Rows } from "./table.js";

function subscriber({ reader, servedBy }) {
  if (reader === "elsewhere") return [`last served by ${servedBy}`, "quiet"];
  return reader === "none" ? ["not connected", "quiet"] : ["connected", "good"];
}

/** `*` in a pattern stands for any text. */
function matchesPattern(pattern, name) {
  const [first, ...middle] = pattern.split("*");
  const last = middle.pop();
  if (last === undefined) return name === first;
  if (!name.startsWith(first)) return false;
  let rest = name.slice(first.length);
  for (const part of middle) {
    if (!rest.includes(part)) return false;
    rest = rest.slice(rest.indexOf(part) + part.length);
  }
  return rest.endsWith(last);
}

/** Whether the filter of a cursor selects the register with this name. */
export function readsRegister({ allRegisters, registers = [], registerPatterns = [] }, name) {
  return allRegisters || registers.includes(name) || registerPatterns.some((pattern) => matchesPattern(pattern, name));
}

function selection({ allRegisters, registers = [], registerPatterns = [] }) {
  if (allRegisters) return "all registers";
  return listed([...registers, ...registerPatterns].map(registerName)) || ["unknown", "quiet"];
}

const COLUMNS = [
  { name: "Cursor", long: true, cell: (cursor) => cursor.name },
  { name: "Reads", long: true, cell: selection },
  { name: "Behind", number: true, cell: (cursor) => count(cursor.behind) },
  { name: "In progress", number: true, cell: (cursor) => count(cursor.leases.reduce((sum, lease) => sum + lease.events, 0)) },
  { name: "Retrying", number: true, cell: (cursor) => count(cursor.retrying) },
  { name: "Parked", number: true, cell: (cursor) => count(cursor.parked) },
  { name: "Gap", optional: true, cell: (cursor) => (cursor.gap ? "retention removed unread transactions" : "") },
  { name: "Stuck", long: true, optional: true, cell: (cursor) => cursor.stuck ?? "" },
  { name: "Subscriber", dot: true, cell: subscriber },
];

const WORKER_COLUMNS = [
  { name: "Worker", long: true, cell: (worker) => worker.name },
  { name: "Cursor", long: true, cell: (worker) => worker.cursor },
  { name: "Slots", number: true, cell: (worker) => count(worker.slots) },
  { name: "In progress", number: true, cell: (worker) => count(worker.events) },
  { name: "Processed", number: true, cell: (worker) => count(worker.processed) },
  { name: "Heard", cell: (worker) => (worker.silentMs < 1_000 ? "now" : `${span(worker.silentMs)} ago`) },
  { name: "Problem", long: true, optional: true, cell: (worker) => [worker.problem, "bad"] },
];

export function cursors() {
  const rows = new Rows($("cursors-table"), COLUMNS, "No subscriber has a cursor.");
  const workerRows = new Rows($("workers-table"), WORKER_COLUMNS);
  return (all) => {
    rows.show(all.map((cursor) => ({ ...cursor, key: cursor.name })));
    const workers = all.flatMap(({ name, workers = [] }) => workers.map((worker, at) => ({ ...worker, cursor: name, key: `${name} ${at}` })));
    workerRows.show(workers);
    $("workers").hidden = workers.length === 0;
  };
}
