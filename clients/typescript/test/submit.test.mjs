import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Peer } from "sorcha";

test("a reused key is refused also after an uncertain attempt", async (context) => {
  const statuses = [503];
  await using server = createServer((request, answer) => {
    const status = request.method === "GET" ? 404 : (statuses.pop() ?? 422);
    answer.writeHead(status, { "content-type": "application/problem+json" });
    answer.end(JSON.stringify({ status, detail: "refused by the test" }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const peer = new Peer(`127.0.0.1:${server.address().port}`);
  context.after(() => peer.close());
  await assert.rejects(peer.submit("x", { register: "orders", key: "1001" }), { status: 422 });
});
