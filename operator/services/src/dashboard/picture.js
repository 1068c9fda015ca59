// Peers on an ellipse, pool by pool and site by site, and a line for each link.

import { $, count, say } from "./page.js";
import { stateOf } from "./peers.js";

const [MIDDLE_X, MIDDLE_Y, WIDE, HIGH] = [500, 210, 400, 165];
/** With more of them, names would lie over one another. */
const NAMES_MAX = 40;
const TONES = { online: "good", degraded: "warn", connecting: "" };

function svg(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

const group = (peer) => `${peer.pool}\n${peer.report?.site ?? ""}`;
/** Every pod's name begins with that of its network. */
const short = (peer, network) => (peer.startsWith(`${network}-`) ? peer.slice(network.length + 1) : peer);
const tone = (peer) => TONES[stateOf(peer)] ?? "bad";

export function picture() {
  let drawn = "";
  return ({ name, peers }) => {
    const places = new Map();
    const sorted = [...peers].sort((one, other) => group(one).localeCompare(group(other), "en", { numeric: true }) || one.name.localeCompare(other.name, "en", { numeric: true }));
    sorted.forEach((peer, at) => {
      const angle = (2 * Math.PI * at) / Math.max(1, sorted.length) - Math.PI / 2;
      places.set(peer.uri, [MIDDLE_X + WIDE * Math.cos(angle), MIDDLE_Y + HIGH * Math.sin(angle)]);
    });
    const links = new Map();
    for (const peer of peers) {
      for (const { uri, transport } of peer.report?.links ?? []) {
        if (places.has(uri)) links.set([peer.uri, uri].sort().join("\n"), transport);
      }
    }
    const next = JSON.stringify([sorted.map((peer) => [peer.uri, tone(peer), group(peer)]), [...links].sort()]);
    if (next === drawn) return;
    drawn = next;

    const groups = new Set(sorted.map(group)).size;
    const lower = [...links.values()].filter((transport) => transport !== "stream").length;
    say($("picture-about"), `${count(links.size)} links between ${count(peers.length)} peers${groups > 1 ? ` in ${count(groups)} pools and sites` : ""}${lower > 0 ? `, ${count(lower)} of them over a fallback transport` : ""}.`);
    const line = (streams) => {
      const some = [...links].filter(([, transport]) => (transport === "stream") === streams);
      const path = some.map(([ends]) => `M${ends.split("\n").map((uri) => places.get(uri).map((at) => at.toFixed(1)).join(" ")).join("L")}`);
      return svg("path", { class: streams ? "link" : "link lower", d: path.join(""), "stroke-opacity": Math.max(0.08, Math.min(0.7, 40 / Math.max(1, links.size))) });
    };
    const marks = sorted.flatMap((peer) => {
      const [x, y] = places.get(peer.uri);
      const about = `${peer.name}: ${peer.silent || (peer.report ? `${peer.report.state}, ${count(peer.report.linked)} links` : "has not answered yet")}`;
      const mark = svg("circle", { cx: x, cy: y, r: sorted.length > 200 ? 4 : 9, class: tone(peer) }, svg("title", {}, about));
      if (sorted.length > NAMES_MAX) return [mark];
      const side = x < MIDDLE_X - 1 ? "end" : x > MIDDLE_X + 1 ? "start" : "middle";
      const away = { end: [-15, 5], start: [15, 5], middle: [0, y < MIDDLE_Y ? -16 : 26] }[side];
      return [mark, svg("text", { x: x + away[0], y: y + away[1], "text-anchor": side }, short(peer.name, name))];
    });
    $("picture").replaceChildren(line(true), line(false), ...marks);
  };
}
