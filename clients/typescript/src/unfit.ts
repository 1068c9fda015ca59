/** Decides when a request that one peer refuses has been tried at enough other peers. */

import { CertificateError, Refused } from "./errors.js";
import { CONNECTIONS_PER_SERVICE } from "./linked-peer.js";
import { UPGRADE_REQUIRED } from "./version.js";

/** An address that does not answer gets a second attempt, because the first timeout for connecting is short. */
const ATTEMPTS_PER_ADDRESS = 2;

/** Whether the error may be due to this peer's certificate, tokens, registers or version, so that another peer may accept. */
export function isUnfit(error: unknown): error is Refused | CertificateError {
  if (!(error instanceof Refused)) {
    return error instanceof CertificateError;
  }
  const { status, field } = error;
  return (
    [401, 403, UPGRADE_REQUIRED].includes(status) || ([404, 409].includes(status) && field === "register")
  );
}

/** The attempts of one request since a peer first refused it. */
export class UnfitPeers {
  readonly sinceMs = performance.now();
  /** Whether an address has not answered, so that a fit peer may return there. */
  hasOutage = false;
  readonly #attemptsLeft: number[];

  constructor(
    addresses: number,
    /** The refusal of the peer at which the request got furthest. */
    public error: Refused | CertificateError,
  ) {
    this.#attemptsLeft = Array(addresses).fill(
      addresses > 1 ? ATTEMPTS_PER_ADDRESS : CONNECTIONS_PER_SERVICE,
    );
  }

  /** Counts a failed attempt at an address. */
  count(index: number, error: unknown): void {
    const isFinal = isUnfit(error) && this.#attemptsLeft.length > 1;
    this.#attemptsLeft[index] = isFinal ? 0 : (this.#attemptsLeft[index] ?? 0) - 1;
    this.hasOutage ||= !isUnfit(error);
    if (error instanceof Refused && !(this.error instanceof Refused && this.error.status >= error.status)) {
      this.error = error;
    }
  }

  /** A peer has accepted the token, and redirects. Behind a single address, the client must find such a peer again. */
  noteFit(): void {
    if (this.#attemptsLeft.length === 1) {
      this.#attemptsLeft.fill(CONNECTIONS_PER_SERVICE);
    }
  }

  /** The first address from `index` on that is still worth an attempt. */
  findNext(index: number): number | undefined {
    const left = this.#attemptsLeft;
    return left.map((_, step) => (index + step) % left.length).find((next) => Number(left[next]) > 0);
  }
}
