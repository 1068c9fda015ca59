/** Waits for the holders of stored transactions by their ids, so that no body is sent again. */

import type { Connection } from "./connection.js";
import { Refused } from "./errors.js";
import type { Receipt } from "./receipt.js";

interface HolderCount {
  holders: number;
  pending: boolean;
}

interface Question {
  ack?: number | string;
  waitMs: number;
  signal?: AbortSignal;
}

/** Undefined: the transactions must be submitted, because one has no receipt yet or this peer cannot tell. */
export async function askHolders(
  connection: Connection,
  receipts: (Receipt | undefined)[],
  { ack, waitMs, signal }: Question,
): Promise<(Receipt & HolderCount)[] | undefined> {
  if (!receipts.every((receipt) => receipt !== undefined)) {
    return undefined;
  }
  const path = `/v1/holders?wait=${waitMs}ms${ack === undefined ? "" : `&ack=${ack}`}`;
  const json = JSON.stringify({ ids: receipts.map(({ id }) => id) });
  const answer = await connection
    .post<{ results: HolderCount[] }>("results", json, { path, waitMs, signal })
    .catch((error: unknown) => (error instanceof Refused ? undefined : Promise.reject(error)));
  return answer?.results?.length === receipts.length
    ? receipts.map((receipt, index) => ({ ...receipt, pending: true, ...answer.results[index] }))
    : undefined;
}
