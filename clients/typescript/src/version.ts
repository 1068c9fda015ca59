/** Refuses a peer that is too old for this library. */

import { Refused } from "./errors.js";

/** The minor number of the oldest peer that this library works with. Its major number is 0. */
const MINOR_MIN = 4;
/** The status of the refusal (RFC 9110, section 15.5.22). */
export const UPGRADE_REQUIRED = 426;

/** Accepts an unknown version, because a proxy may hide the peer's status. */
export function checkVersion(address: string, version: string): void {
  const minor = /^0\.(\d+)\./.exec(version)?.[1];
  if (minor !== undefined && Number(minor) < MINOR_MIN) {
    const reason = `the peer at ${address} runs ${version}: upgrade it to 0.${MINOR_MIN}.0 first`;
    throw new Refused(UPGRADE_REQUIRED, reason);
  }
}
