// The search form. Times are typed in the browser's zone, and written to the URL in UTC.
// @ts-check

import { readRegisters } from "./hints.js";
import { $, dayAndTime, el, onSubmit, say } from "./page.js";
import { joinList } from "./search.js";

const FIELDS = ["text", "registers", "header", "minutes", "oldestFirst"];
/** Each has a field for the day and one for the time of day. */
const TIMES = ["from", "until"];
/** The choice in the field `minutes` that shows the fields of `TIMES`. */
const BETWEEN = "between";
const MIDNIGHT = "00:00:00";

/** @param {string} name */
const field = (name) => /** @type {HTMLInputElement} */ ($(`search-${name}`));

/**
 * A day without a time means its start, and a time without a day means today.
 * @param {string} name
 */
function readTime(name) {
  const day = field(name).value;
  const time = field(`${name}-time`).value;
  if (!day && !time) return "";
  return new Date(`${day || dayAndTime(Date.now())[0]}T${time.replace(/^\d:/, "0$&") || MIDNIGHT}`).toJSON();
}

/** The fields that are filled. */
function readForm() {
  const values = Object.fromEntries(FIELDS.map((name) => [name, field(name).value]));
  if (values.minutes === BETWEEN) {
    values.minutes = "";
    for (const name of TIMES) values[name] = readTime(name);
  }
  return new URLSearchParams(Object.entries(values).filter(([, value]) => value));
}

function showPeriod() {
  const period = /** @type {HTMLFieldSetElement} */ ($("search-period"));
  // The browser does not validate disabled fields.
  period.hidden = period.disabled = field("minutes").value !== BETWEEN;
}

/**
 * Shows or hides the rarer fields on a narrow screen.
 * @param {boolean} isUnfolded
 */
function unfold(isUnfolded) {
  $("search-more").ariaExpanded = String(isUnfolded);
}

/** @param {URLSearchParams} form */
export function fillForm(form) {
  for (const name of FIELDS) field(name).value = form.get(name) ?? "";
  for (const name of TIMES) {
    const unixMs = Date.parse(form.get(name) ?? "");
    const [day = "", time = ""] = Number.isNaN(unixMs) ? [] : dayAndTime(unixMs);
    field(name).value = day;
    field(`${name}-time`).value = time === MIDNIGHT ? "" : time;
    if (day) field("minutes").value = BETWEEN;
  }
  showPeriod();
  unfold([...form.keys()].some((name) => name !== "text"));
}

async function suggestRegisters() {
  const { names } = await readRegisters();
  $("search-suggestions").replaceChildren(...names.map((name) => el("option", { value: joinList([name]) })));
}

/** @param {(form: URLSearchParams) => void} submitted */
export function watchForm(submitted) {
  onSubmit($("search"), () => submitted(readForm()));
  say($("search-zone"), `Times are in the zone ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`);
  $("search-more").addEventListener("click", () => unfold($("search-more").ariaExpanded !== "true"));
  field("registers").addEventListener("focus", suggestRegisters);
  field("minutes").addEventListener("change", () => {
    showPeriod();
    if (field("minutes").value !== BETWEEN) submitted(readForm());
  });
}
