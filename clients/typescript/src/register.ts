/** Creates a private register. */

import { type CallOptions, type Connection, PATIENCE_MS } from "./connection.js";

export async function createRegister(
  connection: Connection,
  name: string,
  { patienceMs = PATIENCE_MS, signal }: CallOptions,
): Promise<string> {
  const created = await connection.retry({ patienceMs, signal }, () =>
    connection.post<{ name: string }>("name", JSON.stringify({ name }), { path: "/v1/registers", signal }),
  );
  return created.name;
}
