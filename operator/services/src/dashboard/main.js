// Chooses the network that is shown, and passes its data to the parts of the page.

import { details } from "./details.js";
import { followTabs, watchFreshness } from "./frame.js";
import { links } from "./links.js";
import { setOwnNetwork } from "./names.js";
import { overview } from "./overview.js";
import { $, el, say } from "./page.js";
import { partners } from "./partners.js";
import { peers } from "./peers.js";
import { json, watch } from "./source.js";
import { test } from "./test.js";

/** Without an answer for this long, the page shows a warning. */
const STALE_MS = 5_000;
/** The operator may have to ask the API server and the peers first. */
const NETWORK_TIMEOUT_MS = 10_000;
const NOT_FOUND_STATUS = 404;

const which = $("which");
/** The network whose data the page shows, as `NAMESPACE/NAME`. */
let shownNetwork = "";

const path = () => `/v1/networks/${which.value.split("/").map(encodeURIComponent).join("/")}`;
const showTest = test(path);
const shown = [overview(), partners(), links(), details(), peers(showTest.after), showTest.show];

const { answered, failed } = watchFreshness("operator", STALE_MS);
followTabs();

/** Hides the last network, so that it is not taken for the chosen one. */
function showNoNetwork(state, explanation) {
  shownNetwork = "";
  showTest.forget();
  $("view").hidden = true;
  say($("name"), which.value.split("/")[1] ?? "Sorcha network");
  say($("state"), state);
  say($("where"), explanation);
}

which.addEventListener("change", () => {
  history.replaceState(null, "", `?network=${encodeURIComponent(which.value)}${location.hash}`);
  showNoNetwork("connecting", "");
});

watch(() => json("/v1/networks"), 5_000, {
  failed,
  got({ networks }) {
    // The network of the address stays chosen even if it does not exist.
    const wanted = new URLSearchParams(location.search).get("network");
    const names = [...new Set([...networks.map(({ namespace, name }) => `${namespace}/${name}`), wanted])].filter(Boolean).sort();
    $("choice").hidden = names.length < 2;
    if (names.join() !== [...which.options].map((option) => option.value).join()) {
      const before = which.value;
      which.replaceChildren(...names.map((name) => el("option", { value: name }, name)));
      which.value = [wanted, before].find((name) => names.includes(name)) ?? names[0] ?? "";
      if (before && which.value !== before) showNoNetwork("connecting", "");
    }
    if (names.length > 0) return;
    answered();
    showNoNetwork("none", "There is no network yet: apply a manifest, such as crds/examples/quickstart.yaml.");
  },
});

async function showChosenNetwork() {
  const chosen = which.value;
  const network = await json(path(), NETWORK_TIMEOUT_MS).catch((error) => error);
  if (chosen !== which.value) return;
  if (network instanceof Error) {
    const isMissing = network.status === NOT_FOUND_STATUS || (network.status && chosen !== shownNetwork);
    if (!isMissing) throw network;
    showNoNetwork("unknown", `This network cannot be shown: ${network.message}.`);
  } else {
    shownNetwork = chosen;
    $("view").hidden = false;
    setOwnNetwork(network.peers[0]?.uri ?? "");
    for (const show of shown) show(network);
  }
  answered();
}
watch(showChosenNetwork, 1_000, { wanted: () => which.value !== "", failed });
