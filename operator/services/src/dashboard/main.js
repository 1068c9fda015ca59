// Chooses the network that is shown, and passes its data to the parts of the page.

import { overview } from "./overview.js";
import { $, clock, el, say } from "./page.js";
import { partners } from "./partners.js";
import { peers } from "./peers.js";
import { picture } from "./picture.js";
import { json, watch } from "./source.js";
import { test } from "./test.js";

/** Without an answer for this long, the page shows a warning. */
const OLD_MS = 5_000;

const wanted = new URLSearchParams(location.search).get("network");
const which = $("which");
let [answered, error] = [Date.now(), ""];

const path = () => `/v1/networks/${which.value.split("/").map(encodeURIComponent).join("/")}`;
const showTest = test(path);
const shown = [overview(), partners(), picture(), peers(showTest.after), showTest.show];

function freshness() {
  const old = !document.hidden && Date.now() - answered > OLD_MS;
  document.body.classList.toggle("is-stale", old);
  $("stale").hidden = !old;
  if (old) say($("stale"), `The operator does not answer${error ? ` (${error})` : ""}: last update at ${clock(answered)}.`);
}
setInterval(freshness, 500);
document.addEventListener("visibilitychange", () => (answered = document.hidden ? answered : Date.now()));

const failed = (failure) => (error = failure.name === "TimeoutError" ? "timed out" : failure.message);

which.addEventListener("change", () => {
  history.replaceState(null, "", `?network=${encodeURIComponent(which.value)}`);
  showTest.forget();
});

watch(() => json("/v1/networks"), 5_000, {
  failed,
  got({ networks }) {
    const names = networks.map(({ namespace, name }) => `${namespace}/${name}`).sort();
    const before = [...which.options].map((option) => option.value);
    $("choice").hidden = names.length < 2;
    if (names.length === 0) {
      [answered, error] = [Date.now(), ""];
      say($("state"), "none");
      say($("where"), "There is no network yet: apply a manifest, such as crds/examples/quickstart.yaml.");
    }
    if (names.join() === before.join()) return;
    const kept = which.value || wanted;
    which.replaceChildren(...names.map((name) => el("option", { value: name }, name)));
    which.value = names.includes(kept) ? kept : (names[0] ?? "");
  },
});
watch(() => json(path(), 10_000), 1_000, {
  wanted: () => which.value !== "",
  failed,
  got(network) {
    // Another one may have been chosen meanwhile.
    if (`${network.namespace}/${network.name}` !== which.value) return;
    [answered, error] = [Date.now(), ""];
    for (const show of shown) show(network);
    freshness();
  },
});
