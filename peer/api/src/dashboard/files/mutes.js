// The problems of the whole network, with buttons that mute and unmute them at this peer.
// @ts-check

import { $, count, onSubmit, say, sayResult } from "./page.js";
import { headline, isMuted, muteTable, problemList } from "./problems.js";
import { change, json } from "./source.js";

/** @import {Problem, ProblemReport} from "./problems.js" */
/** @typedef {{code: string, subject: string}} Target */

/** @param {Target} target */
const describe = ({ code, subject }) => (subject ? `${code} of ${subject}` : code);

/** @type {(method: string, query: Record<string, string>) => Promise<unknown>} */
const changeMute = (method, query) => change(method, `/v1/problems/mutes?${new URLSearchParams(query)}`);

/**
 * Takes the focus, because the button that was pressed may disappear.
 * @type {(result: string, tone?: string) => void}
 */
function announce(result, tone) {
  sayResult($("mutes-said"), result, tone);
  $("mutes-said").focus();
}

export function problemsWithMutes() {
  /** @type {ProblemReport} */
  let latest = { health: "", problems: [] };
  /**
   * The problem that the dialog is about.
   * @type {Problem}
   */
  let chosen;
  const dialog = /** @type {HTMLDialogElement} */ ($("mute"));
  const form = /** @type {HTMLFormElement} */ ($("mute-form"));
  const duration = /** @type {HTMLSelectElement} */ ($("mute-for"));
  // In a cluster, the peer does not know the findings of the operator.
  const showList = problemList($("problems"), { label, press }, "No problems at any peer.");
  const showMutes = muteTable(unmute);
  const read = () => json("/dashboard/problems");
  /** Shows a change at once. After a failure, the next poll shows it. */
  const refresh = () => read().then(show, () => {});
  /**
   * Only the peer that has a mute can end it. A mute without a subject applies to all problems of its code.
   * @param {Problem} problem
   */
  const findOwnMute = ({ code, subject }) => latest.mutes?.find((mute) => mute.isOwn && mute.code === code && [subject, ""].includes(mute.subject));

  /** @param {ProblemReport} report */
  function show(report) {
    latest = report;
    showList(report);
    showMutes(report);
    const active = report.problems.filter((problem) => !isMuted(problem)).length;
    const [, tone] = headline(report);
    say($("problems-count"), count(active), tone);
    $("problems-count").hidden = active === 0;
  }
  /** @param {Problem} problem */
  function label(problem) {
    if (problem.mustMuteElsewhere) return "";
    if (!isMuted(problem)) return "Mute…";
    return findOwnMute(problem) ? "Unmute" : "";
  }
  /** @param {Problem} problem */
  function press(problem) {
    if (isMuted(problem)) {
      unmute(findOwnMute(problem) ?? problem);
      return;
    }
    chosen = problem;
    form.reset();
    say($("mute-message"), problem.message);
    say($("mute-fault"), "");
    dialog.showModal();
  }
  async function mute() {
    await changeMute("POST", { code: chosen.code, subject: chosen.subject, duration: duration.value });
    dialog.close();
    announce(`Muted ${describe(chosen)}.`);
    refresh();
  }
  /** @param {Target} target */
  async function unmute({ code, subject }) {
    const name = describe({ code, subject });
    await changeMute("DELETE", { code, subject }).then(
      () => announce(`Ended the mute of ${name} at this peer.`),
      (error) => announce(`Ending the mute of ${name} failed: ${error.message}`, "bad"),
    );
    refresh();
  }
  onSubmit(form, () => mute().catch((error) => say($("mute-fault"), error.message)));
  $("mute-cancel").addEventListener("click", () => dialog.close());

  return { read, show, failed: () => show({ ...latest, health: "", unknownPeers: [] }) };
}
