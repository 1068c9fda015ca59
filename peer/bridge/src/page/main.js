// The registers that this bridge shares, and the transactions that wait for another installation.

import { $, count, moment, say } from "./page.js";
import { headline, problemList } from "./problems.js";
import { request, watch } from "./source.js";
import { Rows } from "./table.js";

const READ_EVERY_MS = 2_000;
const TIMEOUT_MS = 5_000;
const TONES = { current: "good", behind: "warn", unheard: "warn", failed: "bad", refused: "bad", forked: "bad", ahead: "bad" };

const registers = new Rows($("registers-table"), [
  { name: "Register", long: true, cell: (register) => register.name },
  { name: "Id", long: true, cell: (register) => register.id },
  { name: "Sealed at", long: true, cell: (register) => (register.role === "home" ? "this installation" : register.home) },
  { name: "State", cell: (register) => [register.state, TONES[register.state] ?? ""] },
  { name: "Dockets", number: true, cell: (register) => count(register.dockets) },
  { name: "Behind", number: true, cell: (register) => count(register.behind) },
  { name: "Readers", long: true, cell: (register) => readers(register) },
  { name: "Problem", long: true, cell: (register) => problems(register).join(". ") },
]);

const copies = new Rows($("copies-table"), [
  { name: "Copy at", long: true, cell: (copy) => copy.peer },
  { name: "Register", cell: (copy) => copy.register },
  { name: "State", cell: (copy) => [copy.state, TONES[copy.state] ?? ""] },
  { name: "Dockets", number: true, cell: (copy) => count(copy.dockets) },
  { name: "Behind", number: true, cell: (copy) => count(copy.behind) },
  { name: "Reported", cell: (copy) => moment(copy.reportedUnixMs) },
]);

const submissions = new Rows($("submissions-table"), [
  { name: "Transaction", long: true, cell: (submission) => submission.transactionId },
  { name: "Register", cell: (submission) => submission.register },
  { name: "Submitted", cell: (submission) => moment(submission.submittedUnixMs) },
  { name: "State", cell: (submission) => [submission.state, TONES[submission.state] ?? ""] },
  { name: "Reason", long: true, cell: (submission) => submission.reason },
]);

const showProblems = problemList($("problems"));

function readers(register) {
  return register.sharing === "public" ? "every peer" : [...register.writers, ...register.readers].join(", ");
}

function problems(register) {
  return [register.error, register.refused && `refused ${register.refused}`, ...register.warnings].filter(Boolean);
}

/** The problems of all registers, errors first. A problem that several registers share is listed once. */
function collectProblems(list) {
  const all = list.flatMap((register) => register.problems);
  const distinct = [...new Map(all.map((problem) => [`${problem.code} ${problem.subject}`, problem])).values()];
  const [errors, warnings] = ["error", "warning"].map((severity) => distinct.filter((problem) => problem.severity === severity));
  return { health: errors.length > 0 ? "failing" : "working", problems: [...errors, ...warnings] };
}

function show(list) {
  const report = collectProblems(list);
  const doubt = ["behind", "waiting"].find((state) => list.some((register) => register.state === state));
  if (report.problems.length > 0) say($("state"), ...headline(report));
  else say($("state"), doubt ?? "current", doubt ? "warn" : "good");
  $("problems").hidden = report.problems.length === 0;
  showProblems(report);
  $("stale").hidden = true;
  $("content").hidden = false;
  $("registers-none").hidden = list.length > 0;
  registers.show(list.map((register) => ({ ...register, key: register.id })));
  const reported = list.flatMap((register) =>
    register.copies.map((copy) => ({ ...copy, register: register.name || register.id, key: `${register.id}/${copy.peer}` })),
  );
  $("copies-none").hidden = reported.length > 0;
  copies.show(reported);
  const waiting = list.flatMap((register) =>
    register.submissions.map((submission) => ({ ...submission, register: register.name || register.id, key: `${register.id}/${submission.transactionId}` })),
  );
  $("submissions-none").hidden = waiting.length > 0;
  submissions.show(waiting);
}

function showInstallation({ warnings }) {
  $("installation").hidden = warnings.length === 0;
  say($("installation"), warnings.map((warning) => `Warning: ${warning}.`).join(" "), "warn");
}

// The page sends the secret itself. A browser would also add a password that it remembers to the requests of other sites.
let authorization = "";

function askForSecret() {
  authorization = "";
  $("content").hidden = true;
  $("sign-in").hidden = false;
  say($("state"), "signed out", "warn");
}

$("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  authorization = `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`:${$("secret").value.trim()}`)))}`;
  $("sign-in").hidden = true;
});

async function read(path) {
  return (await request(path, { headers: { authorization }, signal: AbortSignal.timeout(TIMEOUT_MS) })).json();
}

function failed(error) {
  const isRefused = error.status === 401;
  if (isRefused) askForSecret();
  $("stale").hidden = false;
  say($("stale"), isRefused ? "This is not the bridge's services.clientSecret." : `The bridge does not answer: ${error.message}`, "bad");
}

const wanted = () => authorization !== "";

askForSecret();
watch(() => read("registers"), READ_EVERY_MS, { got: show, failed, wanted });
watch(() => read("installation"), READ_EVERY_MS, { got: showInstallation, wanted });
