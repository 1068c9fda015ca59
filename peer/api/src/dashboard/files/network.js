// The whole network as this peer sees it: four figures, and all members.

import { peerName } from "./names.js";
import { $, count, counted, remaining, rtt, tileList, when } from "./page.js";
import { sortable } from "./table.js";

const TONES = { "this peer": "good", connected: "good", away: "warn", removed: "quiet" };

const isThere = (member) => member.state === "connected" || member.state === "this peer";

function state(member) {
  if (member.draining) return [`${member.state}, draining`, "warn"];
  return [member.state === "away" && member.sinceUnixMs ? `away since ${when(member.sinceUnixMs)}` : member.state, TONES[member.state]];
}

function lag(member) {
  if (member.behind > 0) return `${count(member.behind)} behind`;
  if (member.partial) return ["partial", "quiet"];
  if (member.state === "removed") return "";
  return member.reported ? "up to date" : ["unknown", "quiet"];
}

function connection(member) {
  if (member.state !== "connected") return "";
  return member.linked ? ["direct", rtt(member.rttUs)].filter(Boolean).join(", ") : "through other peers";
}

function certificate({ certificateNotAfterUnixMs, issuer }) {
  if (!certificateNotAfterUnixMs) return "";
  return `${remaining(certificateNotAfterUnixMs)}${issuer ? ", issuer" : ""}`;
}

const COLUMNS = [
  { name: "Name", long: true, key: (member) => member.name, cell: (member) => member.name, link: (member) => member.dashboard },
  { name: "State", dot: true, key: (member) => member.state, cell: state },
  { name: "Sync", key: (member) => -member.behind, cell: lag },
  { name: "Transactions", number: true, key: (member) => -member.transactions, cell: (member) => (member.reported ? count(member.transactions) : "") },
  { name: "Connection", key: (member) => member.rttUs || Infinity, cell: connection },
  { name: "Certificate", key: (member) => member.certificateNotAfterUnixMs, cell: certificate },
  { name: "Site", long: true, optional: true, key: (member) => member.site, cell: (member) => member.site },
  { name: "Version", key: (member) => member.version, cell: (member) => member.version },
];

function summary({ members }, status, cursors) {
  const current = members.filter((member) => member.state !== "removed");
  const away = current.length - current.filter(isThere).length;
  const behind = current.filter((member) => member.behind > 0).length;
  const outbox = current.reduce((sum, member) => sum + member.outbox, 0);
  const slowest = cursors.reduce((one, other) => (other.behind > one.behind ? other : one), { behind: 0 });
  const silent = current.filter((member) => !member.reported).length;
  const unknown = silent > 0 ? `unknown for ${counted(silent, "member")}` : "";
  return [
    ["Members connected", `${count(current.length - away)} of ${count(current.length)}`, away > 0 ? `${count(away)} away` : "none away"],
    ["Transactions", count(status.transactions), behind > 0 ? `${counted(behind, "member")} behind` : unknown || "no member is behind"],
    // Other peers do not tell this one about their private transactions.
    ["Waiting for a second copy", count(outbox), unknown || "not counting private transactions at other members"],
    ["Cursors", count(cursors.length), slowest.behind > 0 ? `${slowest.name} is ${count(slowest.behind)} behind` : "none is behind"],
  ];
}

export function network() {
  const showMembers = sortable({
    table: $("members-table"),
    columns: COLUMNS,
    input: $("members-filter"),
    counter: $("members-count"),
    noun: "member",
    text: (member) => `${member.name} ${member.state} ${member.site} ${member.version}`,
  });
  const showTiles = tileList($("summary"));
  return (answer, status, cursors) => {
    showMembers(answer.members.map((member) => ({ ...member, key: member.uri || member.name, name: peerName(member.uri) || member.name })));
    showTiles(summary(answer, status, cursors));
  };
}
