/** Waits for the holders of stored transactions by their ids, so that no body is sent again. */

import type { Connection } from "./connection.js";
import { Refused } from "./errors.js";
import type { Receipt } from "./receipt.js";

/** Peers have it since 0.4.0. */
export const HOLDERS_ROUTE = "/v1/holders";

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
  type Counts = { results: HolderCount[] };
  if (ids.length > 1) {
    // An older peer would close the connection during a long list of ids.
    await connection
      .json<Counts>("results", { method: "GET", path: HOLDERS_ROUTE, signal })
      .catch((error: unknown) => (error instanceof Refused && error.status === 405) || Promise.reject(error));
  }
  try {
    const path = `${HOLDERS_ROUTE}?wait=${waitMs}ms${ack === undefined ? "" : `&ack=${ack}`}`;
    const headers = { "Content-Type": "application/json" };
    const body = Buffer.from(JSON.stringify({ ids }));
    return (await connection.json<Counts>("results", { method: "POST", path, headers, body, waitMs, signal }))
      .results;
  } catch (error) {
    const wanted = Number(ack ?? 1);
    if (!(error instanceof Refused && error.status === 404 && !error.field && ids.length === 1 && wanted)) {
      throw error;
    }
    // A peer before 0.4.0 counts the holders of one transaction, if the application may read it.
    const path = `/v1/transactions/${ids[0]}/holders?wanted=${wanted}&wait=${waitMs}ms`;
    const { holders } = await connection.json<HolderCount>("holders", {
      method: "GET",
      path,
      waitMs,
      signal,
    });
    return [{ holders, pending: holders < wanted }];
  }
}
