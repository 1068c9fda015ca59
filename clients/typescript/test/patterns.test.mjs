import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { Peer } from "sorcha";

async function startPeer(context) {
  const child = spawn("sorcha-peer", ["dev"], { stdio: ["ignore", "pipe", "inherit"] });
  context.after(() => child.kill() && once(child, "exit"));
  const [address] = await once(createInterface(child.stdout), "line");
  return new Peer(address);
}

test("a consumer gets the named registers and those that match a pattern", async (context) => {
  const peer = await startPeer(context);
  for (const register of ["sales.berlin", "salesman", "stock", "news", "paris.returns"]) {
    await peer.submit("x", { register });
  }
  async function fetchRegisters(cursor, options) {
    const batch = await peer.fetch(cursor, options);
    await batch.close();
    return batch.map((transaction) => transaction.register);
  }

  assert.deepEqual(await fetchRegisters("single", { registerPatterns: "sales.*" }), ["sales.berlin"]);
  const union = { register: "stock", registerPatterns: ["sales.*", "*.returns"] };
  assert.deepEqual(await fetchRegisters("union", union), ["sales.berlin", "stock", "paris.returns"]);
});
