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
const UNAUTHORIZED_STATUS = 401;

/** @typedef {Error & {status?: number}} Failure */
/** @typedef {{answered: () => void, failed: (error: Failure) => void}} Outcomes */

/** @type {(server: string, failure?: Failure) => string} */
function describeSilence(server, failure) {
  if (failure?.status === UNAUTHORIZED_STATUS) return `The ${server} no longer accepts the token. Reload the page to enter the new one.`;
  if (failure?.status) return `The ${server} answers with an error: ${failure.message}.`;
  return `The ${server} does not answer${failure ? `: ${failure.message}` : ""}.`;
}

/**
 * Marks the page as out of date when `server` has not answered for `limitMs`. The caller reports each answer and each failure.
 *
 * `part` does the same for a request on which only a part of the page depends, while that part `isShown`.
 * @type {(server: string, limitMs: number) => Outcomes & {part: (isShown: () => boolean) => Outcomes}}
 */
export function watchFreshness(server, limitMs) {
  let answeredAt = Date.now();
  /** @type {Failure | undefined} */
  let failure;
  // Counted in checks, not by the clock: a page that is hidden, busy or asleep sends no requests, and that is not the server's fault.
  let silentMs = 0;
  /** @type {{isShown: () => boolean, answeredAt?: number, failure?: Failure}[]} */
  const parts = [];
  function show() {
    const isStale = silentMs > limitMs;
    const failing = failure ? undefined : parts.find((part) => part.failure && part.isShown());
    document.body.classList.toggle("is-stale", isStale);
    $("stale").hidden = !isStale && !failing;
    if (isStale) {
      say($("stale"), `${describeSilence(server, failure)} This page shows the state at ${when(answeredAt)}.`);
      say($("state"), "unknown", "quiet");
    } else if (failing) {
      const age = failing.answeredAt ? ` It shows the state at ${when(failing.answeredAt)}.` : "";
      say($("stale"), `A part of this page cannot be read: ${failing.failure?.message}.${age}`);
    }
  }
  setInterval(() => {
    silentMs = document.hidden ? 0 : silentMs + CHECK_EVERY_MS;
    show();
  }, CHECK_EVERY_MS);
  return {
    answered() {
      answeredAt = Date.now();
      failure = undefined;
      silentMs = 0;
      show();
    },
    failed(error) {
      failure = error;
    },
    part(isShown) {
      /** @type {(typeof parts)[number]} */
      const part = { isShown };
      parts.push(part);
      return {
        answered: () => Object.assign(part, { answeredAt: Date.now(), failure: undefined }),
        failed: (error) => (part.failure = error),
      };
    },
  };
}
