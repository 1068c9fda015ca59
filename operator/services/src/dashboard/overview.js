// The top of the page: the network's health, its problems, and four figures.

import { setTitle } from "./frame.js";
import { $, count, counted, remaining, say, tileList } from "./page.js";
import { headline, muteTable, problemList } from "./problems.js";

/** A degraded peer works: it only lacks a link, usually to a peer that is down. */
const isOnline = (report) => report.state === "online" || report.state === "degraded";

function tiles(total, online, reports) {
  if (reports.length === 0) return [];
  const unknown = reports.length < total ? `unknown for ${counted(total - reports.length, "peer")}` : "";
  const outbox = reports.reduce((sum, report) => sum + report.outbox, 0);
  // Only these are the same at every peer that is up to date.
  const open = reports.filter((report) => !report.partial).map((report) => report.transactions - report.privateTransactions);
  const spread = open.length > 0 ? Math.max(...open) - Math.min(...open) : 0;
  const lag = spread > 0 ? `a peer is ${count(spread)} behind` : unknown || "no peer is behind";
  return [
    ["Peers online", `${count(online)} of ${count(total)}`, unknown ? `${count(total - reports.length)} without an answer` : "all peers answer"],
    ["Transactions", count(Math.max(...reports.map((report) => report.transactions))), lag],
    ["Waiting for a second copy", count(outbox), unknown || "in the outboxes of all peers"],
    ["Certificates", remaining(Math.min(...reports.map((report) => report.certificateNotAfterUnixMs))), "the one that expires first"],
  ];
}

export function overview() {
  const showProblems = problemList($("problems"));
  const showMutes = muteTable();
  const showTiles = tileList($("summary"));
  return (network) => {
    const { name, namespace, peers } = network;
    const reports = peers.flatMap(({ report }) => report ?? []);
    const online = reports.filter(isOnline).length;
    const awaited = peers.filter(({ report, silent }) => !report && !silent).length;
    const parts = [
      (online > 0 || awaited === 0) && `${count(online)} of ${count(peers.length)} peers are online`,
      awaited > 0 && `${counted(awaited, "peer")} ${awaited === 1 ? "has" : "have"} not answered yet`,
      `namespace ${namespace}`,
    ];
    setTitle({ server: `${name}: Sorcha network` });
    say($("name"), name);
    say($("state"), ...headline(network));
    say($("where"), parts.filter(Boolean).join(" · "));
    showProblems(network);
    showMutes(network);
    showTiles(tiles(peers.length, online, reports));
  };
}
