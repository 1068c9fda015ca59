import assert from "node:assert/strict";
import { test } from "node:test";
import { ConnectTimeout } from "../dist/connect-timeout.js";

test("a late timeout does not replace what another connection has measured", () => {
  const timeout = new ConnectTimeout();
  timeout.noteTimeout(timeout.beginAttempt());
  const lateMs = timeout.beginAttempt();
  timeout.noteSuccess(10);
  timeout.noteTimeout(lateMs);
  assert.deepEqual([lateMs, timeout.beginAttempt()], [750, 500]);
});

test("the timeout grows in an outage and is short after idling", (context) => {
  let nowMs = 0;
  context.mock.method(performance, "now", () => nowMs);
  const timeout = new ConnectTimeout();
  for (let attempt = 0; attempt < 10; attempt++) {
    const timeoutMs = timeout.beginAttempt();
    nowMs += timeoutMs;
    timeout.noteTimeout(timeoutMs);
    nowMs += 5_000;
  }
  assert.equal(timeout.beginAttempt(), 10_000);
  nowMs += 9_000;
  assert.equal(timeout.beginAttempt(), 2_000);
});
