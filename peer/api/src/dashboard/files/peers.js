// The links of this peer: a table and a picture, and their internals for the details view.

import { isOwn, peerName, trustDomain } from "./names.js";
import { $, bytesPerSecond, compareTexts, count, rtt, say, sayResult, span } from "./page.js";
import { linkPicture } from "./picture.js";
import { change } from "./source.js";
import { sortable } from "./table.js";

/** The timeout of the peer itself is 5 s. */
const PING_MS = 7_000;
/** In a larger network, the picture leaves out the peers without a link. */
const DRAWN_MAX = 100;
const PATHS = { nat: "through NAT", indirect: "via other peers" };

const fault = (peer) => peer.lastError || peer.clockFault || "";
const path = (peer) => (peer.via ? `via ${peer.via}` : (PATHS[peer.path] ?? peer.path ?? ""));

function linkState({ banned, linked }) {
  if (banned) return ["banned", "bad"];
  return linked ? ["linked", "good"] : ["no link", "quiet"];
}

const toItem = (peer) => ({ ...peer, key: peer.peerId, name: peerName(peer.uri) });
const searchText = (peer) => `${peer.uri} ${peer.address} ${peer.site} ${peer.transport} ${path(peer)} ${linkState(peer)[0]} ${peer.software}`;

const NAME = { name: "Name", long: true, key: (peer) => peer.name, cell: (peer) => peer.name };
const COLUMNS = [
  NAME,
  { name: "Link", dot: true, key: (peer) => (peer.linked ? 0 : 1), cell: linkState },
  { name: "Last error", long: true, optional: true, key: (peer) => (fault(peer) ? 0 : 1), cell: fault },
  { name: "Transport", key: (peer) => peer.transport, cell: (peer) => peer.transport },
  { name: "Path", long: true, key: (peer) => path(peer) || "~", cell: (peer) => [path(peer), peer.pathAdvice].filter(Boolean).join(": ") },
  { name: "Round trip", number: true, key: (peer) => peer.rttUs || Infinity, cell: (peer) => rtt(peer.rttUs) },
  { name: "In", number: true, key: (peer) => -(peer.rates?.in ?? -1), cell: (peer) => (peer.rates ? bytesPerSecond(peer.rates.in) : "") },
  { name: "Out", number: true, key: (peer) => -(peer.rates?.out ?? -1), cell: (peer) => (peer.rates ? bytesPerSecond(peer.rates.out) : "") },
  { name: "Site", long: true, optional: true, key: (peer) => peer.site, cell: (peer) => peer.site },
];
const DETAIL_COLUMNS = [
  NAME,
  { name: "Address", long: true, key: (peer) => peer.address, cell: (peer) => peer.address },
  { name: "Direction", cell: (peer) => (peer.linked ? (peer.dialled ? "outgoing" : "incoming") : "") },
  { name: "Last seen", key: (peer) => -peer.lastSeenUnixMs, cell: (peer) => (peer.lastSeenUnixMs ? `${span(Math.max(0, Date.now() - peer.lastSeenUnixMs))} ago` : "") },
  { name: "Relay group", number: true, key: (peer) => peer.row, cell: (peer) => String(peer.row) },
  { name: "Misbehaviour score", number: true, key: (peer) => -peer.points, cell: (peer) => count(peer.points) },
];

/** Computes bytes a second of each link, from the last two answers. */
function rated() {
  let last = new Map();
  return (peers) => {
    const now = performance.now();
    const next = new Map(peers.filter((peer) => peer.linked).map((peer) => [peer.peerId, { ...peer, at: now }]));
    const rates = (peer) => {
      const before = last.get(peer.peerId);
      // A new link starts counting at 0.
      if (!peer.linked || before?.linkedSinceUnixMs !== peer.linkedSinceUnixMs) return undefined;
      const s = (now - before.at) / 1000;
      return { in: (peer.receivedBytes - before.receivedBytes) / s, out: (peer.sentBytes - before.sentBytes) / s };
    };
    const all = peers.map((peer) => ({ ...toItem(peer), rates: rates(peer) }));
    last = next;
    return all;
  };
}

async function ping(peer) {
  const said = $("ping-said");
  say(said, `Pinging ${peer.name}…`);
  try {
    const answer = await change("POST", `/v1/ping?${new URLSearchParams({ who: peer.uri })}`, PING_MS);
    if (answer.rttUs) sayResult(said, `${peer.name} answered after ${rtt(answer.rttUs)}.`);
    else sayResult(said, `${peer.name} does not answer: ${answer.reason}`, "warn");
  } catch (error) {
    sayResult(said, `${peer.name} could not be pinged: ${error.message}`, "bad");
  }
}

function toMark(key, label, link) {
  const [state, tone] = linkState(link);
  return { key, label, about: `${label}: ${state}`, tone };
}

function toPicture(known, status) {
  const drawn = known.filter((peer) => isOwn(peer.uri) && (peer.linked || known.length <= DRAWN_MAX));
  const others = drawn.map((peer) => toMark(peer.uri, peer.name, peer)).sort((one, other) => compareTexts(one.label, other.label));
  const partners = Map.groupBy(known.filter((peer) => !isOwn(peer.uri)), (peer) => trustDomain(peer.uri));
  return {
    peers: [{ key: status.uri, label: status.name, about: `${status.name}: this peer`, tone: "" }, ...others],
    partners: [...partners.keys()].sort().map((domain) => toMark(domain, domain, { linked: partners.get(domain).some((peer) => peer.linked) })),
    links: known.filter((peer) => peer.linked).map(({ uri, transport }) => ({ from: status.uri, to: uri, transport })),
  };
}

/** `openBan` opens the dialog for a ban. */
export function peers(openBan) {
  const columns = [
    ...COLUMNS,
    { name: "", press: ping, cell: () => "Ping" },
    { name: "", press: (peer) => openBan(peer.uri), cell: (peer) => (peer.banned ? "" : "Ban") },
  ];
  const show = sortable({ table: $("peers-table"), columns, input: $("peers-filter"), counter: $("peers-count"), noun: "peer", text: searchText });
  const draw = linkPicture($("picture"), $("picture-about"));
  const rate = rated();
  return (answer, status) => {
    show(rate(answer.peers));
    draw(toPicture(answer.peers, status));
  };
}

export function linkDetails() {
  const show = sortable({
    table: $("internals-table"),
    columns: DETAIL_COLUMNS,
    input: $("internals-filter"),
    counter: $("internals-count"),
    noun: "peer",
    text: searchText,
  });
  return (answer) => show(answer.peers.map(toItem));
}
