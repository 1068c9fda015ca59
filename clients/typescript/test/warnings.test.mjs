import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Peer } from "sorcha";

/** Returns a peer with two orders, and a function that lists the warnings so far. */
async function start(context) {
  const child = spawn("sorcha-peer", ["dev"], { stdio: ["ignore", "pipe", "inherit"] });
  context.after(() => child.kill() && once(child, "exit"));
  const [address] = await once(createInterface(child.stdout), "line");
  const { mock } = context.mock.method(process, "emitWarning", () => undefined);
  const peer = new Peer(address);
  await peer.submitMany(["a", "b"].map((body) => ({ body, register: "orders" })));
  return { peer, listWarnings: () => mock.calls.map((call) => call.arguments[0]) };
}

test("blocking the event loop past the lease causes one warning, and awaiting none", async (context) => {
  const { peer, listWarnings } = await start(context);
  async function consume(cursor, options, work) {
    let left = 2;
    async function handler() {
      await work();
      left -= 1;
      if (left === 0) {
        peer.shutdown();
      }
    }
    await peer.consume(cursor, { register: "orders", handler, ...options });
  }
  const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200);

  await consume("awaiting", { leaseMs: 5000, concurrency: 2 }, () => setTimeout(6000));
  await consume("ordered", { leaseMs: 1000 }, block);
  await consume("concurrent", { leaseMs: 1000, concurrency: 4 }, () => setTimeout(50).then(block));
  const warned = listWarnings().flatMap(
    (text) => /cursor (\w+) .* event loop was blocked/.exec(text)?.[1] ?? [],
  );
  assert.deepEqual(warned, ["ordered", "concurrent"]);
});
