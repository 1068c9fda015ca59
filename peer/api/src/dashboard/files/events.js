// Recent and new events, the newest first.
//
// The page polls the events that the peer remembers. Only events of single transactions need a stream, because the peer does not keep them.

import { peerName } from "./names.js";
import { $, count, say, search, when } from "./page.js";
import { readEvents } from "./source.js";
import { Rows } from "./table.js";

const KEPT_MAX = 2_000;
/** Events that a poll reads. If all of them are new, the next poll reads all that the peer remembers. */
const POLLED_MAX = 50;
const POLL_TIMEOUT_MS = 10_000;
const DRAWN_EVERY_MS = 250;
/** Kinds with one event for each transaction, which are hidden by default. */
const SINGLE = new Set(["transaction.accepted", "transaction.received", "transaction.duplicate", "sync.ended"]);

const COLUMNS = [
  { name: "Time", cell: (event) => when(event.atUnixMs) },
  { name: "Kind", cell: (event) => event.kind },
  { name: "Peer", long: true, cell: (event) => peerName(event.peer) },
  { name: "Message", long: true, cell: (event) => event.message },
];

/** Identifies an event. */
const mark = (event) => `${event.atUnixMs} ${event.kind} ${event.peer} ${event.message}`;

export function events() {
  const rows = new Rows($("events-table"), COLUMNS, "There are no events to show.");
  const [all, pause] = [$("events-all"), $("events-pause")];
  /** By their marks, in the order in which they were read. */
  const kept = new Map();
  let [planned, paused, isConnected, mayHaveMissed] = [false, false, false, true];
  let stream = new AbortController();

  const fits = search($("events-filter"), () => show());
  function show() {
    planned = false;
    const included = [...kept.values()].filter((event) => all.checked || !SINGLE.has(event.kind));
    const found = included.filter((event) => fits(`${event.kind} ${peerName(event.peer)} ${event.message}`));
    rows.show(found.reverse().sort((one, other) => other.atUnixMs - one.atUnixMs));
    say($("events-count"), `${isConnected ? "" : "connecting, "}${count(included.length)} events`);
  }
  function plan() {
    if (planned || paused) return;
    planned = true;
    setTimeout(show, DRAWN_EVERY_MS);
  }
  function add(event) {
    const key = mark(event);
    if (kept.has(key)) mayHaveMissed = false;
    kept.set(key, { ...event, key });
    if (kept.size > KEPT_MAX) kept.delete(kept.keys().next().value);
    isConnected = true;
    plan();
  }
  const closeStream = () => stream.abort();
  addEventListener("hashchange", closeStream);
  document.addEventListener("visibilitychange", closeStream);
  all.addEventListener("change", () => {
    closeStream();
    show();
  });
  pause.addEventListener("click", () => {
    paused = !paused;
    pause.setAttribute("aria-pressed", String(paused));
    if (!paused) show();
  });

  return {
    async read() {
      const recent = mayHaveMissed ? KEPT_MAX : POLLED_MAX;
      mayHaveMissed = recent === POLLED_MAX;
      stream = new AbortController();
      const signal = all.checked ? stream.signal : AbortSignal.timeout(POLL_TIMEOUT_MS);
      await readEvents(`/v1/events?recent=${recent}&follow=${all.checked}`, signal, add).catch((error) => {
        if (error.name !== "AbortError") throw error;
      });
    },
    show() {
      isConnected = true;
      plan();
    },
    failed() {
      isConnected = false;
      mayHaveMissed = true;
      plan();
    },
  };
}
