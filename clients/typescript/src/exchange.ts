/** One HTTP request with timeouts on silence. It uses node:http, because `fetch` takes neither roots nor such timeouts. */

import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import type { TLSSocket } from "node:tls";
import { readParts } from "./content.js";
import type { Endpoint } from "./endpoint.js";
import { CHECK_INTERVAL_MS, type Line, Progress, QUEUE_DELAY_MS_MAX } from "./progress.js";

/** A body is written in parts of this size, so that its progress shows. */
const PART_BYTES = 64 * 1024;
/** As in the Fetch standard. */
const REDIRECTS_MAX = 20;

export interface Request {
  method: "GET" | "POST" | "DELETE";
  path: string;
  headers?: Record<string, string>;
  body?: Uint8Array | ReadableStream<Uint8Array>;
  /** How long the peer may take on purpose. */
  waitMs?: number;
  signal?: AbortSignal | undefined;
  /** Is called when the connection stands, so that the peer may get the request. */
  onSend?: () => void;
  /** Sees the JSON of the answer arrive. */
  onPart?: (part: Buffer) => void;
  /** How many have led to it. */
  redirects?: number;
}

/** The peer was silent for too long. */
export class Silent extends Error {}

/** The handshake has shown that the server is not the peer. */
export class Untrusted extends Error {}

/** The caller's stream has failed. */
export class Unreadable extends Error {}

/** Calls `expire` when it has run for too long, not counting the time that `progress` explains. */
class Watchdog {
  #timer: NodeJS.Timeout | undefined;

  constructor(
    readonly expire: () => void,
    readonly progress?: Progress,
  ) {}

  start(limitMs: number, sinceMs = performance.now()): void {
    this.stop();
    const check = async () => {
      await this.progress?.check();
      if (this.#timer !== timer) {
        return;
      }
      if (this.progress && this.progress.measureSilenceMs(sinceMs) < limitMs) {
        this.start(limitMs, sinceMs);
      } else {
        this.expire();
      }
    };
    // If the program has blocked the event loop, what has arrived meanwhile is read first.
    const timer = setTimeout(() => setImmediate(check), this.progress?.pauseMs ?? limitMs);
    this.#timer = timer;
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}

/** The peer's answer. The time that the caller takes between two parts does not count as silence. */
export class Answer {
  readonly #parts: AsyncIterator<Buffer>;
  readonly #watchdog: Watchdog;

  constructor(
    readonly message: http.IncomingMessage,
    readonly silenceMs: number,
    progress: Progress,
  ) {
    progress.noteAnswer();
    this.#parts = message[Symbol.asyncIterator]();
    this.#watchdog = new Watchdog(() => message.destroy(new Silent("it is silent for too long")), progress);
  }

  /** The next part of the body; undefined at its end. */
  async read(): Promise<Buffer | undefined> {
    this.#watchdog.start(this.silenceMs);
    try {
      return (await this.#parts.next()).value;
    } finally {
      this.#watchdog.stop();
    }
  }

  async text(onPart?: (part: Buffer) => void): Promise<string> {
    const parts: Buffer[] = [];
    for (let part = await this.read(); part; part = await this.read()) {
      parts.push(part);
      onPart?.(part);
    }
    return Buffer.concat(parts).toString();
  }
}

/**
 * Sends a request, and resolves with the head of its answer. Without TLS it follows the redirects of a proxy as `fetch`
 * does, if they keep the method; the token goes to no other origin.
 */
export async function exchange(
  endpoint: Endpoint,
  agent: http.Agent,
  address: string,
  request: Request,
  silenceMs: number,
): Promise<Answer> {
  const answer = await exchangeOnce(endpoint, agent, address, request, silenceMs);
  const { location } = answer.message.headers;
  const followed = request.method === "GET" ? [301, 302, 303, 307, 308] : [307, 308];
  const keepsMethod = followed.includes(answer.message.statusCode ?? 0);
  const { redirects = 0, headers = {} } = request;
  if (
    endpoint.tls ||
    !keepsMethod ||
    !location ||
    request.body instanceof ReadableStream ||
    redirects >= REDIRECTS_MAX
  ) {
    return answer;
  }
  answer.message.destroy();
  const { origin, pathname, search } = new URL(location, address + request.path);
  const { Authorization: _token, ...withoutToken } = headers;
  const next = {
    path: pathname + search,
    headers: origin === new URL(address).origin ? headers : withoutToken,
    redirects: redirects + 1,
  };
  return exchange(endpoint, agent, origin, { ...request, ...next }, silenceMs);
}

function exchangeOnce(
  endpoint: Endpoint,
  agent: http.Agent,
  address: string,
  { method, path, headers, body, signal, onSend }: Request,
  silenceMs: number,
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const length = body instanceof Uint8Array ? { "Content-Length": body.length } : {};
    const isSecure = address.startsWith("https:");
    const options = {
      method,
      agent: isSecure && !endpoint.tls ? undefined : agent,
      headers: { ...headers, ...length },
      signal,
    };
    const outgoing = (isSecure ? https : http).request(address + path, options);
    const ended = new AbortController();
    const progress = new Progress(endpoint.lineTo(address));
    const watchdog = new Watchdog(() => outgoing.destroy(new Silent("it is silent for too long")), progress);
    const end = () => {
      watchdog.stop();
      if (!outgoing.writableEnded) {
        ended.abort();
      }
    };
    outgoing.on("error", (error: NodeJS.ErrnoException) => {
      end();
      const socket = outgoing.socket as TLSSocket | null;
      const isUntrusted =
        socket?.authorizationError || /wrong version number|packet length too long/.test(error.message);
      reject(isUntrusted ? new Untrusted(error.message) : error);
    });
    outgoing.on("response", (message) => {
      end();
      // The peer may refuse before it has read the whole body.
      message.on("close", () => outgoing.writableEnded || outgoing.destroy());
      resolve(new Answer(message, silenceMs, progress));
    });
    const send = () => {
      onSend?.();
      if (outgoing.socket) {
        progress.noteSocket(outgoing.socket);
      }
      watchdog.start(silenceMs);
      if (body === undefined || (body instanceof Uint8Array && body.length <= PART_BYTES)) {
        outgoing.end(body);
      } else {
        upload(body, outgoing, watchdog, silenceMs, ended.signal).catch(
          (error: Error) => ended.signal.aborted || outgoing.destroy(error),
        );
      }
    };
    outgoing.on("socket", (socket) => {
      if (outgoing.reusedSocket) {
        send();
      } else if (endpoint.tls) {
        awaitHandshake(endpoint, progress.line, outgoing, socket as TLSSocket, send);
      } else {
        watchdog.start(silenceMs);
        socket.once("connect", send);
      }
    });
  });
}

/** Gives up soon, because connecting to a dead machine hangs. The timeout adapts to a slow network. */
function awaitHandshake(
  endpoint: Endpoint,
  line: Line,
  outgoing: http.ClientRequest,
  socket: TLSSocket,
  then: () => void,
): void {
  const timeoutMs = endpoint.connectTimeout.beginAttempt();
  const beganMs = performance.now();
  const watchdog = new Watchdog(() => {
    if (line.isBusy && performance.now() - beganMs < QUEUE_DELAY_MS_MAX) {
      watchdog.start(CHECK_INTERVAL_MS);
      return;
    }
    endpoint.connectTimeout.noteTimeout(timeoutMs);
    outgoing.destroy(new Error(`no connection within ${Math.round(timeoutMs)} ms`));
  });
  watchdog.start(timeoutMs);
  socket.once("close", () => watchdog.stop());
  socket.once("secureConnect", () => {
    watchdog.stop();
    endpoint.connectTimeout.noteSuccess(performance.now() - beganMs);
    then();
  });
}

/** The time that a stream takes to give a part does not count as silence. */
async function upload(
  body: Uint8Array | ReadableStream<Uint8Array>,
  outgoing: http.ClientRequest,
  watchdog: Watchdog,
  silenceMs: number,
  signal: AbortSignal,
): Promise<void> {
  const readPart = body instanceof Uint8Array ? undefined : readParts(body);
  const read = async () => {
    watchdog.stop();
    const part = await readPart?.().catch((cause: unknown) => {
      throw new Unreadable("the body cannot be read", { cause });
    });
    signal.throwIfAborted();
    watchdog.start(silenceMs);
    return part;
  };
  for (let part = body instanceof Uint8Array ? body : await read(); part; part = await read()) {
    for (let begin = 0; begin < part.length; begin += PART_BYTES) {
      if (!outgoing.write(part.subarray(begin, begin + PART_BYTES))) {
        await once(outgoing, "drain", { signal });
        watchdog.start(silenceMs);
      }
    }
  }
  outgoing.end();
}
