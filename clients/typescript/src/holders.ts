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
  question: Question,
): Promise<(Receipt & HolderCount)[] | undefined> {
  if (!receipts.every((receipt) => receipt !== undefined)) {
    return undefined;
  }
  const ids = receipts.map(({ id }) => id);
  const counts = await countHolders(connection, ids, question).catch((error: unknown) =>
    error instanceof Refused ? undefined : Promise.reject(error),
  );
  return counts?.length === ids.length
    ? receipts.map((receipt, index) => ({ ...receipt, pending: true, ...counts[index] }))
    : undefined;
}

async function countHolders(
  connection: Connection,
  ids: string[],
  { ack, waitMs, signal }: Question,
): Promise<HolderCount[]> {
  const path = `/v1/holders?wait=${waitMs}ms${ack === undefined ? "" : `&ack=${ack}`}`;
  const headers = { "Content-Type": "application/json" };
  const body = Buffer.from(JSON.stringify({ ids }));
  const request = { method: "POST", path, headers, body, waitMs, signal } as const;
  return (await connection.json<{ results: HolderCount[] }>("results", request)).results;
}
