// Reads data from the APIs of this port: by polling, and from its stream of events.

/** The default timeout of a request. */
const TIMEOUT_MS = 5_000;
const RETRY_MIN_MS = 1_000;
const RETRY_MAX_MS = 4_000;
/** How often a paused poll checks whether it is wanted again. */
const WANTED_MS = 100;

export const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
const jittered = (ms) => ms * (0.5 + Math.random() / 2);

/**
 * Throws the browser's error again in words that say what has happened. A cancellation stays as it is.
 * @returns {never}
 */
export function explainFailure(error) {
  if (error.name === "TimeoutError") throw new Error("no answer came in time");
  throw error instanceof TypeError ? new Error("the connection failed") : error;
}

/** The answer, or an error whose message is the server's own sentence, with its `status`. `options` are those of `fetch`. */
export async function request(path, options) {
  const answer = await fetch(path, { ...options, cache: "no-store" }).catch(explainFailure);
  if (!answer.ok) {
    const problem = await answer.json().catch(() => ({}));
    throw Object.assign(new Error(problem.detail ?? problem.title ?? `the answer has status ${answer.status}`), { status: answer.status });
  }
  return answer;
}

/** As `request`, with a timeout. */
export const ask = (path, timeoutMs = TIMEOUT_MS, options = {}) => request(path, { ...options, signal: AbortSignal.timeout(timeoutMs) });

export const json = async (path, timeoutMs = TIMEOUT_MS, options = {}) => (await ask(path, timeoutMs, options)).json().catch(explainFailure);

/** Sends a request that changes something, and returns its JSON. */
export const change = (method, path, timeoutMs = TIMEOUT_MS) => json(path, timeoutMs, { method });

/** Polls while the page is visible and `wanted` returns true. Passes results to `got` and errors to `failed`. */
export async function watch(read, everyMs, { got = () => {}, failed = () => {}, wanted = () => true }) {
  let wait = RETRY_MIN_MS;
  for (;;) {
    if (document.hidden || !wanted()) {
      await sleep(WANTED_MS);
      continue;
    }
    try {
      got(await read());
      wait = RETRY_MIN_MS;
      await sleep(everyMs);
    } catch (error) {
      failed(error);
      await sleep(jittered(wait));
      wait = Math.min(wait * 2, RETRY_MAX_MS);
    }
  }
}

/**
 * Reads server-sent events of any name until the stream ends; `EventSource` delivers only names that were registered.
 *
 * A browser opens at most six connections to a server for all its tabs together. Follow a stream only while the reader looks at it.
 */
export async function readEvents(path, signal, got) {
  const answer = await request(path, { signal });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read().catch(explainFailure);
    if (done) return;
    const parts = (rest + value).split("\n\n");
    rest = parts.pop();
    for (const part of parts) {
      const data = part.split("\n").filter((line) => line.startsWith("data:"));
      if (data.length > 0) got(JSON.parse(data.map((line) => line.slice(5)).join("\n")));
    }
  }
}
