// All peers of the network, to be sorted and searched.

import { $, copyButton, count, listed, say } from "./page.js";
import { isMuted } from "./problems.js";
import { sortable } from "./table.js";

const TONES = { online: "good", degraded: "warn", offline: "bad", draining: "warn", unreachable: "bad" };

/**
 * Returns a function that reads a value from a peer's report, or returns `none` for a peer that has not answered.
 * @type {<T>(read: (report: import("./view.js").Report) => T, none?: T) => (peer: import("./view.js").Peer) => T | string}
 */
export const fromReport = (read, none = "") => ({ report }) => (report ? read(report) : none);

/** The state that a peer reports, and its tone; `unreachable` if it does not answer, `connecting` before its first answer. */
export function peerState({ report, silent }) {
  const state = report?.state ?? (silent ? "unreachable" : "connecting");
  return [state, TONES[state] ?? "quiet"];
}

/** A browser cannot reach a pod, so the page gives the command that forwards a port to it. */
function showCommand({ name, network }) {
  say($("forward-title"), `Open the dashboard of ${name}`);
  say($("forward-command"), `kubectl sorcha dashboard --open -n ${network.namespace} --network ${network.name} --peer ${name} --port 0`);
  $("forward").showModal();
}

/** `after` returns how long the last test transaction took to a peer, as text. */
export function peers(after) {
  const columns = [
    { name: "Name", long: true, key: (peer) => peer.name, cell: (peer) => peer.name, link: (peer) => peer.dashboard },
    { name: "State", dot: true, key: (peer) => peerState(peer)[0], cell: peerState },
    { name: "Problems", optional: true, key: (peer) => -peer.codes.length, cell: (peer) => listed(peer.codes) },
    { name: "Site", long: true, optional: true, key: fromReport((report) => report.site), cell: fromReport((report) => report.site) },
    { name: "Links", number: true, key: fromReport((report) => -report.linked, 1), cell: fromReport((report) => `${count(report.linked)} of ${count(report.known)}`) },
    { name: "Transactions", number: true, key: fromReport((report) => -report.transactions, 1), cell: fromReport((report) => count(report.transactions)) },
    { name: "Outbox", number: true, key: fromReport((report) => -report.outbox, 1), cell: fromReport((report) => count(report.outbox)) },
    { name: "Test", number: true, optional: true, key: (peer) => after(peer.name), cell: (peer) => after(peer.name) },
    { name: "Version", key: fromReport((report) => report.software), cell: fromReport((report) => report.software.split("/").at(-1)) },
    { name: "", optional: true, press: showCommand, cell: (peer) => (peer.dashboard ? "" : "Dashboard…") },
  ];
  const show = sortable({
    table: $("peers-table"),
    columns,
    input: $("peers-filter"),
    counter: $("peers-count"),
    noun: "peer",
    text: (peer) => [peer.name, peer.pool, peerState(peer)[0], peer.report?.site, peer.report?.software, ...peer.codes].join(" "),
  });
  $("forward-command").after(copyButton($("forward-command")));
  $("forward-close").addEventListener("click", () => $("forward").close());
  return (network) => {
    const bySubject = Map.groupBy(network.problems.filter((problem) => !isMuted(problem)), (problem) => problem.subject);
    const codes = (peer) => bySubject.get(peer.name)?.map((problem) => problem.code) ?? [];
    show(network.peers.map((peer) => ({ ...peer, key: peer.uri, network, codes: codes(peer) })));
  };
}
