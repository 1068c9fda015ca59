/** Reads, moves and deletes a cursor. */

import { type CallOptions, type Connection, PATIENCE_MS } from "./connection.js";
import type { Request } from "./exchange.js";

/** The state of a cursor, as the peer in use knows it. */
export interface CursorInfo {
  name: string;
  /** Everything up to this position is acknowledged. */
  position: number;
  /** The lag: transactions that match the cursor's filter and are not acknowledged. */
  behind: number;
  /** Transactions that have failed and wait for their next attempt. Only the serving peer knows them. */
  retrying: number;
  /** Transactions that were set aside because they kept failing. */
  parked: number;
  /** Whether transactions were removed before the cursor reached them. */
  gap: boolean;
  /** Why failing transactions keep the cursor from advancing, if they do. Only the serving peer knows this. */
  stuck: string | undefined;
  /** The name of the peer that serves a cursor which fails over. */
  servedBy: string | undefined;
}

export function cursorPath(cursor: string): string {
  return `/v1/cursors/${encodeURIComponent(cursor)}`;
}

export async function readCursor(
  connection: Connection,
  name: string,
  options: CallOptions,
): Promise<CursorInfo> {
  return toInfo(await callCursor(connection, "name", { method: "GET", path: cursorPath(name) }, options));
}

export async function moveCursor(
  connection: Connection,
  name: string,
  to: string | Date,
  options: CallOptions,
): Promise<CursorInfo> {
  const query = new URLSearchParams({ to: to instanceof Date ? to.toISOString() : to });
  const path = `${cursorPath(name)}/move?${query}`;
  return toInfo(await callCursor(connection, "name", { method: "POST", path }, options));
}

export async function deleteCursor(
  connection: Connection,
  name: string,
  { patienceMs = PATIENCE_MS, signal }: CallOptions,
): Promise<void> {
  await connection.preferLinkedPeer();
  const request: Request = { method: "DELETE", path: cursorPath(name), signal };
  const answer = await connection.retry({ patienceMs, signal }, () => connection.send(request));
  // The connection is free again once the empty body is read.
  await answer.text();
}

/** Sends a request about a cursor until a peer answers. */
export async function callCursor<T = CursorInfo>(
  connection: Connection,
  field: NoInfer<keyof T & string>,
  request: Request,
  { patienceMs = PATIENCE_MS, signal }: CallOptions,
): Promise<T> {
  await connection.preferLinkedPeer();
  return connection.retry({ patienceMs, signal }, () => connection.json<T>(field, { ...request, signal }));
}

function toInfo(fields: CursorInfo): CursorInfo {
  const { name, position, behind, retrying = 0, parked = 0, gap = false, stuck, servedBy } = fields;
  return {
    name,
    position,
    behind,
    retrying,
    parked,
    gap,
    stuck: stuck || undefined,
    servedBy: servedBy || undefined,
  };
}
