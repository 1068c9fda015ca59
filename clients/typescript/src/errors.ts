/** What a request can end with. */

/** The peer refuses the request, and would again. */
export class Refused extends Error {
  constructor(
    /** As in HTTP. */
    readonly status: number,
    reason: string,
    /** The parameter at fault, if the peer names one. */
    readonly field?: string | undefined,
  ) {
    super(reason);
    this.name = "Refused";
  }
}

/** The peer cannot answer now. */
export class Unavailable extends Error {
  constructor(
    reason: string,
    /** The peer's advice when to try again, or 0. */
    readonly retryAfterMs: number,
  ) {
    super(reason);
    this.name = "Unavailable";
  }
}

/** The server at an address has not proved to be the peer. It has got neither token nor request. */
export class CertificateError extends Error {
  constructor(address: string, cause: Error) {
    const advice = "check the address and the root certificates";
    super(`the certificate of ${address} is not trusted: ${advice} (${cause.message.trim()})`, { cause });
    this.name = "CertificateError";
  }
}

/** Throws unless an option is a whole number above 0. */
export function checkCount(name: string, value: number): void {
  if (!Number.isInteger(value) || value < 1) {
    throw new RangeError(`${name} is ${JSON.stringify(value)}: give a whole number of at least 1`);
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error
    ? error.message || (error as NodeJS.ErrnoException).code || error.name
    : String(error);
}
