import assert from "node:assert/strict";
import { test } from "node:test";
import { Peer } from "sorcha";

// No call gets as far as a request.
const peer = new Peer("127.0.0.1:1");
const signal = AbortSignal.abort();
const handler = () => undefined;

test("an unknown option is an error that names the nearest option", async () => {
  const consume = (options) => peer.consume("typos", { handler, signal, ...options });
  const submit = (options) => peer.submit("x", { signal, ...options });
  const cases = [
    [async (options) => new Peer(undefined, options), "token_file", "tokenFile"],
    [consume, "registers", "register"],
    [consume, "regsiter", "register"],
    [consume, "park_after", "parkAfter"],
    [consume, "concurency", "concurrency"],
    [consume, "lease", "leaseMs"],
    [consume, "db", "database"],
    [submit, "idempotencyKey", "key"],
    [submit, "acks", "ack"],
    [submit, "privat", "private"],
    [(options) => peer.submitMany([], options), "wait", "waitMs"],
    [(options) => peer.submitMany([{ body: "x" }, { body: "y", ...options }]), "header", "headers"],
    [async (options) => peer.batches("typos", options), "backoff", "backoffMs"],
  ];
  for (const [call, wrong, right] of cases) {
    await assert.rejects(call({ [wrong]: 1 }), new RegExp(`'${wrong}': did you mean '${right}'`));
  }
  await assert.rejects(
    peer.submitMany([], { register: "orders" }),
    /'register': the options are ack, waitMs/,
  );
  await assert.rejects(peer.submit("x", "orders"), /a string or an array: give an object/);
});

test("a selection that is undefined or empty is an error", async () => {
  for (const selection of [{ register: undefined }, { register: [] }, { registerPatterns: [] }]) {
    await assert.rejects(peer.fetch("empty", { signal, ...selection }), /is undefined or empty/);
    await assert.rejects(peer.consume("empty", { handler, signal, ...selection }), /is undefined or empty/);
    assert.throws(() => peer.subscribe("empty", selection), /is undefined or empty/);
  }
  for (const selection of [{}, { register: [], registerPatterns: "ord*" }]) {
    await peer.consume("fine", { handler, signal, ...selection });
  }
});
