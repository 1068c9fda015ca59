// The problems of the whole network, with buttons that mute and unmute them at this peer.
// @ts-check

import { $, count, onSubmit, say } from "./page.js";
import { headline, isMuted, problemList } from "./problems.js";
import { ask, json } from "./source.js";

/** @import {Problem, ProblemReport} from "./problems.js" */
/** @typedef {ProblemReport & {mutes: {code: string, subject: string}[]}} ReportWithMutes */

export function problemsWithMutes() {
  /** @type {ReportWithMutes} */
  let latest = { health: "", problems: [], mutes: [] };
  /**
   * The problem that the dialog is about.
   * @type {Problem}
   */
  let chosen;
  const dialog = /** @type {HTMLDialogElement} */ ($("mute"));
  const duration = /** @type {HTMLSelectElement} */ ($("mute-for"));
  const showList = problemList($("problems"), { label, press });
  const read = () => json("/dashboard/problems");
  /**
   * A mute without a subject applies to all problems of its code.
   * @param {Problem} problem
   */
  const findMute = ({ code, subject }) => latest.mutes.find((mute) => mute.code === code && [subject, ""].includes(mute.subject));

  /** @param {ReportWithMutes} report */
  function show(report) {
    latest = report;
    showList(report);
    const active = report.problems.filter((problem) => !isMuted(problem)).length;
    const [, tone] = headline(report);
    say($("problems-count"), count(active), tone);
    $("problems-count").hidden = active === 0;
  }
  /** @param {Problem} problem */
  function label(problem) {
    if (!isMuted(problem)) return "Mute…";
    // Only the peer that has a mute can end it.
    return findMute(problem) ? "Unmute" : "";
  }
  /** @param {Problem} problem */
  function press(problem) {
    if (isMuted(problem)) {
      const { code, subject } = findMute(problem) ?? problem;
      change("DELETE", { code, subject }, $("unmute-fault"));
      return;
    }
    chosen = problem;
    say($("mute-message"), problem.message);
    say($("mute-fault"), "");
    dialog.showModal();
  }
  /** @type {(method: string, query: Record<string, string>, fault: HTMLElement) => Promise<void>} */
  async function change(method, query, fault) {
    say(fault, "");
    try {
      await ask(`/v1/problems/mutes?${new URLSearchParams(query)}`, undefined, method);
      dialog.close();
      show(await read());
    } catch (error) {
      say(fault, /** @type {Error} */ (error).message);
    }
  }
  onSubmit($("mute-form"), () => change("POST", { code: chosen.code, subject: chosen.subject, duration: duration.value }, $("mute-fault")));
  $("mute-cancel").addEventListener("click", () => dialog.close());

  return { read, show, failed: () => show({ ...latest, health: "", unknownPeerCount: 0 }) };
}
