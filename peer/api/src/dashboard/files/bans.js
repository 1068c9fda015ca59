// Lists, adds and lifts bans.

import { peerName } from "./names.js";
import { $, moment, onSubmit, say, sayResult } from "./page.js";
import { change, json } from "./source.js";
import { Rows } from "./table.js";

const bans = (query) => `/v1/bans?${new URLSearchParams(query)}`;

/** Takes the focus, because the button that was pressed disappears. */
function announce(result, tone) {
  sayResult($("bans-said"), result, tone);
  $("bans-said").focus();
}

export function banned() {
  const dialog = $("ban");
  /** The unknown target about which the dialog has warned. */
  let doubted = "";
  const columns = [
    { name: "Target", long: true, cell: (ban) => peerName(ban.who) },
    { name: "By", cell: (ban) => (ban.by === "person" ? "an administrator" : ban.by) },
    { name: "Since", cell: (ban) => moment(ban.sinceUnixMs) },
    { name: "Ends", cell: (ban) => (ban.untilUnixMs ? moment(ban.untilUnixMs) : "never") },
    { name: "Reason", long: true, cell: (ban) => ban.reason },
    { name: "", press: lift, cell: (ban) => (ban.by === "configuration" ? "" : "Lift") },
  ];
  const rows = new Rows($("bans-table"), columns, "There are no bans.");

  function show(answer) {
    rows.show(answer.bans.map((ban) => ({ ...ban, key: `${ban.by} ${ban.who}` })));
  }
  async function lift({ who }) {
    try {
      show(await change("DELETE", bans({ who })));
      announce(`Lifted the ban of ${peerName(who)}.`);
    } catch (error) {
      announce(`Lifting the ban of ${peerName(who)} failed: ${error.message}`, "bad");
    }
  }
  function warn(message, target = "") {
    doubted = target;
    say($("ban-fault"), message);
    say($("ban-do"), doubted ? "Ban anyway" : "Ban");
  }
  function open(who) {
    $("ban-form").reset();
    $("ban-who").value = who;
    warn("");
    dialog.showModal();
    $(who ? "ban-reason" : "ban-who").focus();
  }
  async function ban() {
    const { who, isDoubtful } = await json(`/dashboard/ban-target?${new URLSearchParams({ who: $("ban-who").value })}`);
    if (isDoubtful && who !== doubted) return warn(`No peer ${who} is known here. If that is mistyped, the ban has no effect.`, who);
    show(await change("POST", bans({ who, reason: $("ban-reason").value, duration: $("ban-for").value })));
    dialog.close();
    announce(`Banned ${peerName(who)} at this peer.`);
  }
  $("ban-open").addEventListener("click", () => open(""));
  $("ban-cancel").addEventListener("click", () => dialog.close());
  onSubmit($("ban-form"), () => ban().catch((error) => warn(error.message)));
  return { open, show, read: () => json("/v1/bans") };
}
