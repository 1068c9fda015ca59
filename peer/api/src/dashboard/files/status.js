// The status of this peer: its headline at the top of the page, and the facts of the details view.

import { setTitle } from "./frame.js";
import { $, bytes, count, factList, moment, remaining, say, span } from "./page.js";
import { headline } from "./problems.js";

const REACHES = {
  given: "as configured",
  reachable: "other peers can dial this one",
  unreachable: "other peers cannot dial this one; it uses the links that it dials",
  unknown: "not tested yet",
};

const state = (status) => (status.removed ? "removed" : status.state);
const ifAny = (number) => (number > 0 ? count(number) : "");

function facts(status) {
  const expiry = status.certificateNotAfterUnixMs;
  const unanswered = status.bootstrap.filter((address) => address.failures > 0 && !address.peerId);
  return [
    ["state", [state(status), status.stateReason].filter(Boolean).join(": ")],
    ["identity", status.uri],
    ["peers linked", `${count(status.peersLinked)} of ${count(status.peersKnown)} known`],
    ["addresses", status.addresses.join(", ") || "none published"],
    ["reach", REACHES[status.reach?.state]],
    ["public address", status.reach?.outside?.map((outside) => `${outside.address} (${outside.nat})`).join(", ")],
    ["bootstrap", unanswered.map((one) => `${one.address}: ${one.lastError} (${one.failures} failures in a row)`).join("; ")],
    ["transactions", `${count(status.transactions)} (${bytes(status.storeBytes)} on disk)`],
    ["store", status.storeFault || "accepts transactions"],
    ["caught up", status.caughtUp ? "yes" : "no"],
    ["in the outbox", ifAny(status.outbox)],
    ["undelivered", ifAny(status.undelivered - status.outbox)],
    ["in quarantine", ifAny(status.quarantined)],
    ["dated in the future", ifAny(status.heldBack)],
    ["missed transactions", ifAny(status.removedWhileAway)],
    ["bans", ifAny(status.bans)],
    ["certificate", expiry === 0 ? "none" : `until ${moment(expiry)}, ${remaining(expiry)}`],
    ["renewal", status.certificateFault],
    ["up for", span(status.uptimeMs)],
    ["version", status.version],
  ];
}

export function status() {
  const showFacts = factList($("facts"));
  return (status) => {
    setTitle({ server: `${status.name}: Sorcha peer` });
    say($("name"), status.name);
    say($("state"), ...headline(status));
    say($("where"), [state(status), `network ${status.network}`, status.site].filter(Boolean).join(" · "), state(status) === "online" ? "" : "warn");
    showFacts(facts(status));
  };
}
