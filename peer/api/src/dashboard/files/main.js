// Switches between the views, and loads their data.

import { banned } from "./bans.js";
import { charts } from "./charts.js";
import { cursors, parked } from "./cursors.js";
import { events } from "./events.js";
import { grid } from "./grid.js";
import { network } from "./network.js";
import { $, clock, name, say } from "./page.js";
import { peers } from "./peers.js";
import { REGISTERS_SHOWN, registers } from "./registers.js";
import { settings } from "./settings.js";
import { ask, events as stream, json, parse, watch } from "./source.js";
import { status } from "./status.js";
import { transactions } from "./transactions.js";

/** Without an answer for this long, the page shows a warning. */
const OLD_MS = 4_000;
/** How often other views read the names of peers. */
const NAMES_MS = 20_000;
const VIEWS = ["network", "overview", "peers", "grid", "transactions", "events", "configuration"];

const log = events();
const found = transactions(log.of);
const bans = banned();
const [showStatus, showPeers, showGrid, showSettings, drawn] = [status(), peers(bans.open), grid(), settings(), charts()];
const [showNetwork, showCursors] = [network(), cursors()];
let subscribers = [];
const failed = parked(() => subscribers);
let [view, latest, answered, named, error] = ["", undefined, Date.now(), 0, ""];

function open() {
  // The skip link, which the browser handles.
  if (location.hash === "#view") return;
  const [wanted, ...rest] = decodeURIComponent(location.hash.slice(1)).split("/");
  const next = VIEWS.includes(wanted) ? wanted : "network";
  const moved = view !== "" && next !== view;
  view = next;
  for (const each of VIEWS) $(`${each}-view`).hidden = each !== view;
  for (const link of document.querySelectorAll("nav a")) {
    if (link.hash === `#${view}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  if (moved) $("view").focus({ preventScroll: true });
  if (view === "transactions") found.open(rest.join("/"));
}
addEventListener("hashchange", open);
open();

function freshness() {
  const old = !document.hidden && Date.now() - answered > OLD_MS;
  document.body.classList.toggle("is-stale", old);
  $("stale").hidden = !old;
  if (old) say($("stale"), `The peer does not answer${error ? ` (${error})` : ""}: last update at ${clock(answered)}.`);
}
setInterval(freshness, 500);
document.addEventListener("visibilitychange", () => (answered = document.hidden ? answered : Date.now()));

watch(() => json("/v1/status"), 1_000, {
  got(answer) {
    [latest, answered, error] = [answer, Date.now(), ""];
    showStatus(answer);
    freshness();
  },
  failed: (failure) => (error = failure.name === "TimeoutError" ? "timed out" : failure.message),
});
watch(async () => parse(await (await ask("/metrics")).text()), drawn.everyMs, { got: drawn.got });
watch(() => json("/v1/peers"), 1_500, {
  // Other views need only the names.
  wanted: () => view === "peers" || view === "grid" || Date.now() - named > NAMES_MS,
  got(answer) {
    named = Date.now();
    name(answer.peers);
    if (view === "peers") showPeers(answer);
    if (view === "grid") showGrid(answer, latest);
  },
});
watch(bans.read, 1_500, { wanted: () => view === "peers", got: bans.show });
watch(() => json("/v1/members"), 500, { wanted: () => view === "network", got: (answer) => showNetwork(answer, latest, subscribers) });
watch(() => json("/v1/cursors"), 1_500, {
  wanted: () => view === "network" || view === "transactions",
  got(answer) {
    subscribers = answer.cursors;
    showCursors(answer);
  },
});
watch(failed.read, 1_500, { wanted: () => view === "transactions", got: failed.show });
watch(() => json(`/v1/registers?limit=${REGISTERS_SHOWN}`), 3_000, {
  wanted: () => view === "overview" && latest?.registers.held + latest?.registers.removed > 0,
  got: registers(),
});
watch(found.read, 1_000, { wanted: () => view === "transactions" && !found.isSearch(), got: found.got });
watch(() => json("/dashboard/settings"), 30_000, { got: showSettings });
stream(log.path, log);
