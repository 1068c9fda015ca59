"""An application of the chaos run. src/applications/protocol.rs describes its input and its output."""

import contextlib
import json
import os
import sqlite3
import sys
import threading
import time
import traceback
from typing import Any

import sorcha

REPORT_INTERVAL_SECONDS = 0.5
RESTART_PAUSE_SECONDS = 2
#: A handler holds the lock while it waits for a large body.
LOCK_TIMEOUT_SECONDS = 600

settings = json.loads(os.environ["SETTINGS"])
peer = sorcha.Peer.from_env()
output_lock = threading.Lock()


def report(event: str, **fields: object) -> None:
    with output_lock:
        print(json.dumps({"event": event, **fields}), flush=True)


def open_database() -> sqlite3.Connection:
    database = sqlite3.connect(settings["database"], timeout=LOCK_TIMEOUT_SECONDS)
    database.execute("PRAGMA synchronous = OFF")
    return database


def submit(order: dict[str, Any]) -> None:
    number = order["number"]
    try:
        receipt = peer.submit_with_receipt(
            order["body"],
            order["register"],
            key=f"order-{number}",
            ack=order["ack"],
            private=order["private"],
            patience=settings["patience_seconds"],
            wait=settings["patience_seconds"],
        )
        report("acknowledged", number=number, id=receipt.id)
    except sorcha.Pending as pending:
        report("pending", number=number, id=pending.id)
    except sorcha.Refused as refused:
        report("refused", number=number, message=str(refused))
    except (sorcha.Unavailable, sorcha.CertificateError) as error:
        report("unavailable", number=number, message=str(error))


def consume(cursor: str, registers: list[str]) -> None:
    def handle(order: sorcha.Transaction, database: sqlite3.Connection) -> None:
        marker, failures, _ = order.body.decode().split(" ")
        published_ms = round(order.published * 1000)
        # The row comes first, so that the library has something to roll back.
        database.execute("INSERT INTO work VALUES (?, ?, ?, ?)", (cursor, marker, order.id, published_ms))
        if order.attempt <= int(failures):
            raise ValueError(f"cannot process {marker}")

    def report_gap(gap: sorcha.Gap) -> None:
        length = None if gap.reason else max(gap.last - gap.first + 1, 0)
        report("gap", cursor=cursor, is_final=gap.final, length=length, details=str(gap))

    selection: dict[str, Any] = {"register": registers} if registers else {}
    while True:
        try:
            peer.consume(
                cursor,
                **selection,
                handler=handle,
                database=open_database,
                lease=settings["lease_seconds"],
                park_after=settings["park_after"],
                on_missed=report_gap,
                on_erasure=lambda _: None,
            )
        except (sorcha.Refused, sorcha.Unavailable, sorcha.CertificateError) as error:
            report("stopped", cursor=cursor, message=str(error))
        time.sleep(RESTART_PAUSE_SECONDS)


def report_work() -> None:
    database, reported = open_database(), settings["reported_rows"]
    query = "SELECT rowid, * FROM work WHERE rowid > ? ORDER BY rowid"
    while True:
        for row, cursor, marker, transaction, published_ms in database.execute(query, (reported,)).fetchall():
            report("processed", row=row, cursor=cursor, marker=marker, id=transaction, published_ms=published_ms)
            reported = row
        time.sleep(REPORT_INTERVAL_SECONDS)


def crash(failure: threading.ExceptHookArgs) -> None:
    """Ends the program after an error that the library does not document."""
    traceback.print_exception(failure.exc_type, failure.exc_value, failure.exc_traceback)
    os._exit(1)


def main() -> None:
    threading.excepthook = crash
    with contextlib.closing(open_database()) as database:
        database.execute("PRAGMA journal_mode = WAL")
        database.execute("CREATE TABLE IF NOT EXISTS work (cursor TEXT, marker TEXT, id TEXT, published_ms INT)")
    threading.Thread(target=report_work, daemon=True).start()
    for cursor, registers in settings["cursors"].items():
        threading.Thread(target=consume, args=(cursor, registers), daemon=True).start()
    report("ready")
    for line in sys.stdin:
        threading.Thread(target=submit, args=(json.loads(line),), daemon=True).start()


main()
