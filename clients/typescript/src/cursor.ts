/** Reads and moves a cursor, and lists what it can deliver. */

import { type CallOptions, type Connection, PATIENCE_MS } from "./connection.js";
import type { Request } from "./exchange.js";

/** The ids of a page become parameters of a statement, and old versions of SQLite accept 999. */
const PAGE_SIZE = 500;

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
  return toInfo(await call(connection, "name", { method: "GET", path: cursorPath(name) }, options));
}

export async function moveCursor(
  connection: Connection,
  name: string,
  to: string | Date,
  options: CallOptions,
): Promise<CursorInfo> {
  const query = new URLSearchParams({ to: to instanceof Date ? to.toISOString() : to });
  const path = `${cursorPath(name)}/move?${query}`;
  return toInfo(await call(connection, "name", { method: "POST", path }, options));
}

/** The name under which `once` records a cursor, and the time within which it drops duplicates. */
export async function readRecordTerms(
  connection: Connection,
  name: string,
  options: CallOptions,
): Promise<{ cursor: string; duplicateWindowMs: number }> {
  type Answer = { events: unknown; cursor?: string; duplicateWindowMs?: number };
  const request: Request = { method: "POST", path: `${cursorPath(name)}/take?wait=0ms&max=0` };
  const { cursor = name, duplicateWindowMs = 0 } = await call<Answer>(connection, "events", request, options);
  return { cursor, duplicateWindowMs };
}

export interface StoredTransaction {
  id: string;
  publishedUnixMs: number;
}

/** Lists the transactions that the peer has, in pages. A page may come twice. */
export async function* listStored(
  connection: Connection,
  { patienceMs = PATIENCE_MS, signal }: CallOptions,
): AsyncGenerator<StoredTransaction[]> {
  type Page = { transactions: StoredTransaction[]; next: number; head: number };
  let after = 0;
  const readPage = () => {
    const path = `/v1/transactions?after=${after}&limit=${PAGE_SIZE}`;
    // A retry starts over, because it may reach another peer, which has other positions.
    after = 0;
    return connection.json<Page>("transactions", { method: "GET", path, signal });
  };
  for (;;) {
    const { transactions, next, head } = await connection.retry({ patienceMs, signal }, readPage);
    yield transactions;
    if (next >= head) {
      return;
    }
    after = next;
  }
}

async function call<T = CursorInfo>(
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
