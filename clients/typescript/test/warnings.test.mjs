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

test("an unknown option causes one warning that names the nearest option", async (context) => {
  const { peer, listWarnings } = await start(context);
  const consumed = { registers: 1, regsiter: 1, park_after: 1, concurency: 1, lease: 1, db: 1 };
  for (let round = 0; round < 2; round += 1) {
    new Peer(undefined, { token_file: "token" });
    await peer.consume("typos", { handler: () => undefined, signal: AbortSignal.abort(), ...consumed });
    await peer.submit("x", { register: "orders", idempotencyKey: "a", acks: 1, privat: true });
    await peer.submitMany([{ body: "x", header: {} }], { wait: 1 });
    peer.batches("typos", { size: 1, backoff: 1 });
  }
  assert.deepEqual(
    listWarnings().map((text) => /'(\w+)': did you mean '(\w+)'/.exec(text)?.slice(1).join(" ")),
    [
      "token_file tokenFile",
      "registers register",
      "regsiter register",
      "park_after parkAfter",
      "concurency concurrency",
      "lease leaseMs",
      "db database",
      "idempotencyKey key",
      "acks ack",
      "privat private",
      "wait waitMs",
      "header headers",
      "backoff backoffMs",
    ],
  );
  await peer.submitMany([], { register: "orders" });
  assert.match(listWarnings().at(-1), /^submitMany .* 'register': the options are ack, waitMs/);
  await peer.submit("x", "orders");
  assert.match(listWarnings().at(-1), /a string or an array: give an object/);
});

test("a selection that is undefined or empty causes a warning", async (context) => {
  const { peer, listWarnings } = await start(context);
  const selections = {
    unset: { register: undefined },
    empty: { register: [] },
    patternless: { registerPatterns: [] },
    all: {},
    matching: { register: [], registerPatterns: "ord*" },
  };
  for (const [cursor, selection] of Object.entries(selections)) {
    await (await peer.fetch(cursor, selection)).close();
  }
  const warned = listWarnings().map((text) => /^cursor (\w+) reads all registers/.exec(text)?.[1]);
  assert.deepEqual(warned, ["unset", "empty", "patternless"]);
});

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
