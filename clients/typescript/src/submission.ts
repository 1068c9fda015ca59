/** Sends one transaction until a peer has it, and waits for its holders. */

import { randomUUID } from "node:crypto";
import { type Connection, FAILOVER_WAIT_MS } from "./connection.js";
import { type Content, toBody } from "./content.js";
import { isHeaderValue } from "./endpoint.js";
import { Refused, Unavailable } from "./errors.js";
import type { Request } from "./exchange.js";
import { Pending, type Receipt } from "./receipt.js";

/** The longest wait for holders that a peer accepts. */
const WAIT_MS_MAX = 3_600_000;
/** A route of its own, because older peers would ignore a parameter and publish the transaction. */
const PRIVATE_ROUTE = "/v1/private-transactions";

export interface SubmitOptions {
  register?: string;
  /** A second submission with the same key (at most 64 characters of visible ASCII) returns the id of the first. */
  key?: string;
  /**
   * How many other peers must hold the transaction; "local": none; "site" or "zone": one in another site or zone. If
   * fewer do after `waitMs`, `Pending` is thrown. The default is the peer's: none if its storage is durable.
   */
  ack?: number | "local" | "site" | "zone";
  /** Milliseconds for which the peer waits for those of `ack`: 30 seconds by default, an hour at most. */
  waitMs?: number;
  /** Makes the peer refuse the transaction unless `register` is a private register. */
  private?: boolean;
  /** Milliseconds for which a peer that is busy or away is tried again: a minute by default. */
  patienceMs?: number;
  /** Ends the attempts. The transaction may be stored nevertheless. */
  signal?: AbortSignal;
}

interface Submitted extends Receipt {
  pending: boolean;
  warning?: string;
  otherRegister?: string | null;
}

export async function submit(
  connection: Connection,
  content: Content,
  options: SubmitOptions,
): Promise<Receipt> {
  const { register = "", ack, patienceMs = 60_000, signal } = options;
  const key = options.key || randomUUID();
  if (!isHeaderValue(key)) {
    throw new Refused(400, `the key '${key}' has characters other than visible ASCII: encode or hash it`);
  }
  if (register === null) {
    throw new TypeError("the register is null: name one, or leave the option out");
  }
  const body = await toBody(content);
  const headers = { "Idempotency-Key": key, "Content-Type": "application/octet-stream" };
  // A stream stays locked once an attempt has begun to read it.
  const canRepeat = () => body instanceof Uint8Array || !body.locked;
  let leftMs = Math.min(Math.max(Math.round(options.waitMs ?? 30_000), 1), WAIT_MS_MAX);
  // A long wait would hide a silent peer. Each repetition sends the body again, so a MiB adds a second.
  const isSliced = connection.endpoint.tls && body instanceof Uint8Array;
  const longestMs = isSliced ? FAILOVER_WAIT_MS + 1000 * (body.length >>> 20) : leftMs;
  for (let earlier: Receipt | undefined; ; ) {
    const waitMs = Math.min(leftMs, longestMs);
    const query = new URLSearchParams({
      register,
      wait: `${waitMs}`,
      ...(ack === undefined ? {} : { ack: `${ack}` }),
    });
    const path = `${options.private ? PRIVATE_ROUTE : "/v1/transactions"}?${query}`;
    const request: Request = { method: "POST", path, headers, body, waitMs, signal };
    const answer = await connection.retry({ patienceMs, signal, canRepeat }, () =>
      options.private ? postPrivately(connection, request) : connection.json<Submitted>("id", request),
    );
    const { id, holders, otherRegister } = answer;
    if (typeof otherRegister === "string") {
      const owner = `the key '${key}' belongs to transaction ${id} in the register '${otherRegister}'`;
      throw new Refused(409, `${owner}: use another key for '${register}'`);
    }
    if (answer.warning && earlier?.id !== id) {
      process.emitWarning(answer.warning);
    }
    const { duplicate } = earlier?.id === id ? earlier : answer;
    earlier = { id, private: answer.private ?? undefined, duplicate, holders };
    leftMs -= waitMs;
    if (!answer.pending) {
      return earlier;
    }
    if (leftMs <= 0) {
      throw new Pending(earlier, ack ?? 1, key);
    }
  }
}

async function postPrivately(connection: Connection, request: Request): Promise<Submitted> {
  try {
    return await connection.json<Submitted>("id", request);
  } catch (error) {
    let status = error instanceof Refused && error.status === 405 ? 405 : notFound(error);
    // The refusal is lost when an old peer closes the connection during a large body. Every peer with TLS has the route.
    if (error instanceof Unavailable && !connection.endpoint.tls) {
      status = notFound(
        await connection.json("id", { method: "GET", path: PRIVATE_ROUTE }).catch((each) => each),
      );
    }
    const reason =
      "this peer is older than 0.2.0 and cannot promise that a submission stays private: upgrade it";
    throw status ? new Refused(status, reason) : error;
  }
}

function notFound(error: unknown): number | undefined {
  return error instanceof Refused && error.status === 404 ? 404 : undefined;
}
