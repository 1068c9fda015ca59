// Shows the problems that a peer or the operator reports. The pages never decide themselves what is a problem.
// @ts-check

import { button, copyButton, count, counted, el, keyedChildren, listed, say, when } from "./page.js";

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
 */

/** @typedef {{health: string, problems: Problem[], unknownPeerCount?: number, unknownPeers?: string[]}} ProblemReport */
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
  if (active > 0) return [text, "warn"];
  return [text, isKnown(health) ? "good" : "quiet"];
}

/**
 * The sentence below the list, and its tone. It says "No problems" only if every peer has said so.
 * @type {(report: ProblemReport) => [string, string?]}
 */
function conclusion({ health, problems, unknownPeerCount = 0, unknownPeers = [] }) {
  if (unknownPeerCount > 0) {
    const peers = unknownPeers.length > 0 ? listed(unknownPeers, unknownPeerCount) : counted(unknownPeerCount, "peer");
    const others = isKnown(health) && problems.length === 0 ? " The other peers report no problem." : "";
    return [`The health of ${peers} is unknown.${others}`, "quiet"];
  }
  if (!isKnown(health)) return ["The health of the network is unknown at the moment.", "quiet"];
  return problems.length === 0 ? ["No problems. Nothing needs your attention.", "good"] : [""];
}

/** @param {Problem} problem */
function circumstances(problem) {
  const { code, sinceUnixMs, seenBy, mutedUntilUnixMs } = problem;
  const parts = [
    code,
    sinceUnixMs > 0 && `since ${when(sinceUnixMs)}`,
    seenBy.length > 0 && `reported by ${listed(seenBy)}`,
    isMuted(problem) && `muted until ${when(mutedUntilUnixMs)}`,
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
  const actionButton = button("", () => action?.press(shown), { class: "action" });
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
 * @returns {(report: ProblemReport) => void}
 */
export function problemList(parent, action) {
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
    say(note, ...conclusion(report));
  }
  return show;
}
