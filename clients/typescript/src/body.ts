/** The body of a transaction as a stream that cannot end early unnoticed. */

import { Connection, FAILOVER_PERIOD_MS } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import { Refused, Unavailable } from "./errors.js";
import type { Answer } from "./exchange.js";

/** How long the peer may take to read a part of a body from its disk. Guess. */
const BODY_WAIT_MS = 5_000;

/** The connection ended before the body did. What was read is not the whole body: open it again. */
export class Incomplete extends Unavailable {
  constructor(received: number, size: number, cause?: unknown) {
    super(`the body ended after ${received} of ${size} bytes: read it again`, 0);
    this.name = "Incomplete";
    this.cause = cause;
  }
}

/** Asks for a body, first at the peer that delivered its transaction. */
export async function openBody(
  endpoint: Endpoint,
  address: string,
  id: string,
  signal?: AbortSignal,
): Promise<Answer> {
  const connection = new Connection(endpoint, address);
  const path = `/v1/transactions/${id}/body`;
  const attempt = () =>
    connection
      .send({ method: "GET", path, headers: { Connection: "close" }, waitMs: BODY_WAIT_MS, signal })
      .catch((cause) => {
        // Another peer than the one that delivered the transaction may not have it yet.
        const isMissing = cause instanceof Refused && cause.status === 404;
        throw isMissing ? Object.assign(new Unavailable(cause.message, 0), { cause }) : cause;
      });
  return connection
    .retry({ patienceMs: endpoint.tls ? FAILOVER_PERIOD_MS : 0, signal }, attempt)
    .catch((error: Error) => {
      throw error?.cause instanceof Refused ? error.cause : error;
    });
}

/** Compares the length with the transaction's, because a proxy may leave it out of its answer. */
export function checkLength(answer: Answer, size: number): ReadableStream<Uint8Array> {
  let received = 0;
  return new ReadableStream({
    type: "bytes",
    async pull(controller) {
      const part = await answer.read().catch((error: unknown) => {
        throw new Incomplete(received, size, error);
      });
      if (part) {
        received += part.length;
        // A copy, because the stream takes the memory of a part, which a `Buffer` may share.
        controller.enqueue(new Uint8Array(part));
      } else if (received === size) {
        controller.close();
        controller.byobRequest?.respond(0);
      } else {
        throw new Incomplete(received, size);
      }
    },
    cancel: () => void answer.message.destroy(),
  });
}
