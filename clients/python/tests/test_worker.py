"""The requests of `consume` to a scripted peer, for what a real one does only on a slow line."""

import asyncio
import contextlib
import itertools
import json
import unittest
import urllib.parse

from sorcha import AsyncPeer

#: Seconds after which a test fails.
TIMEOUT = 60
OK = b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"


def encode_batch(name, count):
    event = {"event": "transaction", "register": "orders", "origin": "office", "publishedUnixMs": 0, "position": 1}
    event |= {"bodyBytes": 0, "body": "", "late": False, "attempt": 1}
    events = [{**event, "id": f"{name}-{index}"} for index in range(count)]
    return json.dumps({"batch": name, "acknowledged": True, "events": events}, separators=(",", ":")).encode()


class WorkerTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.finished = asyncio.Event()
        self.extended = asyncio.Queue()

    async def consume(self, answer_take, **options):
        """Consumes until `finished` is set. `answer_take` gets the parameters of each request for a batch."""

        async def serve(reader, writer):
            with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError):
                target = urllib.parse.urlsplit((await reader.readuntil(b"\r\n\r\n")).decode().split()[1])
                query = dict(urllib.parse.parse_qsl(target.query))
                if target.path == "/v1/status":
                    writer.write(OK + b'{"version":"0.4.0"}')
                elif target.path.endswith("/extend"):
                    self.extended.put_nowait(query["batch"])
                    writer.write(OK + b'{"extended":true}')
                elif query["max"] == "0" or self.finished.is_set():
                    writer.write(OK + encode_batch("", 0))
                else:
                    await answer_take(query, writer)

        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            async with AsyncPeer(f"127.0.0.1:{server.sockets[0].getsockname()[1]}") as peer:
                consuming = asyncio.create_task(peer.consume("billing", **options))
                try:
                    await asyncio.wait_for(self.finished.wait(), TIMEOUT)
                finally:
                    self.finished.set()
            await consuming

    async def test_a_running_batch_keeps_its_lease_while_the_next_one_arrives(self):
        numbers = itertools.count(1)

        async def answer_take(_, writer):
            name = f"1-{next(numbers)}"
            answer = encode_batch(name, 1)
            writer.write(OK + answer[:-1])
            if name != "1-1":
                for awaited in (name, "1-1"):
                    while await self.extended.get() != awaited:
                        pass
                self.finished.set()
            writer.write(answer[-1:])

        await self.consume(answer_take, handler=lambda _: self.finished.wait(), concurrency=2, lease=10)
