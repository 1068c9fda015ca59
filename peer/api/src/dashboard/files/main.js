// Loads the data of the open view, and passes it to the parts of the page.

import { actions } from "./actions.js";
import { banned } from "./bans.js";
import { charts } from "./charts.js";
import { cursors } from "./cursors.js";
import { events } from "./events.js";
import { followTabs, watchFreshness } from "./frame.js";
import { grid } from "./grid.js";
import { problemsWithMutes } from "./mutes.js";
import { setKnownPeers, setOwnNetwork } from "./names.js";
import { network } from "./network.js";
import { $ } from "./page.js";
import { parked } from "./parked.js";
import { linkDetails, peers } from "./peers.js";
import { openRegisters, privateRegisters } from "./registers.js";
import { settings } from "./settings.js";
import { json, watch } from "./source.js";
import { status } from "./status.js";
import { transaction } from "./transaction.js";
import { transactions } from "./transactions.js";

/** Without an answer for this long, the page shows a warning. */
const STALE_MS = 4_000;
/** How often views without a list of peers read their names. */
const NAMES_MS = 20_000;
/** Each request for the network's problems makes all linked peers work, so it is rarer in a large network: 30 s with 10,000 peers. */
const PROBLEMS_MS_PER_PEER = 3;

/** The open tab, or `transaction` for the page of one transaction. */
let view = "";
let ownStatus;
const hasStatus = Promise.withResolvers();
let subscribers = [];
let namesReadAt = 0;
let problemsReadAt = 0;

const list = transactions();
const details = transaction(() => subscribers);
const bans = banned();
const [showStatus, showNetwork, showCursors] = [status(), network(), cursors()];
const [showPeers, showLinkDetails, showGrid] = [peers(bans.open), linkDetails(), grid()];
const freshness = watchFreshness("peer", STALE_MS);

/** Shows the list of transactions or one of them. Waits for the status, which tells own peers from those of partners. */
async function openTransactions(rest, isReturning) {
  const hash = location.hash;
  await hasStatus.promise;
  if (location.hash !== hash) return;
  const [, path, query] = /^([^?]*)(.*)$/.exec(rest);
  if (view === "transaction") details.open(path.slice(1).toLowerCase(), query);
  else list.open(new URLSearchParams(query), isReturning);
}

followTabs({
  aliases: { overview: "network", grid: "details" },
  opened(name, rest) {
    const isReturning = view === "transaction";
    view = name === "transactions" && rest.startsWith("/") ? "transaction" : name;
    $("transaction-list").hidden = view !== "transactions";
    $("transaction").hidden = view !== "transaction";
    list.close();
    if (name === "transactions") openTransactions(rest, isReturning);
  },
});

/**
 * Polls for a part of the page while one of `views` is open. Waits for the status, which tells own peers from those of partners. Unless
 * the part shows its failures itself, the top of the page does.
 */
function poll(views, everyMs, { read, show = () => {}, failed }) {
  const wanted = () => ownStatus && views.includes(view);
  const part = freshness.part(wanted);
  function got(answer) {
    show(answer);
    part.answered();
  }
  watch(read, everyMs, { wanted, got, failed: failed ?? part.failed });
}

watch(() => json("/v1/status"), 1_000, {
  failed: freshness.failed,
  got(answer) {
    ownStatus = answer;
    setOwnNetwork(answer.uri);
    hasStatus.resolve();
    showStatus(answer);
    freshness.answered();
  },
});
async function readPeers() {
  const answer = await json("/v1/peers");
  namesReadAt = Date.now();
  setKnownPeers(answer.peers);
  return answer;
}
watch(readPeers, 1_500, { wanted: () => ownStatus && Date.now() - namesReadAt > NAMES_MS });
// Every view shows the number of problems.
const problems = problemsWithMutes();
watch(problems.read, 1_000, {
  wanted: () => Date.now() - problemsReadAt > PROBLEMS_MS_PER_PEER * (ownStatus?.peersKnown ?? 0),
  failed: problems.failed,
  got(report) {
    problemsReadAt = Date.now();
    problems.show(report);
  },
});

poll(["transactions"], 1_000, { read: list.refresh });
poll(["transaction"], 2_000, { read: details.refresh });
poll(["network"], 500, { read: () => json("/v1/members"), show: (answer) => showNetwork(answer, ownStatus, subscribers) });
poll(["network"], 5_000, charts());
poll(["network", "registers", "transaction"], 1_500, {
  read: () => json("/v1/cursors"),
  show(answer) {
    subscribers = answer.cursors;
    showCursors(subscribers);
  },
});
poll(["registers"], 1_500, parked(() => subscribers));
poll(["registers"], 3_000, openRegisters(() => subscribers));
poll(["registers"], 3_000, privateRegisters(() => subscribers));
poll(["peers"], 1_500, { read: readPeers, show: (answer) => showPeers(answer, ownStatus) });
poll(["peers"], 1_500, bans);
poll(["details"], 1_500, {
  read: readPeers,
  show(answer) {
    showGrid(answer, ownStatus);
    showLinkDetails(answer);
  },
});
poll(["log"], 3_000, actions());
poll(["events"], 1_000, events());
poll(["configuration"], 30_000, { read: () => json("/dashboard/settings"), show: settings() });
