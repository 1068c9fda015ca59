/** Where the peers are, how they are verified, and the application's token. */

import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createSecureContext, type SecureContext } from "node:tls";
import { ConnectTimeout } from "./connect-timeout.js";
import { messageOf } from "./errors.js";
import { LinkedPeerSearch } from "./linked-peer.js";
import { Line } from "./progress.js";

/** The time before a warning is emitted again. */
const WARNING_PAUSE_MS = 60_000;
/** After this time a firewall may have forgotten an idle connection. Guess. */
const IDLE_TIMEOUT_MS = 60_000;
export const DEFAULT_ADDRESS = "127.0.0.1:7451";
const DEFAULT_URL = `http://${DEFAULT_ADDRESS}`;
/** A peer on a machine writes it, for root and the group `sorcha`. */
const MACHINE_TOKEN_FILE = "/var/lib/sorcha/admin.token";

export interface PeerOptions {
  /** That of an application. */
  token?: string | undefined;
  /** Has the token instead. It is read for each request, so the token may change. */
  tokenFile?: string | undefined;
  /** Root certificates in PEM. With it or `caFile`, only these are trusted; otherwise those of Node.js. */
  ca?: string | undefined;
  /** A file with more of them. */
  caFile?: string | undefined;
}

/** What all connections of a `Peer` share. */
export class Endpoint {
  /** URLs without a path of the API. */
  readonly addresses: string[];
  /** Undefined with plain HTTP, which has no failover. */
  readonly tls: SecureContext | undefined;
  /** The index of the address at which new connections start. */
  preferred = 0;
  /** When a peer failed last. Connections that were idle then probably lead to it. */
  failedAtMs = 0;
  /** The addresses whose version the client has accepted. */
  readonly checkedAddresses = new Set<string>();
  readonly connectTimeout = new ConnectTimeout();
  readonly search: LinkedPeerSearch = new LinkedPeerSearch(this);
  readonly #options: PeerOptions;
  readonly #warned = new Map<string, number>();
  readonly #lines = new Map<string, Line>();
  readonly #usesMachineToken: boolean;
  #fileToken = "";

  constructor(address: string, options: PeerOptions) {
    this.#options = { ...options };
    this.addresses = parseAddresses(address);
    const isAnonymous = !options.token && !options.tokenFile;
    if (isAnonymous && this.addresses[0] === "http://localhost:7451" && readMachineToken()) {
      // The name may lead to ::1, where any user of the machine can listen.
      this.addresses = [DEFAULT_URL];
    }
    this.#usesMachineToken = isAnonymous && this.addresses[0] === DEFAULT_URL;
    if (this.addresses[0]?.startsWith("https:")) {
      this.tls = createContext(options);
    } else if (options.ca || options.caFile) {
      throw new TypeError(
        `root certificates are given, but '${address}' is without TLS: write https://HOST:PORT`,
      );
    }
    this.readToken();
  }

  lineTo(address: string): Line {
    return this.#lines.getOrInsertComputed(address, () => new Line());
  }

  createAgent(): http.Agent {
    const options = { keepAlive: true, timeout: IDLE_TIMEOUT_MS };
    return this.tls
      ? new https.Agent({ ...options, secureContext: this.tls, maxCachedSessions: 0 })
      : new http.Agent(options);
  }

  /** Returns the last token while its file is being replaced. */
  readToken(): string {
    const { token, tokenFile } = this.#options;
    let problem = "it is empty";
    if (tokenFile) {
      try {
        this.#fileToken = readFileSync(tokenFile, "utf8").trim() || this.#fileToken;
      } catch (error) {
        problem = messageOf(error);
      }
      if (!this.#fileToken) {
        throw new TypeError(`the token file ${tokenFile} cannot be read: ${problem}`);
      }
    }
    const current = this.#usesMachineToken ? readMachineToken() : this.#fileToken || token?.trim() || "";
    if (!isHeaderValue(current)) {
      throw new TypeError("the token has characters other than visible ASCII: check where it comes from");
    }
    return current;
  }

  /** Emits a warning unless it was emitted within `WARNING_PAUSE_MS`. */
  warnRarely(text: string, detail = ""): void {
    for (const [known, atMs] of this.#warned) {
      if (performance.now() - atMs > WARNING_PAUSE_MS) {
        this.#warned.delete(known);
      }
    }
    if (!this.#warned.has(text)) {
      this.#warned.set(text, performance.now());
      process.emitWarning(text + detail);
    }
  }
}

export function isHeaderValue(text: string): boolean {
  return /^[\t -~]*$/.test(text);
}

/** Empty if this user cannot read it. The peer's refusal then says what to do. */
function readMachineToken(): string {
  try {
    return readFileSync(MACHINE_TOKEN_FILE, "utf8").trim();
  } catch {
    return "";
  }
}

function parseAddresses(text: string): string[] {
  const addresses = text.split(",").map((given) => {
    const address = (given.includes("://") ? given.trim() : `http://${given.trim()}`).replace(/\/+$/, "");
    if (!/^https?:\/\//.test(address) || !URL.canParse(address)) {
      throw new TypeError(`'${given}' is no address of a peer: write HOST:PORT or https://HOST:PORT`);
    }
    return address;
  });
  if (addresses.length > 1 && !addresses.every((address) => address.startsWith("https:"))) {
    throw new TypeError(
      `'${text}' has several addresses: write each as https://HOST:PORT, because only that port shares cursors`,
    );
  }
  return addresses;
}

function createContext({ ca, caFile }: PeerOptions): SecureContext {
  if (!ca && !caFile) {
    return createSecureContext();
  }
  let roots = ca ?? "";
  try {
    roots += caFile ? `\n${readFileSync(caFile, "utf8")}` : "";
  } catch (cause) {
    throw new TypeError(`the root certificates cannot be read: ${messageOf(cause)}`, { cause });
  }
  if (!roots.includes("-----BEGIN CERTIFICATE-----")) {
    throw new TypeError("the root certificates are not in PEM: give text with BEGIN CERTIFICATE");
  }
  return createSecureContext({ ca: roots });
}
