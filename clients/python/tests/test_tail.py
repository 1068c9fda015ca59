"""Reads without a cursor, deletes a cursor, and creates a private register. Needs `sorcha-peer` on the PATH."""

import json
import subprocess
import threading
import unittest
import urllib.request

from sorcha import AsyncPeer, Peer, Refused, Unavailable, UsageError

FILM = bytes(range(256)) * 20_000


class TailTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.process = subprocess.Popen(["sorcha-peer", "dev"], stdout=subprocess.PIPE, text=True)
        self.addCleanup(self.process.communicate)
        self.addCleanup(self.process.terminate)
        self.address = self.process.stdout.readline().strip()
        self.peer = self.enterContext(Peer(self.address))

    def list_cursors(self):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{self.address}/v1/cursors") as answer:
            return [cursor["name"] for cursor in json.load(answer)["cursors"]]

    def test_stored_bodies_of_any_size_are_read_and_no_cursor_stays(self):
        bodies = [b"first", FILM, b"", b"last"]
        for body in bodies:
            self.peer.submit(body, "films", headers={"studio": "a: b"})
        self.peer.submit(b"other", "news")
        with self.peer.tail("films", follow=False, timeout=60) as films:
            read = list(films)
        self.assertTrue([film.body for film in read] == bodies)
        self.assertEqual(read[1].headers, {"studio": "a: b"})
        self.assertEqual(self.list_cursors(), [])

    async def test_latest_is_fixed_when_the_block_begins(self):
        async with AsyncPeer(self.address) as peer:
            await peer.submit(b"earlier", "answers")
            async with peer.tail("answers", start="latest", timeout=60) as answers:
                await peer.submit(b"later", "answers")
                self.assertEqual((await anext(answers)).body, b"later")

    def test_the_timeout_raises(self):
        with self.peer.tail("answers", timeout=0.5) as answers, self.assertRaises(TimeoutError):
            next(answers)

    def test_closing_the_client_ends_the_loop(self):
        with self.peer.tail("answers", timeout=60) as answers:
            threading.Timer(0.2, self.peer.close).start()
            self.assertEqual(list(answers), [])

    def test_a_peer_that_stops_raises(self):
        with self.peer.tail("answers", timeout=60) as answers, self.assertRaises(Unavailable):
            self.process.terminate()
            next(answers)

    def test_a_loop_outside_a_block_is_refused(self):
        with self.assertRaisesRegex(UsageError, "with"):
            next(self.peer.tail("answers"))

    async def test_a_cursor_is_deleted(self):
        for name in ("billing", "stock"):
            with self.peer.fetch(name, "orders", timeout=0.1):
                pass
        self.peer.delete_cursor("billing")
        self.assertEqual(self.list_cursors(), ["stock"])
        async with AsyncPeer(self.address) as peer:
            await peer.delete_cursor("stock")
            with self.assertRaises(Refused) as refused:
                await peer.delete_cursor("stock")
        self.assertEqual(refused.exception.status, 404)

    async def test_a_private_register_is_created(self):
        async with AsyncPeer(self.address) as peer:
            names = [self.peer.create_register("payroll"), await peer.create_register("bonus")]
        self.assertEqual(names, ["sorcha.local/payroll", "sorcha.local/bonus"])
        self.assertTrue(self.peer.submit_with_receipt(b"wage", names[0], private=True).private)
