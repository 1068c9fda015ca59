"""Takes the batches of a cursor, and acknowledges each with the next take."""

from __future__ import annotations

import functools
import http.client
import itertools
import logging
import math
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

from sorcha.connection import FAILOVER_PERIOD, FAILOVER_WAIT, Connection, Refused, Unavailable
from sorcha.endpoint import Endpoint
from sorcha.lease import Lease, cursor_path
from sorcha.transaction import Batch, Delivery, Erasure, Gap, Missed, Transaction

_log = logging.getLogger("sorcha")

# Seconds for which a peer without failover waits for the first transaction of a batch.
TAKE_WAIT = 20
# Seconds for which a consumer that ends tries to return its batch.
LEAVE_PATIENCE = 1
# Seconds that the peer may take to read a part of a body from its disk. Guess.
BODY_WAIT = 5
_TOO_OLD = "this peer is older than 0.2.0 and reports no erasures: upgrade it"


@dataclass(frozen=True)
class Options:
    """The arguments of `Peer.batches`."""

    cursor: str
    registers: list[str]
    start: str
    on_missed: Callable[[Gap], object] | None
    lease: float
    size: int
    work_max: float
    park_after: int
    backoff: float
    on_erasure: Callable[[Erasure], object] | None


class Consumer:
    """One of the consumers of a cursor."""

    def __init__(self, endpoint: Endpoint, options: Options) -> None:
        self._connection, self._options = Connection(endpoint), options
        query: dict[str, Any] = {
            "register": options.registers,
            "from": options.start,
            "lease": round(options.lease * 1000),
        }
        if options.park_after:
            query |= {"parkAfter": options.park_after, "backoff": round(options.backoff * 1000)}
        if options.on_erasure is not None:
            query["erasures"] = "true"
        self._take_path = f"{cursor_path(options.cursor)}/take?{urlencode(query, doseq=True)}"
        #: That of the last batch; `None` if it was empty.
        self._lease: Lease | None = None

    def run(self, run_max: int) -> Generator[Batch, None, None]:
        """Yields runs of at most `run_max` transactions, for ever."""
        options = self._options
        try:
            while True:
                answer = self._take(options.size, math.inf)
                if answer["events"]:
                    self._lease = Lease(self._connection, options.cursor, answer, options.lease, options.work_max)
                    yield from self._process(answer, self._lease, run_max)
                    self._lease.stop()
        finally:
            self._leave()

    def _take(self, size: int, patience: float) -> dict[str, Any]:
        connection, lease = self._connection, self._lease
        wait = 0 if size == 0 else FAILOVER_WAIT if connection.endpoint.tls else TAKE_WAIT
        path = f"{self._take_path}&wait={round(wait * 1000)}&max={size}{lease.done() if lease else ''}"

        def attempt() -> dict[str, Any]:
            take_over = "&takeOver=true" if connection.takes_over and size else ""
            return connection.json("POST", path + take_over, "events", wait=wait)

        try:
            answer = connection.retry(patience, attempt)
        except Refused as refused:
            if refused.status == 400 and "parameter 'erasures'" in str(refused):
                raise Refused(refused.status, _TOO_OLD) from None
            raise
        except (KeyboardInterrupt, SystemExit):
            if lease:
                # The peer has probably got the acknowledgement, and will refuse a second one.
                lease.is_reported = True
            raise
        if lease and not answer.get("acknowledged"):
            lease.report_loss()
        if answer.get("warning"):
            connection.endpoint.warn_rarely(answer["warning"])
        self._lease = None
        return answer

    def _process(self, answer: dict[str, Any], lease: Lease, run_max: int) -> Generator[Batch, None, None]:
        options, events, begin = self._options, answer["events"], 0
        open_body = functools.partial(_open_body, self._connection.endpoint, self._connection.host)
        while begin < len(events):
            run = list(
                itertools.takewhile(lambda each: each["event"] == "transaction", events[begin : begin + run_max])
            )
            if run:
                delivery = Delivery(open_body, answer.get("cursor", options.cursor), answer.get("duplicateWindowMs", 0))
                lease.failed, has_left = len(run), True
                try:
                    yield Batch([Transaction(event, delivery) for event in run])
                    has_left = False
                finally:
                    delivery.finish(has_left)
                    lease.reason = "the consumer has left its loop" if delivery.failure is None else delivery.failure
                    # An erased transaction is processed whatever the caller reports: no attempt can succeed.
                    if is_skipped := delivery.is_erased and len(run) == 1:
                        lease.advance(1)
                if is_skipped:
                    return
                if delivery.failure is not None:
                    text = "transactions have failed, and come again: cursor %s, count %d, reason: %s"
                    # The reason may quote a private body, and an erasure does not reach the log.
                    is_private = any(event.get("private") for event in run)
                    _log.warning(text, options.cursor, len(run), "(private)" if is_private else delivery.failure)
                    time.sleep(0 if options.park_after else options.backoff)
                    return
            elif events[begin]["event"] == "erasure":
                _report_erasure(events[begin], options.on_erasure)
            else:
                _report(_parse_gap(events[begin]), options.on_missed)
            lease.advance(len(run) or 1)
            begin += len(run) or 1
            if lease.is_at_risk():
                # The rest is asked for again, so that two consumers do not work on it.
                return

    def _leave(self) -> None:
        """Returns what is not processed, which then goes to another consumer at once instead of after the lease."""
        if lease := self._lease:
            lease.stop()
            try:
                self._take(0, LEAVE_PATIENCE)
            except Exception:
                lease.report_loss()
        self._connection.close()


def _open_body(endpoint: Endpoint, host: str, transaction: str) -> http.client.HTTPResponse:
    # The answer owns the connection, and closes it.
    connection, path = Connection(endpoint, host), f"/v1/transactions/{transaction}/body"

    def attempt() -> http.client.HTTPResponse:
        try:
            return connection.send("GET", path, headers={"Connection": "close"}, wait=BODY_WAIT)
        except Refused as refused:
            if refused.status == 404:
                # Another peer than the one that delivered the transaction may not have it yet.
                raise Unavailable(str(refused)) from refused
            raise

    try:
        return connection.retry(FAILOVER_PERIOD if endpoint.tls else 0, attempt)
    except Unavailable as error:
        if isinstance(error.__cause__, Refused):
            raise error.__cause__ from None
        raise


def _report_erasure(event: dict[str, Any], on_erasure: Callable[[Erasure], object] | None) -> None:
    if on_erasure is None:
        _log.warning("erasure %s is skipped: pass on_erasure in all consumers of the cursor", event["id"])
        return
    issued, transactions = event["issuedUnixMs"] / 1000, tuple(event["transactions"])
    on_erasure(Erasure(event["id"], event["register"], event["signer"], issued, event["reason"], transactions))


def _parse_gap(event: dict[str, Any]) -> Gap:
    if event["event"] == "gap":
        return Gap(event["from"], event["to"], None, True)
    numbers = event["fromSequence"], event["toSequence"]
    return Gap(*numbers, event["origin"], event["removed"], event.get("register") or None)


def _report(gap: Gap, on_missed: Callable[[Gap], object] | None) -> None:
    if on_missed is not None:
        on_missed(gap)
    elif gap.final:
        raise Missed(gap)
    else:
        _log.warning("delayed, and perhaps lost: %s", gap)
