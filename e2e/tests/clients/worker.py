"""The program through which the tests use the client library. It may be killed at any time. TOKEN is that of an application.
The ADDRESS `env` stands for the library's variables.

    worker.py publish ADDRESS STATE COUNT
    worker.py stream ADDRESS NAME FILE         # publishes with one holder until FILE exists, and prints each event
    worker.py consume ADDRESS CURSOR DATABASE  # writes each event once, and prints the size of each batch; a file or postgres://...
    worker.py work ADDRESS CURSOR OPTIONS      # prints `done|failed BODY ATTEMPT` for each event; see `work`
    worker.py read ADDRESS CURSOR COUNT        # prints the seconds that it takes
    worker.py list ADDRESS CURSOR COUNT        # prints the register of each transaction, and whether it is private
    worker.py submit ADDRESS OPTIONS FILE      # prints the id, the receipt or the error as JSON
    worker.py copy ADDRESS HOW FILE            # copies bodies up to an empty one, by `stream` or `whole`, once FILE.go exists
    worker.py gaps ADDRESS CURSOR HANDLER      # prints gaps and bodies; the handler `prints`, `fails` or is `absent`
    worker.py erasures ADDRESS CURSOR HANDLER  # the same with erasures; prints the status of a refused body, and fails it
    worker.py uncounted ADDRESS CURSOR -       # uses `once` with a driver that does not count changed rows
    worker.py bodies ADDRESS - FILE            # submits the text of FILE in good and bad forms, and prints each result
    worker.py again ADDRESS HOW LAST           # leaves its loop at two events, and enters it again; `single` or in `batches` of one
    worker.py bill ADDRESS WAYS DATABASE       # writes two batches with `once` for each way to fail; see `bill`
    worker.py handle ADDRESS CURSOR OPTIONS    # calls `consume`, and prints `begun|done|failed BODY ATTEMPT` for each event
    worker.py fetch ADDRESS CURSOR OPTIONS     # prints and settles one batch for each of the `rounds`
    worker.py many ADDRESS OPTIONS FILE        # submits the JSON list in FILE with one call, and prints the results as JSON
    worker.py cursor ADDRESS CURSOR TO         # moves the cursor unless TO is `-`, and prints its state; a time is in Unix milliseconds
    worker.py prune ADDRESS CURSOR OPTIONS     # prints the number of deleted records
    worker.py closing ADDRESS - FILE           # waits in four calls, and shuts the client down once FILE exists
    worker.py surviving ADDRESS - FILE         # submits, closes the client once FILE exists, deletes FILE, prints the id
    worker.py measure ADDRESS CALL FILE        # prints the seconds that a call takes for the lines of FILE; see `measure`
    worker.py keys ADDRESS - -                 # submits with keys that are not text, and prints each result

With ASYNC=1, the jobs in worker_handlers.py use `AsyncPeer`.
"""

import contextlib
import io
import itertools
import json
import os
import pathlib
import shutil
import signal
import sqlite3
import sys
import threading
import time
from typing import Any

import worker_handlers
from sorcha import Erasure, Gap, Peer, Receipt, Refused, Submission, Transaction


def work(peer: Peer, cursor: str, options: dict[str, Any]) -> None:
    """The event `slow` takes `seconds`, and then waits while the file `hold` exists.

    The event `bad` fails, as all do while the file `outage` exists; with `leave` by an exception.
    The worker reads in `batches` or singly, with `lease`, `workMax`, `parkAfter` and `backoff`. After `cancel` seconds it is cancelled.
    """
    names = {"lease": "lease", "workMax": "work_max", "parkAfter": "park_after", "backoff": "backoff"}
    given = {name: options[key] for key, name in names.items() if key in options}
    if "cancel" in options:
        signal.signal(signal.SIGALRM, lambda *_: sys.exit())
        signal.setitimer(signal.ITIMER_REAL, options["cancel"])

    def handle(event: Transaction) -> bool:
        body = event.body.decode()
        if body == options.get("slow"):
            print("begun", body, event.attempt)
            time.sleep(options["seconds"])
            while os.path.exists(options.get("hold", "")):
                time.sleep(0.05)
        fails = body == options.get("bad") or os.path.exists(options.get("outage", ""))
        print("failed" if fails else "done", body, event.attempt)
        if fails and options.get("leave"):
            raise RuntimeError("no such customer")
        return not fails

    if options.get("batches"):
        for batch in peer.batches(cursor, "events", **given):
            if not all(map(handle, batch)):
                batch.fail("no such customer")
    for event in peer.subscribe(cursor, "events", **given):
        if not handle(event):
            event.fail("no such customer")


def consume_into_postgres(peer: Peer, cursor: str, url: str) -> None:
    import psycopg

    database = psycopg.connect(url, autocommit=True)
    for batch in peer.batches(cursor, register="events", lease=3, size=200):
        with database.transaction():
            for event in batch.once(database, "%s"):
                database.execute("INSERT INTO handled VALUES (%s)", (event.body.decode(),))
        print(len(batch))


def consume(peer: Peer, cursor: str, path: str) -> None:
    database = sqlite3.connect(path, timeout=60)
    database.execute("CREATE TABLE IF NOT EXISTS handled (event TEXT)")
    for batch in peer.batches(cursor, register="events", lease=3, size=200):
        with database:
            for event in batch.once(database):
                database.execute("INSERT INTO handled VALUES (?)", (event.body.decode(),))
        print(len(batch))


def read(peer: Peer, cursor: str, count: int) -> None:
    began = time.monotonic()
    for batch in peer.batches(cursor, register="bulk"):
        count -= sum(1 for event in batch if event.body)
        if count == 0:
            break
    print(time.monotonic() - began)


def copy(peer: Peer, how: str, path: str) -> None:
    for film in peer.subscribe("archive"):
        if film.size == 0:
            return
        if how == "whole":
            pathlib.Path(path).write_bytes(film.body)
            continue
        with film.open() as body, open(path, "wb") as file:
            while not os.path.exists(f"{path}.go"):
                time.sleep(0.01)
            shutil.copyfileobj(body, file)


def gaps(peer: Peer, cursor: str, handler: str) -> None:
    def handle(gap: Gap) -> None:
        if handler == "fails":
            raise RuntimeError("the archive is away")
        print("gap", gap.first, gap.last)

    for event in peer.subscribe(cursor, "my orders", on_missed=None if handler == "absent" else handle):
        if event.size == 0:
            return
        print(event.body.decode())


def erasures(peer: Peer, cursor: str, handler: str) -> None:
    def handle(erasure: Erasure) -> None:
        if handler == "fails":
            raise RuntimeError("the archive is away")
        print(erasure.id, erasure.register, erasure.signer, round(erasure.issued * 1000), erasure.reason, *erasure.transactions)

    for event in peer.subscribe(cursor, on_erasure=None if handler == "absent" else handle):
        if event.size == 0:
            return
        try:
            print(event.body.decode())
        except Refused as refused:
            print(refused.status)
            event.fail(refused)


def bodies(peer: Peer, path: str) -> None:
    text = pathlib.Path(path).read_text("utf-8")
    written, retried = io.BytesIO(), io.BytesIO(text.encode())
    written.write(text.encode())
    with contextlib.suppress(Refused):
        peer.submit(retried, "news", private=True)
    with open(path, encoding="utf-8") as file, open(path, encoding="latin-1") as other:
        good = [text, memoryview(text.encode()), file, other, io.StringIO(text), retried]
        for kind, values in (("good", good), ("bad", [None, {"item": 7}, [1], 7, pathlib.Path(path), written, file])):
            for value in values:
                try:
                    peer.submit(value)
                    print(kind, "published")
                except (TypeError, ValueError) as error:
                    print(kind, error)


def again(peer: Peer, how: str, last: str) -> None:
    items = iter(peer.batches(how, size=1)) if how == "batches" else peer.subscribe(how)
    while True:
        with contextlib.suppress(TimeoutError):
            for item in items:
                event = item[0] if how == "batches" else item
                if (event.body, event.attempt) == (b"event-1", 1):
                    raise TimeoutError
                if (event.body, event.attempt) == (b"event-2", 1):
                    break
                print(event.body.decode(), event.attempt)
                if event.body.decode() == last:
                    return


def bill(peer: Peer, cursor: str, path: str) -> None:
    """The event 2 fails at its first attempt, in the way that names the cursor. The program commits unless the way is `rollback`.

    It calls `fail` and goes on (`continue`), or ends the loop (`stop`, `rollback`), or rolls back to its own `savepoint`. It calls
    `fail` of the `batch`, or after the commit (`late`). It leaves the loop by `break` after the work, or by an exception (`raise`).
    """
    is_autocommit, way = cursor.startswith("autocommit-"), cursor.removeprefix("autocommit-")
    if path.startswith("postgres:"):
        import psycopg

        database, placeholder = psycopg.connect(path, autocommit=is_autocommit), "%s"
    else:
        database, placeholder = sqlite3.connect(path, isolation_level=None if is_autocommit else ""), "?"
        database.execute("CREATE TABLE IF NOT EXISTS handled (event TEXT)")
    while True:
        with contextlib.suppress(TimeoutError):
            for batch in peer.batches(cursor, backoff=0.001):
                is_first, events = batch[0].attempt == 1, batch.once(database, placeholder)
                for event in list(events) if way in ("stop", "savepoint") else events:
                    fails = event.body == b"2" and is_first
                    if not fails or way == "break":
                        database.execute(f"INSERT INTO handled VALUES ('{cursor} {event.body.decode()}')")
                    elif way == "raise":
                        raise TimeoutError
                    elif way == "savepoint":
                        database.execute("SAVEPOINT own")
                        event.fail("declined")
                        database.execute("ROLLBACK TO SAVEPOINT own")
                    elif way != "late":
                        (batch if way == "batch" else event).fail("declined")
                    if fails and way in ("stop", "rollback", "batch", "break"):
                        break
                (database.rollback if is_first and way == "rollback" else database.commit)()
                if not is_first:
                    return
                if way == "late":
                    batch[2].fail("declined")


def measure(peer: Peer, call: str, path: pathlib.Path) -> None:
    """`submit` and `many` publish the lines. `batches` and `consume` read as many from the register that has the file's name."""
    bodies, cursor, stop = path.read_bytes().splitlines(), os.environ["CURSOR"], threading.Event()
    left = len(bodies)

    def handle(event: Transaction) -> None:
        nonlocal left
        left -= len(event.body) > 0
        if left == 0:
            stop.set()

    began = time.perf_counter()
    if call == "submit":
        for body in bodies:
            peer.submit(body, "orders")
    elif call == "many":
        for result in peer.submit_many([Submission(body, "orders") for body in bodies]):
            assert isinstance(result, Receipt), result
    elif call == "consume":
        peer.consume(cursor, path.name, handler=handle, stop=stop)
    else:
        for batch in peer.batches(cursor, path.name):
            for event in batch:
                handle(event)
            if left == 0:
                break
    print(time.perf_counter() - began)


class UncountedDriver:
    rowcount = -1

    def cursor(self) -> UncountedDriver:
        return self

    def execute(self, *_: object) -> None:
        pass


if __name__ == "__main__":
    job, address, first, second = sys.argv[1:]
    sys.stdout.reconfigure(line_buffering=True)
    if job in worker_handlers.JOBS:
        sys.exit(worker_handlers.run(job, address, first, second))
    peer = Peer.from_env() if address == "env" else Peer(address, os.environ.get("TOKEN"))
    if job == "consume":
        (consume_into_postgres if second.startswith("postgres:") else consume)(peer, first, second)
    elif job == "work":
        work(peer, first, json.loads(second))
    elif job == "read":
        read(peer, first, int(second))
    elif job == "measure":
        measure(peer, first, pathlib.Path(second))
    elif job == "list":
        for event in itertools.islice(peer.subscribe(first), int(second)):
            print(event.register, str(event.private).lower())
    elif job == "copy":
        copy(peer, first, second)
    elif job == "gaps":
        gaps(peer, first, second)
    elif job == "erasures":
        erasures(peer, first, second)
    elif job == "bodies":
        bodies(peer, second)
    elif job == "again":
        again(peer, first, second)
    elif job == "bill":
        for way in first.split(","):
            bill(peer, way, second)
    elif job == "uncounted":
        print(len(list(next(peer.batches(first)).once(UncountedDriver()))))
    else:
        sys.exit(f"there is no job {job}")
