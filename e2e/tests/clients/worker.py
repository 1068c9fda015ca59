"""Publishes events, or writes each of them once into a database. Any of these processes may be killed at any time.

    worker.py publish ADDRESS STATE COUNT
    worker.py consume ADDRESS CURSOR DATABASE
    worker.py read ADDRESS CURSOR COUNT  # prints the seconds that it takes
    worker.py list ADDRESS CURSOR COUNT  # prints the register of each transaction, and whether it is private
    worker.py report - - DATABASE        # how many were written, and how many different ones
"""

import contextlib
import itertools
import pathlib
import shutil
import sqlite3
import sys
import tempfile
import time

from sorcha import Peer


def publish(peer: Peer, state: pathlib.Path, count: int) -> None:
    text = state.read_text() if state.exists() else ""
    for number in range(int(text or 0), count):
        event = f"{state.name}-{number}"
        peer.submit(event.encode(), register="events", key=event)
        # A kill must not leave an empty file.
        fresh = state.with_suffix(".new")
        fresh.write_text(str(number + 1))
        fresh.replace(state)


def consume(peer: Peer, cursor: str, path: str) -> None:
    database = sqlite3.connect(path, timeout=60)
    database.execute("CREATE TABLE IF NOT EXISTS handled (event TEXT)")
    for batch in peer.batches(cursor, register="events", lease=3, size=200):
        with database:
            for event in batch.once(database):
                database.execute("INSERT INTO handled VALUES (?)", (event.body.decode(),))


def read(peer: Peer, cursor: str, count: int) -> None:
    began = time.monotonic()
    for batch in peer.batches(cursor, register="bulk"):
        count -= sum(1 for event in batch if event.body)
        if count == 0:
            break
    print(time.monotonic() - began)


def report(path: pathlib.Path) -> None:
    # The SQLite of worker.mjs has locks of its own. A reader of the original files would take a running commit for a crashed one, and
    # roll it back.
    with tempfile.TemporaryDirectory() as directory:
        for suffix in ("", "-journal", "-wal"):
            with contextlib.suppress(FileNotFoundError):
                shutil.copy(f"{path}{suffix}", directory)
        copy = sqlite3.connect(pathlib.Path(directory, path.name))
        print(*copy.execute("SELECT count(*), count(DISTINCT event) FROM handled").fetchone())


if __name__ == "__main__":
    job, address, first, second = sys.argv[1:]
    if job == "publish":
        publish(Peer(address), pathlib.Path(first), int(second))
    elif job == "consume":
        consume(Peer(address), first, second)
    elif job == "read":
        read(Peer(address), first, int(second))
    elif job == "list":
        for event in itertools.islice(Peer(address).subscribe(first), int(second)):
            print(event.register, str(event.private).lower())
    else:
        report(pathlib.Path(second))
