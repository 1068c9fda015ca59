// Sends a test transaction, and shows how soon each peer has it.

import { $, compareTexts, count, el, listed, say, sayResult } from "./page.js";
import { change, json, sleep } from "./source.js";

/** Peers that do not have it by then are named. */
const TIMEOUT_MS = 10_000;
/** The operator answers only when its calls to silent peers have timed out. */
const REQUEST_TIMEOUT_MS = 20_000;
const EVERY_MS = 250;

const hasArrived = ({ afterMs }) => typeof afterMs === "number";

/** The result of a test that has ended, and its tone. */
function describe(peers) {
  const missing = peers.filter((peer) => !hasArrived(peer)).map(({ name }) => name);
  const all = count(peers.length);
  if (missing.length > 0) return [`${count(peers.length - missing.length)} of ${all} peers have it. No confirmation has come from ${listed(missing)}.`, "bad"];
  const times = peers.map(({ afterMs }) => afterMs).sort((one, other) => one - other);
  const most = times[Math.ceil(peers.length * 0.9) - 1];
  return [`90 % of the peers had it after ${most} ms, all ${all} after ${times.at(-1)} ms, by the clocks of their machines.`, "good"];
}

/** `path`: of the network that is shown. */
export function test(path) {
  const said = $("test-said");
  const button = $("test-do");
  /** The time to each peer by its name. A test ends when its map has been replaced. */
  let arrived = new Map();
  let from = "";

  async function run(times) {
    const tests = `${path()}/tests`;
    const { id } = await change("POST", `${tests}?peer=${encodeURIComponent($("test-from").value)}`, REQUEST_TIMEOUT_MS);
    const until = Date.now() + TIMEOUT_MS;
    for (;;) {
      const { peers } = await json(`${tests}/${id}`, REQUEST_TIMEOUT_MS);
      for (const { name, afterMs } of peers.filter(hasArrived)) times.set(name, afterMs);
      if (times !== arrived || peers.every(hasArrived) || Date.now() > until) return describe(peers);
      say(said, `${count(times.size)} of ${count(peers.length)} peers have it…`);
      await sleep(EVERY_MS);
    }
  }

  function forget() {
    arrived = new Map();
    say(said, "");
    button.ariaDisabled = null;
  }

  button.addEventListener("click", async () => {
    // A button with `disabled` would lose the keyboard's focus.
    if (button.ariaDisabled) return;
    forget();
    button.ariaDisabled = "true";
    say(said, "Sending…");
    const times = arrived;
    const result = await run(times).catch((error) => [`The test failed: ${error.message}.`, "bad"]);
    if (times !== arrived) return;
    sayResult(said, ...result);
    button.ariaDisabled = null;
  });

  return {
    after: (name) => (arrived.has(name) ? `${arrived.get(name)} ms` : ""),
    forget,
    show({ peers }) {
      const names = peers.filter(({ report }) => report).map(({ name }) => name).sort(compareTexts);
      if (names.join() === from) return;
      from = names.join();
      const kept = $("test-from").value;
      $("test-from").replaceChildren(...names.map((name) => el("option", { value: name }, name)));
      if (names.includes(kept)) $("test-from").value = kept;
    },
  };
}
