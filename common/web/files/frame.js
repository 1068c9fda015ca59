// What surrounds the views of a dashboard: the tabs, and the warning that the server no longer answers.
// @ts-check

import { $, plain, say, when } from "./page.js";

const title = { view: "", server: document.title };

/**
 * Changes a part of the title of the browser's tab.
 * @param {Partial<typeof title>} parts
 */
export function setTitle(parts) {
  Object.assign(title, parts);
  document.title = plain(`${title.view} · ${title.server}`);
}

/**
 * Shows the view that the URL names, or else the first one. The tab `#NAME` belongs to the element `NAME-view`.
 * @param {object} options
 * @param {(view: string, rest: string) => void} [options.opened] Also gets what follows the view's name in the URL.
 * @param {Record<string, string>} [options.aliases] Further names of views, which bookmarks may use.
 */
export function followTabs({ opened = () => {}, aliases = {} } = {}) {
  const tabs = [...document.links].filter((link) => link.closest("nav"));
  /** @type {HTMLElement | undefined} */
  let current;
  function open() {
    const [, name = "", rest = ""] = /^#?([a-z]*)(.*)$/.exec(location.hash) ?? [];
    const next = tabs.find((tab) => tab.hash === `#${aliases[name] ?? name}`) ?? tabs[0];
    for (const tab of tabs) {
      $(`${tab.hash.slice(1)}-view`).hidden = tab !== next;
      tab.ariaCurrent = tab === next ? "page" : null;
    }
    if (current) {
      $("view").focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    current = next;
    setTitle({ view: next.firstChild?.textContent?.trim() });
    opened(next.hash.slice(1), rest);
  }
  addEventListener("hashchange", open);
  // Following this link would take the view's name out of the URL.
  document.querySelector(".skip")?.addEventListener("click", (event) => {
    event.preventDefault();
    $("view").focus();
  });
  open();
}

const CHECK_EVERY_MS = 500;

/**
 * Marks the page as out of date when `server` has not answered for `limitMs`. The caller reports each answer and each failure.
 * @type {(server: string, limitMs: number) => {answered: () => void, failed: (error: Error) => void}}
 */
export function watchFreshness(server, limitMs) {
  let answeredAt = Date.now();
  let reason = "";
  // Counted in checks, not by the clock: a page that is hidden, busy or asleep sends no requests, and that is not the server's fault.
  let silentMs = 0;
  function show() {
    const isStale = silentMs > limitMs;
    document.body.classList.toggle("is-stale", isStale);
    $("stale").hidden = !isStale;
    if (!isStale) return;
    say($("stale"), `The ${server} does not answer${reason}. This page shows the state at ${when(answeredAt)}.`);
    say($("state"), "unknown", "quiet");
  }
  setInterval(() => {
    silentMs = document.hidden ? 0 : silentMs + CHECK_EVERY_MS;
    show();
  }, CHECK_EVERY_MS);
  return {
    answered() {
      answeredAt = Date.now();
      reason = "";
      silentMs = 0;
      show();
    },
    failed(error) {
      reason = ` (${error.name === "TimeoutError" ? "timed out" : error.message})`;
    },
  };
}
