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

test("a private register is created, and its cursor is deleted", async (context) => {
  const peer = await startPeer(context);
  const register = await peer.createRegister("payroll");
  assert.equal(register, "sorcha.local/payroll");
  await peer.submit("wage", { register, private: true });
  await (await peer.fetch("bank", { register })).close();

  await peer.deleteCursor("bank");
  await assert.rejects(peer.deleteCursor("bank"), { status: 404 });
});
