// Suggests what the reader may have meant by a search: another register, a header, or the id of a transaction.
// @ts-check

import { registerName } from "./names.js";
import { el } from "./page.js";
import { joinList, splitList } from "./search.js";
import { json } from "./source.js";

/** An id, or the part of it that `sorcha-peer tail` prints. */
export const ID_DIGITS = /^[0-9a-f]{8,64}$/;
/** Begins as the list shows a header. */
const HEADER_TEXT = /^[\w.-]+:\s*[^\s/]/;
/** Names that are read of each kind of register. */
const REGISTERS_MAX = 250;
const NEAR_NAMES_MAX = 3;
const TYPOS_MAX = 2;

/** The names of the open registers that were used last, and of the private ones. */
export async function readRegisters() {
  const paths = [`/v1/open-registers?sort=last&limit=${REGISTERS_MAX}`, `/v1/registers?limit=${REGISTERS_MAX}`];
  const [open, own] = await Promise.all(paths.map((path) => json(path).catch(() => ({ incomplete: true }))));
  /** @type {string[]} */
  const names = [...(open.openRegisters ?? []), ...(own.registers ?? [])].map(({ name }) => name).filter(Boolean);
  return { names, isComplete: !open.incomplete && !own.incomplete && names.length < REGISTERS_MAX - 1 };
}

/**
 * The Levenshtein distance.
 * @type {(one: string, other: string) => number}
 */
function countEdits(one, other) {
  let row = Array.from({ length: other.length + 1 }, (_, at) => at);
  for (const letter of one.split("")) {
    const next = [row[0] + 1];
    for (let at = 0; at < other.length; at++) next.push(Math.min(next[at] + 1, row[at + 1] + 1, row[at] + Number(letter !== other[at])));
    row = next;
  }
  return row[other.length];
}

/** @type {(typed: string, names: string[]) => string[]} */
function findNearNames(typed, names) {
  const wanted = typed.toLowerCase();
  const rated = names.map((name) => ({ name, edits: countEdits(wanted, name.toLowerCase()) }));
  const near = rated.filter(({ name, edits }) => edits <= TYPOS_MAX || name.toLowerCase().includes(wanted));
  return near.sort((one, other) => one.edits - other.edits).slice(0, NEAR_NAMES_MAX).map(({ name }) => name);
}

/**
 * A link to the search of `form` with some fields changed.
 * @type {(label: string, form: URLSearchParams, changes: Record<string, string>) => HTMLElement}
 */
function linkSearch(label, form, changes) {
  const fields = Object.entries({ ...Object.fromEntries(form), ...changes }).filter(([, value]) => value);
  return el("a", { href: `#transactions?${new URLSearchParams(fields)}` }, label);
}

/** @param {URLSearchParams} form */
async function hintAtRegisters(form) {
  const typed = splitList(form.get("registers") ?? "");
  if (typed.length === 0) return [];
  const { names, isComplete } = await readRegisters();
  const unknown = typed.filter((name) => !name.includes("*") && !names.includes(name));
  return unknown.map((wrong) => {
    const links = findNearNames(wrong, names).map((near) => {
      return linkSearch(registerName(near), form, { registers: joinList(typed.map((name) => (name === wrong ? near : name))) });
    });
    const question = links.length > 0 ? ["Did you mean ", ...links.flatMap((link) => [" or ", link]).slice(1), "?"] : [];
    const fault = isComplete ? "This peer holds no transactions of the register" : "No recent transaction is in the register";
    return el("p", {}, `${fault} ${registerName(wrong)}. `, ...question);
  });
}

/** @param {string} text */
async function hintAtId(text) {
  const digits = text.toLowerCase();
  const one = ID_DIGITS.test(digits) && (await json(`/v1/transactions/${digits}`).catch(() => undefined));
  return one ? [el("p", {}, "This text is an ID. ", el("a", { href: `#transactions/${one.id}` }, `Open the transaction ${one.id.slice(0, 16)}`))] : [];
}

/** @type {(text: string, form: URLSearchParams) => HTMLElement[]} */
function hintAtHeader(text, form) {
  if (!HEADER_TEXT.test(text)) return [];
  const header = [form.get("header"), text].filter(Boolean).join(", ");
  return [el("p", {}, "A text does not match the names of headers. ", linkSearch(`Search for the header ${text}`, form, { text: "", header }))];
}

/**
 * A paragraph for each hint.
 * @param {URLSearchParams} form
 */
export async function describeHints(form) {
  const text = form.get("text")?.trim() ?? "";
  const [id, registers] = await Promise.all([hintAtId(text), hintAtRegisters(form)]);
  return [...id, ...registers, ...hintAtHeader(text, form)];
}
