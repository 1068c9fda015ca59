// Shows the problems and mutes that a peer or the operator reports. The pages never decide themselves what is a problem.
// @ts-check

import { $, button, copyButton, count, counted, el, itemButton, keyedChildren, listed, say, when } from "./page.js";
import { Rows } from "./table.js";

/**
 * @typedef {object} Problem
 * @property {string} code
 * @property {"warning" | "error"} severity
 * @property {string} subject
 * @property {number} sinceUnixMs
 * @property {string} message
 * @property {string} nextStep
 * @property {string} command
 * @property {string[]} seenBy
 * @property {number} mutedUntilUnixMs
 * @property {boolean} [mustMuteElsewhere] Only a peer that reports it can mute it.
 */

/** @typedef {{code: string, subject: string, untilUnixMs: number, peer: string, isOwn?: boolean}} Mute */
/** @typedef {{health: string, problems: Problem[], mutes?: Mute[], unknownPeers?: string[], unlinkedPeerCount?: number}} ProblemReport */
/** @typedef {Problem & {key: string, isFolded: boolean}} ListedProblem */
/** @typedef {{label: (problem: Problem) => string, press: (problem: Problem) => void}} ProblemAction */

/** Problems that are visible until the reader asks for more. */
const UNFOLDED_MAX = 5;
/** Further problems are only counted. */
const LISTED_MAX = 100;

/** @param {string} health */
const isKnown = (health) => health === "working" || health === "failing";
/** @param {Problem} problem */
export const isMuted = (problem) => problem.mutedUntilUnixMs > 0;

/**
 * The headline of `sorcha-peer status`, such as "working, 2 problems", and its tone.
 * @param {ProblemReport} report
 * @returns {[string, string]}
 */
export function headline({ health, problems }) {
  const muted = problems.filter(isMuted).length;
  const active = problems.length - muted;
  const parts = [isKnown(health) ? health : "unknown", active > 0 && counted(active, "problem"), muted > 0 && `${count(muted)} muted`];
  const text = parts.filter(Boolean).join(", ");
  if (health === "failing") return [text, "bad"];
  return [text, active > 0 || !isKnown(health) ? "warn" : "good"];
}

/**
 * The sentence below the list, and its tone.
 * @type {(report: ProblemReport, allClear: string) => [string, string]}
 */
function conclusion({ health, problems, unknownPeers = [], unlinkedPeerCount = 0 }, allClear) {
  const because = unknownPeers.length > 0 && `because no report has come from ${listed(unknownPeers)}.`;
  if (!isKnown(health)) return [`The health of the network is unknown${because ? `, ${because}` : " at the moment."}`, "warn"];
  const unlinked =
    unlinkedPeerCount > 0 &&
    `In a large network, a peer links to only some others, so this one has not asked ${counted(unlinkedPeerCount, "peer")}. ` +
      "Their own dashboards show their problems, and so does the operator's.";
  if (problems.length === 0) return [unlinked ? `No problems at this peer and those linked to it. ${unlinked}` : allClear, "good"];
  return [[because && `There may be more problems, ${because}`, unlinked].filter(Boolean).join(" "), "quiet"];
}

/** @param {Problem} problem */
function circumstances(problem) {
  const { code, sinceUnixMs, seenBy, mutedUntilUnixMs } = problem;
  const parts = [
    code,
    sinceUnixMs > 0 && `since ${when(sinceUnixMs)}`,
    seenBy.length > 0 && `reported by ${listed(seenBy)}`,
    isMuted(problem) ? `muted until ${when(mutedUntilUnixMs)}` : problem.mustMuteElsewhere && "can be muted only there",
  ];
  return parts.filter(Boolean).join(" · ");
}

/**
 * Shows the parts of `text` between backticks as code. An unchanged text is left alone, so that a selection in it stays.
 * @type {(node: HTMLElement, text: string) => void}
 */
function sayWithCode(node, text) {
  if (node.dataset.text === text) return;
  node.dataset.text = text;
  node.replaceChildren(...text.split(/`([^`]+)`/).map((part, at) => el(at % 2 === 1 ? "code" : "span", {}, part)));
}

/** @param {ProblemAction} [action] */
function createItem(action) {
  /** @type {Problem} */
  let shown;
  const [severity, message, command, about] = [el("span", { class: "badge" }), el("strong"), el("code"), el("small")];
  const nextStep = el("p", { class: "next-step" });
  const actionButton = itemButton(() => action?.press(shown), { class: "action" });
  const commandLine = el("p", { class: "command" }, command, copyButton(command));
  const node = el("li", {}, severity, el("div", {}, message, nextStep, commandLine, about), actionButton);
  /** @param {ListedProblem} problem */
  function update(problem) {
    shown = problem;
    Object.assign(node.dataset, { code: problem.code, subject: problem.subject, severity: problem.severity });
    node.toggleAttribute("data-muted", isMuted(problem));
    node.hidden = problem.isFolded;
    if (isMuted(problem)) say(severity, "muted", "quiet");
    else say(severity, problem.severity, problem.severity === "error" ? "bad" : "warn");
    say(message, problem.message);
    sayWithCode(nextStep, problem.nextStep);
    say(command, problem.command);
    say(about, circumstances(problem));
    say(actionButton, action?.label(problem) ?? "");
    commandLine.hidden = !problem.command;
    actionButton.hidden = !actionButton.textContent;
  }
  return { node, update };
}

/**
 * Fills `parent` with the list, in the order of the report.
 * @param {HTMLElement} parent
 * @param {ProblemAction} [action] A button beside each problem that has a label.
 * @param {string} [allClear] What the page says if there is no problem.
 * @returns {(report: ProblemReport) => void}
 */
export function problemList(parent, action, allClear = "No problems. Nothing needs your attention.") {
  /** @type {ProblemReport} */
  let latest;
  let isUnfolded = false;
  const [list, note] = [el("ul"), el("p", { class: "dot", role: "status" })];
  const showItems = keyedChildren(list, () => createItem(action));
  const fold = button("", toggle, { hidden: true });
  say(note, "Checking for problems…", "quiet");
  parent.append(list, fold, note);

  function toggle() {
    isUnfolded = !isUnfolded;
    show(latest);
  }
  /** @param {ProblemReport} report */
  function show(report) {
    latest = report;
    const total = report.problems.length;
    /** @type {(problem: Problem, at: number) => ListedProblem} */
    const toItem = (problem, at) => ({ ...problem, key: `${problem.code} ${problem.subject}`, isFolded: !isUnfolded && at >= UNFOLDED_MAX });
    showItems(report.problems.slice(0, LISTED_MAX).map(toItem));
    fold.hidden = total <= UNFOLDED_MAX;
    fold.ariaExpanded = String(isUnfolded);
    say(fold, isUnfolded ? "Show fewer" : `Show ${total > LISTED_MAX ? `the first ${LISTED_MAX} of` : "all"} ${count(total)} problems`);
    say(note, ...conclusion(report, allClear));
  }
  return show;
}

/**
 * Lists the mutes in force, also those whose problem has ended: they would hide its return.
 * @param {(mute: Mute) => void} [unmute] Ends a mute that `isOwn`.
 * @returns {(report: ProblemReport) => void}
 */
export function muteTable(unmute) {
  /** @type {Rows<{mutes: Mute[]}>} Each row has the mutes of one code and subject, which several peers may have. */
  const rows = new Rows($("mutes-table"), [
    { name: "Code", cell: ({ mutes }) => mutes[0].code },
    { name: "Subject", long: true, cell: ({ mutes }) => mutes[0].subject || ["any", "quiet"] },
    { name: "Until", cell: ({ mutes }) => when(Math.max(...mutes.map((mute) => mute.untilUnixMs))) },
    { name: "Set at", long: true, cell: ({ mutes }) => listed(mutes.map((mute) => mute.peer)) },
    { name: "", optional: true, press: ({ mutes }) => unmute?.(mutes[0]), cell: ({ mutes }) => (mutes.some((mute) => mute.isOwn) ? "Unmute" : "") },
  ]);
  return ({ mutes = [] }) => {
    const groups = Map.groupBy(mutes, ({ code, subject }) => `${code} ${subject}`);
    rows.show([...groups].map(([key, mutes]) => ({ key, mutes })));
    $("mutes").hidden = mutes.length === 0;
  };
}
