// The details view: the conditions of the manifest's status, and the internals of each peer.
// @ts-check

import { $, count, factList, remaining, span } from "./page.js";
import { fromReport } from "./peers.js";
import { Rows } from "./table.js";

/** @import {Column} from "./table.js" */
/** @import {Condition, Network, Peer} from "./view.js" */

/** @type {Column<Condition>[]} */
const CONDITION_COLUMNS = [
  { name: "Condition", cell: (condition) => condition.type },
  { name: "Status", cell: (condition) => condition.status },
  { name: "Reason", cell: (condition) => condition.reason },
  { name: "Message", long: true, cell: (condition) => condition.message },
];

/** @type {Column<Peer>[]} */
const PEER_COLUMNS = [
  { name: "Name", long: true, cell: (peer) => peer.name },
  { name: "Pool", cell: (peer) => peer.pool },
  { name: "Relay group", number: true, cell: fromReport((report) => String(report.row)) },
  { name: "Uptime", number: true, cell: fromReport((report) => span(report.uptimeMs)) },
  { name: "Certificate", cell: fromReport((report) => remaining(report.certificateNotAfterUnixMs)) },
  { name: "Issuing root", cell: fromReport((report) => report.issuer) },
  { name: "Last error", long: true, optional: true, cell: (peer) => peer.silent },
];

/**
 * How many peers report each value of a field, the most frequent first: `5 × sorcha-peer/0.5.0`.
 * @type {(peers: Peer[], field: "software" | "issuer" | "bundle") => string}
 */
function tally(peers, field) {
  const counts = new Map();
  for (const { report } of peers) if (report) counts.set(report[field], (counts.get(report[field]) ?? 0) + 1);
  const sorted = [...counts].sort((one, other) => other[1] - one[1]);
  return sorted.map(([value, times]) => (counts.size > 1 ? `${count(times)} × ${value}` : value)).join(", ");
}

/** @returns {(network: Network) => void} */
export function details() {
  const showFacts = factList($("facts"));
  const conditionRows = new Rows($("conditions-table"), CONDITION_COLUMNS, "The network has no conditions.");
  const peerRows = new Rows($("internals-table"), PEER_COLUMNS, "The network has no peers.");
  return ({ peers, conditions }) => {
    showFacts([
      ["version", tally(peers, "software")],
      ["issuing root", tally(peers, "issuer")],
      ["trust bundle", tally(peers, "bundle")],
    ]);
    conditionRows.show(conditions.map((condition) => ({ ...condition, key: condition.type })));
    peerRows.show(peers.map((peer) => ({ ...peer, key: peer.uri })));
  };
}
