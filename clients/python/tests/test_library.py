"""What only the Python library has. The cases of all libraries are in e2e/tests/extended/consumers/.

With `sorcha-peer` on the PATH, in this folder:

    PYTHONPATH=../src python3 -m unittest
"""

import asyncio
import contextlib
import datetime
import io
import json
import logging
import pickle
import re
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import unittest.mock
import uuid

from sorcha import AsyncPeer, Closed, Peer, Pending, Refused, Unavailable, UsageError
from sorcha.connect_timeout import ConnectTimeout
from sorcha.connection import Connection
from sorcha.duration import to_seconds
from sorcha.endpoint import Endpoint, Settings
from sorcha.route import Route
from sorcha.runtime import Stop

FILM = bytes(range(256)) * 8192
#: Reads one item twice in each way, with a cursor that is named after the way.
FEW_AT_A_TIME = """
import itertools, sqlite3, sys, sorcha

def sliced(batches):
    return [batch[0] for batch in itertools.islice(batches, 1)][0]

def searched(orders):
    return next(order for order in orders if order.id)

def left(orders):
    for order in orders:
        return order

def interrupted(batches):
    for batch in batches:
        order = next(iter(batch.once(database)))
        database.rollback()
        return order

def acknowledged(orders):
    for order in orders:
        order.ack()
        return order

def direct(orders):
    return next(orders)

def fetched(_):
    with peer.fetch(cursor, register, size=1, timeout=60) as batch:
        batch[0].ack()
        return batch[0]

address, register = sys.argv[1:]
database = sqlite3.connect(":memory:")
with sorcha.Peer(address) as peer:
    for read in (sliced, searched, left, interrupted, acknowledged, direct, fetched):
        cursor = f"{read.__name__}-{register}"
        items = (peer.batches if read in (sliced, interrupted) else peer.subscribe)(cursor, register)
        print("repeats" if read(items).id == read(items).id else "advances")
        items.close()
"""


#: Stops its own process for longer than the lease, in `consume` and with a fetched batch.
PAUSED = """
import os, subprocess, sys, sorcha

def pause():
    subprocess.run(f"kill -STOP {os.getpid()}; sleep 1.5; kill -CONT {os.getpid()}", shell=True)

address, register = sys.argv[1:]
with sorcha.Peer(address) as peer:
    with peer.fetch(f"fetched-{register}", register, timeout=60, lease=1):
        pause()
    peer.consume(f"consumed-{register}", register, handler=lambda _: (pause(), peer.close()), lease=1)
"""


def setUpModule():
    global address
    logging.getLogger("sorcha").addHandler(logging.NullHandler())
    process = subprocess.Popen(["sorcha-peer", "dev"], stdout=subprocess.PIPE, text=True)
    unittest.addModuleCleanup(process.communicate)
    unittest.addModuleCleanup(process.terminate)
    address = process.stdout.readline().strip()


class RouteTest(unittest.TestCase):
    def test_pauses_stay_short_in_a_long_outage_of_the_local_peer(self):
        route = Route(unittest.mock.Mock(hosts=["peer"], preferred=0, tls=None))
        self.assertLessEqual(max(route.plan_retry(Unavailable("away"), None) for _ in range(20)), 5)


class ConnectTimeoutTest(unittest.TestCase):
    @unittest.mock.patch("sorcha.connect_timeout.time")
    def test_the_timeout_grows_in_an_outage_and_is_short_after_idling(self, clock):
        clock.monotonic.return_value = 0
        timeout = ConnectTimeout()
        for _ in range(10):
            seconds = timeout.begin_attempt()
            clock.monotonic.return_value += seconds
            timeout.note_timeout(seconds)
            clock.monotonic.return_value += 5
        self.assertEqual(timeout.begin_attempt(), 10)
        clock.monotonic.return_value += 9
        self.assertEqual(timeout.begin_attempt(), 2)


class AsyncioTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.peer, self.name = AsyncPeer(address), uuid.uuid4().hex
        self.addAsyncCleanup(self.peer.close)

    async def read(self, count):
        transactions = []
        while len(transactions) < count:
            async with self.peer.fetch(self.name, self.name) as batch:
                transactions += batch
                for each in batch:
                    each.ack()
        return transactions

    async def connect_to_mock(self, answer, status=b'HTTP/1.1 200 OK\r\n\r\n{"version":"0.4.0"}'):
        async def serve(reader, writer):
            with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
                head = await reader.readuntil(b"\r\n\r\n")
                body = await reader.readexactly(int(head.split(b"Content-Length:")[1].split()[0]))
                writer.write(status if head.startswith(b"GET /v1/status ") else answer(body))

        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        self.addCleanup(server.close)
        peer = AsyncPeer(f"127.0.0.1:{server.sockets[0].getsockname()[1]}")
        self.addAsyncCleanup(peer.close)
        return peer

    async def test_a_handler_that_blocks_the_event_loop_past_its_lease_causes_one_warning(self):
        await self.peer.submit_many(["a", "b"], self.name)

        async def block(order):
            await asyncio.sleep(0.05)
            time.sleep(1.5)
            if order.body == b"b":
                await self.peer.close()

        with self.assertLogs("sorcha") as logs:
            await self.peer.consume(self.name, self.name, handler=block, concurrency=4, lease=1)
        self.assertEqual(sum("the event loop was blocked" in line for line in logs.output), 1, logs.output)

    async def test_a_handler_that_awaits_past_its_lease_causes_no_warning(self):
        await self.peer.submit("a", self.name)

        async def wait(_):
            await asyncio.sleep(6)
            await self.peer.close()

        with self.assertNoLogs("sorcha"):
            await self.peer.consume(self.name, self.name, handler=wait, lease=5)

    async def test_every_duration_may_be_a_timedelta(self):
        minute = datetime.timedelta(minutes=1)
        terms = {"lease": minute, "work_max": minute, "backoff": minute, "park_after": 2}
        await self.peer.submit("a", self.name, patience=minute, wait=minute)
        await self.peer.submit_many(["b"], self.name, patience=minute, wait=minute)
        async with self.peer.fetch(self.name, self.name, timeout=minute, size=1, **terms) as batch:
            batch[0].ack()
        self.assertEqual((await self.peer.cursor(self.name, patience=minute)).behind, 1)
        await self.peer.consume(self.name, self.name, handler=lambda _: self.peer.close(), **terms)

    async def test_concurrent_submissions_keep_their_order_and_their_own_results(self):
        bodies = [b"%d" % number for number in range(60)]
        bodies[20] = FILM
        options = {5: {"private": True}, 30: {"ack": 1, "wait": 0.7}, 40: {"ack": "local"}}
        calls = [self.peer.submit(body, self.name, **options.get(index, {})) for index, body in enumerate(bodies)]
        results = await asyncio.gather(*calls, return_exceptions=True)
        self.assertIsInstance(results[30], Pending)
        self.assertIsInstance(results[5], Refused)
        results[30] = results[30].id
        del results[5], bodies[5]
        stored = await self.read(59)
        self.assertEqual([each.id for each in stored], results)
        self.assertTrue([each.body for each in stored] == bodies)

    async def test_concurrent_submissions_share_a_request_without_the_cancelled_one(self):
        requests = []

        def answer(body):
            requests.append(keys := [each["key"] for each in json.loads(body)["submissions"]])
            results = [{"status": 201, "id": key} for key in keys]
            return b"HTTP/1.1 200 OK\r\n\r\n" + json.dumps({"results": results}).encode()

        peer = await self.connect_to_mock(answer)
        first, second, third = (asyncio.create_task(peer.submit("x", key=key)) for key in "abc")
        await asyncio.sleep(0)
        second.cancel()
        self.assertEqual([await first, await third], ["a", "c"])
        self.assertEqual(requests, [["a", "c"]])

    async def test_every_way_to_read_gets_the_named_registers_and_those_that_match_a_pattern(self):
        for register in ("sales.berlin", "salesman", "stock", "news", "paris.returns"):
            await self.peer.submit("x", f"{self.name}-{register}")
        wanted = [f"{self.name}-{register}" for register in ("sales.berlin", "stock", "paris.returns")]
        patterns = [f"{self.name}-sales.*", f"{self.name}-*.returns"]
        options = {"register": f"{self.name}-stock", "register_patterns": patterns}
        async with self.peer.fetch(self.name, **options) as batch:
            self.assertEqual([each.register for each in batch], wanted)
        with Peer(address) as blocking:
            with blocking.fetch(f"{self.name}-fetch", **options) as batch:
                self.assertEqual([each.register for each in batch], wanted)
            with contextlib.closing(blocking.batches(f"{self.name}-batches", **options)) as batches:
                self.assertEqual([each.register for each in next(batches)], wanted)
            single = blocking.subscribe(f"{self.name}-single", register_patterns=patterns[1])
            with contextlib.closing(single):
                self.assertEqual(next(single).register, wanted[2])
            blocking.consume(f"{self.name}-consume", **options, handler=lambda _: blocking.close())
        await self.peer.consume(f"{self.name}-async", **options, handler=lambda _: self.peer.close())
        with Peer(address) as blocking:
            for cursor in ("consume", "async"):
                self.assertEqual(blocking.cursor(f"{self.name}-{cursor}").behind, 2)

    async def test_a_wait_for_holders_holds_up_no_later_submission(self):
        waiting = asyncio.create_task(self.peer.submit("x", self.name, ack=1, wait=3000))
        await asyncio.sleep(0)
        await self.peer.submit("y", self.name)
        self.assertTrue(waiting.cancel())

    async def test_the_waits_of_many_submissions_neither_add_up_nor_take_a_connection_each(self):
        waits, channels, send = [], set(), Connection.send

        async def record(connection, target, *arguments):
            channels.add(channel := await send(connection, target, *arguments))
            if target.startswith("POST /v1/transactions") and "ack=1" in target:
                waits.append(int(target.split("wait=")[1].split("ms&")[0]))
            return channel

        with unittest.mock.patch.object(Connection, "send", record):
            options = [{"ack": 1, "wait": 3000}, {}] * 10
            calls = [
                asyncio.create_task(self.peer.submit(str(number), self.name, **each))
                for number, each in enumerate(options)
            ]
            await calls[-1]
            self.assertEqual(waits[:10], [1] * 10)
            self.assertEqual(len(channels), 1)
        self.assertEqual([int(each.body) for each in await self.read(20)], list(range(20)))
        self.assertTrue(all(call.cancel() for call in calls[::2]))

    async def test_a_queued_submission_has_its_own_patience(self):
        peer = await self.connect_to_mock(lambda _: b"HTTP/1.1 503 Stopping\r\n\r\n")
        patient = asyncio.create_task(peer.submit("x", patience=3000))
        await asyncio.sleep(0)
        with self.assertRaises(Unavailable) as raised:
            await peer.submit("y", key="hurried", patience=0.1)
        self.assertEqual(raised.exception.key, "hurried")
        self.assertTrue(patient.cancel())

    async def test_a_late_timeout_does_not_replace_what_another_connection_has_measured(self):
        endpoint, timeouts = Endpoint(Settings("https://127.0.0.1:1")), []
        connection = Connection(endpoint, None, None, Stop(), None)

        async def time_out(_runtime, _host, _tls, timeout, _stop):
            timeouts.append(timeout)
            if len(timeouts) == 2:
                endpoint.connect_timeout.note_success(0.01)
            raise TimeoutError

        with unittest.mock.patch("sorcha.channel.Channel.open", time_out):
            for _ in range(3):
                with self.assertRaises(Unavailable):
                    await connection.send("GET /v1/status")
        self.assertEqual(timeouts, [0.5, 0.75, 0.5])

    async def test_a_wrong_port_is_named(self):
        admin = b'HTTP/1.1 404 Not Found\r\n\r\n{"detail":"there is no such page here: / lists the pages"}'
        for answer, text in [
            (admin, "admin port"),
            (b"HTTP/1.1 405 Method Not Allowed\r\n\r\n", "admin port"),
            (b"HTTP/1.1 400 Bad Request\r\n\r\nthis port speaks TLS: use https://\n", "expects TLS"),
            (b"\x15\x03\x03\x00\x02\x02\x32", "expects TLS"),
        ]:
            peer = await self.connect_to_mock(lambda _, answer=answer: answer, status=answer)
            with self.assertRaisesRegex(Refused, text):
                await peer.submit("x", private=True)

    async def test_valid_http_is_read_and_malformed_http_counts_as_no_answer(self):
        ok, interim, body = b"HTTP/1.1 200 OK\r\n", b"HTTP/1.1 103 Early Hints\r\n\r\n", b'\r\n{"id":"x"}'
        chunked = ok + b"Transfer-Encoding: Chunked\r\n\r\n"

        async def submit(answer):
            return await (await self.connect_to_mock(lambda _: answer)).submit("x", patience=0)

        for answer in [
            interim * 2 + ok + b"Content-Length:\t10\t\r\n" + body,
            chunked + b"1;name=value\r\n \r\nA" + body + b"\r\n0\r\nTrailer: 1\r\n\r\n",
        ]:
            self.assertEqual(await submit(answer), "x")
        for answer in [
            b"HTTP/1.1 2000 OK\r\n" + body,
            interim * 200 + ok + body,
            ok + b"Header: 1\r\n" * 200 + body,
            ok + b"Header: " + b"1" * 70_000 + b"\r\n" + body,
            ok + b"Content-Length: 20\r\nContent-Length: 10\r\n" + body,
            ok + b"Transfer-Encoding: gzip\r\n" + body,
            chunked + b"Az" + body + b"\r\n0\r\n\r\n",
            chunked + b"A" + body + b"0\r\n\r\n",
            chunked + b"A" + body + b"\r\n",
            chunked + b"A" + body + b"\r\n0\r\n" + b"Trailer: 1\r\n" * 200 + b"\r\n",
        ]:
            with self.assertRaises(Unavailable, msg=answer[:80]):
                await submit(answer)

    async def test_a_second_cancellation_ends_a_handler_and_returns_its_transaction(self):
        begun = asyncio.Event()

        async def hang(_):
            begun.set()
            await asyncio.Event().wait()

        await self.peer.submit("x", self.name)
        task = asyncio.create_task(self.peer.consume(self.name, self.name, handler=hang, lease=3000))
        await begun.wait()
        task.cancel()
        await asyncio.sleep(0.2)
        self.assertTrue(task.cancel())
        await asyncio.wait([task])
        self.assertEqual((await self.read(1))[0].attempt, 1)

    async def test_a_cancellation_from_within_a_handler_is_a_failure(self):
        attempts = []

        async def handle(film):
            attempts.append((film.attempt, await film.read() == FILM))
            if film.attempt == 1:
                raise asyncio.CancelledError
            await self.peer.close()

        await self.peer.submit(io.BytesIO(FILM), self.name)
        await self.peer.consume(self.name, self.name, handler=handle, backoff=0.01, stream_bodies=True)
        self.assertEqual(attempts, [(1, True), (2, True)])

    async def test_a_handler_that_blocks_the_event_loop_beyond_its_lease_succeeds_once(self):
        handled = []

        async def handle(order):
            handled.append(order.body)
            if len(handled) == 1:
                time.sleep(2)
            else:
                await self.peer.close()

        await self.peer.submit_many(["first", "second"], self.name)
        await self.peer.consume(self.name, self.name, handler=handle, lease=1)
        self.assertEqual(handled, [b"first", b"second"])

    async def test_the_cursor_says_why_its_database_fails(self):
        def connect():
            raise ConnectionError(r"no postgres://me@shop:secret@db/shpo, password='a\' secret', PWD={a; secret}")

        await self.peer.submit("x", self.name)
        # This creates the cursor.
        await (await self.peer.fetch(self.name, self.name)).close()
        task = asyncio.create_task(self.peer.consume(self.name, self.name, handler=print, database=connect))
        for _ in range(600):
            if stuck := (await self.peer.cursor(self.name)).stuck:
                break
            await asyncio.sleep(0.1)
        self.assertIn("no postgres://me@shop:***@db/shpo, password=***, PWD=***", stuck)
        await self.peer.close()
        await task

    async def test_a_proxy_gets_its_path_and_an_answer_within_15_seconds(self):
        requests = []

        async def serve(reader, writer):
            with contextlib.closing(writer):
                requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
                writer.write(b"HTTP/1.1 403 Forbidden\r\n\r\n")

        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            host = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with AsyncPeer(f"http://{host}/shop/sorcha/") as peer:
                with self.assertRaises(Refused):
                    await peer.consume("billing", handler=print)
        self.assertRegex(requests[0], r"^GET /shop/sorcha/v1/status ")
        self.assertRegex(requests[1], r"^POST /shop/sorcha/v1/cursors/billing/take\?.*&wait=10000ms&")
        self.assertIn(f"Host: {host}\r\n", requests[1])

    async def test_concurrent_handlers_take_turns_at_sqlite(self):
        handled = []

        async def handle(order, _):
            await asyncio.sleep(0.01)
            handled.append(order.attempt)
            if len(handled) == 6:
                await self.peer.close()

        await self.peer.submit_many(["x"] * 6, self.name)
        with tempfile.TemporaryDirectory() as directory:
            options = {"concurrency": 3, "database": lambda: sqlite3.connect(f"{directory}/db", timeout=0)}
            await self.peer.consume(self.name, self.name, handler=handle, **options)
        self.assertEqual(handled, [1] * 6)


class BlockingTest(unittest.TestCase):
    def setUp(self):
        self.peer, self.name = Peer(address), uuid.uuid4().hex
        self.addCleanup(self.peer.close)
        self.peer.submit_many(["first", FILM], self.name)

    def test_a_signal_handler_stops_consume_after_the_running_handler(self):
        self.addCleanup(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, lambda *_: self.peer.close()))
        self.peer.consume(self.name, self.name, handler=lambda _: signal.raise_signal(signal.SIGTERM))
        self.assertEqual(self.peer.cursor(self.name).behind, 1)

    def test_close_ends_a_subscription_and_a_waiting_fetch(self):
        waiting = self.peer.subscribe(self.name, "empty")
        threading.Timer(0.3, self.peer.close).start()
        with self.assertRaises(Closed):
            self.peer.fetch(self.name, "empty", timeout=3000)
        self.assertEqual(list(waiting), [])

    def test_every_duration_may_be_a_timedelta(self):
        minute = datetime.timedelta(minutes=1)
        terms = {"lease": minute, "work_max": minute, "backoff": minute, "park_after": 2}
        self.peer.submit("third", self.name, patience=minute, wait=minute)
        self.peer.submit_many(["fourth"], self.name, patience=minute, wait=minute)
        self.peer.fetch(self.name, self.name, timeout=minute, size=1, **terms)[0].ack()
        for read in (self.peer.subscribe, self.peer.batches):
            with contextlib.closing(read(self.name, self.name, **terms)) as items:
                next(items)
            self.peer.move_cursor(self.name, "earliest", patience=minute)
        self.peer.consume(self.name, self.name, handler=lambda _: self.peer.close(), **terms)
        self.assertEqual(self.peer.cursor(self.name, patience=minute).behind, 3)

    def test_a_duration_may_be_a_text_and_a_wrong_one_is_named(self):
        for text in ("5400", "5.4e3", "5400s", " 90 M ", "5400000ms", "1.5h", "0.0625d"):
            self.assertEqual(to_seconds(text), 5400, text)
        with self.peer.fetch(self.name, self.name, size=1, lease="30s", timeout="1m") as batch:
            self.assertEqual(len(batch), 1)
        for lease in ("", "s", "2 months", "1m30s"):
            with self.assertRaisesRegex(ValueError, f"{lease!r} is no duration"):
                self.peer.fetch(self.name, self.name, lease=lease)

    def test_only_an_empty_list_of_registers_is_an_error(self):
        def fetch(**selection):
            with self.peer.fetch(uuid.uuid4().hex, start="latest", timeout=0, **selection):
                pass

        for selection in ({"register": []}, {"register": ()}, {"register_patterns": set()}):
            with self.assertRaisesRegex(ValueError, "the list of registers is empty"):
                fetch(**selection)
        fetch()
        fetch(register=[], register_patterns="sales.*")

    def test_a_pause_of_the_process_past_a_lease_causes_a_warning(self):
        program = subprocess.run(
            [sys.executable, "-B", "-S", "-c", PAUSED, address, self.name], capture_output=True, text=True
        )
        warned = re.findall(r"cursor (\w+)-\w+ has expired, because the process was paused", program.stderr)
        self.assertEqual(warned, ["fetched", "consumed"], program.stderr)

    def test_a_database_function_that_needs_arguments_is_refused(self):
        with self.assertRaisesRegex(UsageError, "needs arguments"):
            self.peer.consume(self.name, self.name, handler=print, database=lambda path: sqlite3.connect(path))

    def test_a_handler_that_has_not_run_acknowledges_nothing(self):
        for handler in (lambda _: asyncio.sleep(0), lambda _: (yield), lambda: None, None):
            with self.assertRaises(UsageError):
                self.peer.consume(self.name, self.name, handler=handler)
        self.assertEqual(self.peer.cursor(self.name).behind, 2)

    def test_a_handler_that_ends_its_database_transaction_loses_nothing(self):
        attempts = []

        def handle(order, database):
            attempts.append(order.attempt)
            if order.attempt == 1:
                database.commit()
                raise TimeoutError
            if order.attempt == 2:
                database.rollback()
            elif order.attempt == 3:
                order.fail("declined")
            else:
                self.peer.close()

        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            self.peer.consume(self.name, self.name, handler=handle, database=database, backoff=0.01)
        self.assertEqual(attempts, [1, 2, 3, 4])

    def test_a_loop_that_repeats_an_item_warns_a_program_that_has_not_set_up_logging(self):
        program = subprocess.run(
            [sys.executable, "-B", "-S", "-c", FEW_AT_A_TIME, address, self.name], capture_output=True, text=True
        )
        self.assertEqual(program.stdout.split(), ["repeats"] * 4 + ["advances"] * 3, program.stderr)
        warning = r"^cursor (\w+)-\w+ repeats .*: .* write next\(subscription\) .* peer\.fetch\(\)$"
        warned = re.findall(warning, program.stderr, re.MULTILINE)
        self.assertEqual(warned, ["sliced", "searched", "left", "interrupted"])

    def test_a_forgotten_batch_is_returned_with_a_warning(self):
        with self.assertLogs("sorcha"):
            self.peer.fetch(self.name, self.name, timeout=60, lease=3000)
        self.peer.fetch(self.name, self.name, timeout=60, size=1)[0].ack()
        self.assertEqual(self.peer.cursor(self.name).behind, 1)

    def test_a_copy_for_another_process_reads_its_body_with_the_headers_of_http(self):
        with contextlib.closing(pickle.loads(pickle.dumps(self.peer)).subscribe(self.name, self.name)) as films:
            next(films)
            with pickle.loads(pickle.dumps(next(films))).open() as body:
                self.assertEqual((body.status, body.getheader("Content-Type")), (200, "application/octet-stream"))
                self.assertTrue(body.read() == FILM)
