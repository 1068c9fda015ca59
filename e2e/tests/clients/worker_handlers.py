"""The jobs of worker.py that use `consume`, `fetch` and the other calls that `Peer` and `AsyncPeer` both have.

Each job is written once. It awaits the calls of `AsyncPeer`, and makes the waiting calls of `Peer` in a thread.
"""

import asyncio
import contextlib
import dataclasses
import datetime
import inspect
import itertools
import json
import os
import pathlib
import sqlite3
import sys
import threading
import time
import uuid
from collections.abc import Callable
from typing import Any

from sorcha import AsyncPeer, Peer, Pending, Receipt, Refused, Submission, Transaction, Unavailable

AnyPeer = Peer | AsyncPeer


def say(*words: object) -> None:
    os.write(sys.stdout.fileno(), f"{' '.join(map(str, words))}\n".encode())


async def resolve(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def call(peer: AnyPeer, function: Callable[[], Any]) -> Any:
    return await (function() if isinstance(peer, AsyncPeer) else asyncio.to_thread(function))


def open_database(peer: AnyPeer, url: str) -> Any:
    if not url.startswith("postgres:"):
        database = sqlite3.connect(url, timeout=60, check_same_thread=False)
        database.execute("CREATE TABLE IF NOT EXISTS handled (event TEXT)")
        return database
    import psycopg

    return (psycopg.AsyncConnection if isinstance(peer, AsyncPeer) else psycopg.Connection).connect(url)


def make_handler(options: dict[str, Any], is_async: bool) -> Callable[..., Any]:
    """The events in `slow` wait while the file `hold` exists, and the others take `seconds`.

    Those that begin with `bad` fail up to `badAttempts`.
    """

    async def handler(event: Transaction, database: Any = None) -> None:
        body = event.body.decode()
        if database is not None:
            placeholder = "?" if isinstance(database, sqlite3.Connection) else "%s"
            await resolve(database.execute(f"INSERT INTO handled VALUES ({placeholder})", (body,)))
        if body in options.get("slow", []):
            say("begun", body, event.attempt)
            while os.path.exists(options["hold"]):
                await resolve((asyncio.sleep if is_async else time.sleep)(0.05))
        elif "seconds" in options:
            await resolve((asyncio.sleep if is_async else time.sleep)(options["seconds"]))
        if not body.startswith(options.get("bad", ())) or event.attempt > options.get("badAttempts", event.attempt):
            say("done", body, event.attempt, *(f"{name}={value}" for name, value in sorted(event.headers.items())))
            return
        say("failed", body, event.attempt)
        if not options.get("swallow"):
            raise RuntimeError("no such customer")
        with contextlib.suppress(Exception):
            await resolve(database.execute("SELECT 1/0"))

    def blocking_handler(*arguments: Any) -> None:
        with contextlib.suppress(StopIteration):
            handler(*arguments).send(None)

    return handler if is_async or options.get("unusable") else blocking_handler


async def handle(peer: AnyPeer, cursor: str, text: str) -> None:
    """Consumes until the file `stop` exists. Then it cancels, or with `close` it closes the client."""
    options, is_async, stop = json.loads(text), isinstance(peer, AsyncPeer), threading.Event()
    names = {"concurrency": "concurrency", "parkAfter": "park_after", "backoff": "backoff", "lease": "lease"}
    given = {name: options[key] for key, name in names.items() if key in options}
    given["handler"] = make_handler(options, is_async)
    given["on_missed"] = lambda gap: say("gap", gap.first, gap.last, gap.reason or "")
    if options.get("erasures"):
        given["on_erasure"] = lambda erasure: say("erasure", erasure.id)
    if url := options.get("database"):
        is_shared = options.get("shared") or "concurrency" not in options
        given["database"] = await resolve(open_database(peer, url)) if is_shared else lambda: open_database(peer, url)
    if not is_async:
        given["stop"] = stop
    task = asyncio.create_task(call(peer, lambda: peer.consume(cursor, options.get("registers", "events"), **given)))
    while not os.path.exists(options.get("stop", "")):
        if task.done():
            return task.result()
        await asyncio.sleep(0.05)
    cancel = peer.close if options.get("close") else task.cancel if is_async else stop.set
    cancelling = asyncio.create_task(resolve(cancel()))
    await asyncio.sleep(0.01)
    say("stopping")
    await cancelling
    with contextlib.suppress(asyncio.CancelledError):
        await task
    say("stopped")


def settle(batch: Any, results: str) -> None:
    say("batch", *(f"{event.body.decode()}:{event.attempt}" for event in batch))
    for event, result in zip(batch, results):
        if result == "a":
            event.ack()
        elif result == "f":
            event.fail("no such customer")


async def fetch(peer: AnyPeer, cursor: str, text: str) -> None:
    """Each of `rounds` has a character for each event of a batch: `a` acknowledges, `f` fails, `-` does neither."""
    options = json.loads(text)
    given = {name: options[name] for name in ("size", "timeout") if name in options}
    for results in options["rounds"]:
        if isinstance(peer, AsyncPeer):
            async with peer.fetch(cursor, "events", **given) as batch:
                settle(batch, results)
        elif options.get("batches"):
            for batch in peer.batches(cursor, "events", size=options["size"]):
                return settle(batch, results)
        else:
            with peer.fetch(cursor, "events", **given) as batch:
                settle(batch, results)


def describe(error: Exception) -> dict[str, Any]:
    if isinstance(error, Pending):
        return {"error": "Pending", "message": str(error), "key": error.key, **dataclasses.asdict(error.receipt)}
    if isinstance(error, Refused):
        return {"error": "Refused", "message": str(error), "status": error.status}
    if isinstance(error, Unavailable):
        return {"error": "Unavailable", "message": str(error)}
    raise error


async def publish(peer: AnyPeer, path: str, count: str) -> None:
    state = pathlib.Path(path)
    text = state.read_text() if state.exists() else ""
    for number in range(int(text or 0), int(count)):
        event = f"{state.name}-{number}"
        await resolve(peer.submit(event.encode(), register="events", key=event))
        # A kill must not leave an empty file.
        fresh = state.with_suffix(".new")
        fresh.write_text(str(number + 1))
        fresh.replace(state)


async def stream(peer: AnyPeer, name: str, stop: str) -> None:
    for number in itertools.takewhile(lambda _: not os.path.exists(stop), itertools.count()):
        await resolve(peer.submit(f"{name}-{number}", register="events", ack=1))
        say(f"{name}-{number}")
        await asyncio.sleep(0.03)


async def submit(peer: AnyPeer, text: str, path: str) -> None:
    options = json.loads(text)
    try:
        with open(path, "rb") as body:
            if options.pop("receipt", False):
                result = dataclasses.asdict(await resolve(peer.submit_with_receipt(body, **options)))
            else:
                result = {"id": await resolve(peer.submit(body, **options))}
    except Exception as error:
        result = describe(error)
    print(json.dumps(result))


async def many(peer: AnyPeer, text: str, path: str) -> None:
    submissions = [Submission(**each) for each in json.loads(pathlib.Path(path).read_bytes())]
    results = await resolve(peer.submit_many(submissions, **json.loads(text)))
    print(json.dumps([{"id": each.id, "duplicate": each.duplicate} if isinstance(each, Receipt) else describe(each) for each in results]))


async def cursor(peer: AnyPeer, name: str, to: str) -> None:
    if to != "-":
        target = datetime.datetime.fromtimestamp(int(to) / 1000, datetime.UTC) if to.isdigit() else to
        await resolve(peer.move_cursor(name, target))
    info = await resolve(peer.cursor(name))
    say(json.dumps({"behind": info.behind, "parked": info.parked, "retrying": info.retrying, "stuck": bool(info.stuck)}))


async def prune(peer: AnyPeer, name: str, text: str) -> None:
    options = json.loads(text)
    say(await resolve(peer.prune(lambda: open_database(peer, options["database"]), name, options["olderThan"])))


async def closing(peer: AnyPeer, _: str, path: str) -> None:
    calls = [
        # `AsyncPeer` has no `subscribe`.
        lambda: list(peer.subscribe("first")) if isinstance(peer, Peer) else peer.consume("first", handler=say, concurrency=2),
        lambda: peer.fetch("second", timeout=3000),
        lambda: peer.consume("third", handler=say),
        lambda: peer.submit("x", register="news", ack=1, wait=3000, patience=3000),
    ]
    waits = asyncio.gather(*(call(peer, each) for each in calls), return_exceptions=True)
    while not os.path.exists(path):
        await asyncio.sleep(0.05)
    await resolve(peer.shutdown())
    await waits
    say("closed")


async def surviving(peer: AnyPeer, _: str, path: str) -> None:
    submission = asyncio.ensure_future(call(peer, lambda: peer.submit("x", patience=3000)))
    while not os.path.exists(path):
        await asyncio.sleep(0.05)
    await resolve(peer.close())
    os.remove(path)
    say(await submission)


async def keys(peer: AnyPeer, *_: str) -> None:
    for options in [{"key": uuid.UUID(int=7)}, {"key": str(uuid.UUID(int=7))}, {"key": 0}, {"key": 0}, {"register": None}]:
        try:
            say(await resolve(peer.submit("x", **options)))
        except TypeError as error:
            say("error", error)


JOBS = {job.__name__: job for job in (handle, fetch, publish, stream, submit, many, cursor, prune, closing, surviving, keys)}


def run(job: str, address: str, first: str, second: str) -> None:
    async def main() -> None:
        client = AsyncPeer if os.environ.get("ASYNC") == "1" else Peer
        peer = client.from_env() if address == "env" else client(address, os.environ.get("TOKEN"))
        try:
            await JOBS[job](peer, first, second)
        finally:
            await resolve(peer.close())

    asyncio.run(main())
