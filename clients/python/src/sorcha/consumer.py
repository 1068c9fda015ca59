"""The requests of one consumer of a cursor: it takes batches, extends their leases, and reports their results."""

import contextlib
import logging
import math
import time
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import urlencode

from sorcha.arriving_batch import ArrivingBatch
from sorcha.connection import FAILOVER_WAIT, Connection
from sorcha.cursor import cursor_path
from sorcha.duration import Duration, format_duration, to_seconds
from sorcha.errors import REQUEST_ERRORS, CertificateError, Closed, Refused, Unavailable
from sorcha.lease import Lease
from sorcha.notices import Erasure, Gap
from sorcha.route import STANDBY_PAUSE, is_filter_conflict
from sorcha.runtime import Stop, pause

_log = logging.getLogger("sorcha")

# Seconds for which a peer without failover waits for the first transaction of a batch. A reverse proxy may give up
# after 15 s, as Envoy does by default.
TAKE_WAIT = 10
# Seconds for which a consumer that ends tries to return its batch.
LEAVE_PATIENCE = 1
# The peer counts consumers with another filter for 5 s after they have gone.
CONFLICT_PATIENCE = 10


NOT_GIVEN = sentinel("NOT_GIVEN")
#: One name or pattern, or several.
type Names = str | Iterable[str] | NOT_GIVEN


class Selection:
    """The registers to read, by name and by pattern. Without either, all are read."""

    def __init__(self, register: Names, register_patterns: Names) -> None:
        self.registers = _list_values("the register", register)
        self.patterns = _list_values("register_patterns", register_patterns)
        is_given = register is not NOT_GIVEN or register_patterns is not NOT_GIVEN
        if is_given and not self.registers and not self.patterns:
            raise ValueError("the list of registers is empty: name a register, or leave the argument out to read all")


class Options:
    """The arguments that all ways to read a cursor have. Its durations are seconds."""

    def __init__(
        self,
        cursor: str,
        selection: Selection,
        start: str,
        on_missed: Callable[[Gap], object] | None,
        lease: Duration,
        size: int,
        work_max: Duration,
        park_after: int,
        backoff: Duration,
        on_erasure: Callable[[Erasure], object] | None,
    ) -> None:
        self.cursor = cursor
        self.selection = selection
        self.start = start
        self.on_missed = on_missed
        self.lease = to_seconds(lease)
        self.size = size
        self.work_max = to_seconds(work_max)
        self.park_after = park_after
        self.backoff = to_seconds(backoff)
        self.on_erasure = on_erasure


def _list_values(argument: str, values: Names) -> list[str]:
    if values is NOT_GIVEN:
        return []
    if values is None:
        raise TypeError(f"{argument} is None: name one, or leave the argument out")
    return [values] if isinstance(values, str) else list(values)


class Consumer:
    """Uses one connection for everything, because only the peer that has leased a batch knows it."""

    is_ordered = False
    _conflict_patience: float = CONFLICT_PATIENCE

    def __init__(self, connection: Connection, options: Options, stop: Stop) -> None:
        self.connection, self.options, self.stop = connection, options, stop
        #: Since when takes find consumers with another filter; 0 if the last one has not.
        self.conflict_since = 0.0
        #: Batches on which the work has ended, and whose results the peer has not confirmed.
        self.finished: list[Lease] = []
        query: dict[str, Any] = {
            "register": options.selection.registers,
            "registerPattern": options.selection.patterns,
            "from": options.start,
            "lease": format_duration(options.lease),
        }
        if options.park_after:
            query |= {"parkAfter": options.park_after, "backoff": format_duration(options.backoff)}
        if options.on_erasure is not None:
            query["erasures"] = "true"
        self._query = urlencode(query, doseq=True)

    async def take(self, size: int, patience: float, wait: float = math.inf) -> Lease | None:
        """Reports the finished batches, and leases the next one. `None`: nothing has come, so ask again."""
        connection = self.connection
        # The take may leave a peer that is alone, so that peer gets its results first.
        await self.report(patience, keeps=0 if connection.is_alone else 1)
        connection.stop, wait = self.stop, min(wait, FAILOVER_WAIT if connection.endpoint.tls else TAKE_WAIT)
        try:
            answer = await self._request(size, patience, wait)
        except Refused as refused:
            self.conflict_since = self.conflict_since or time.monotonic()
            if not is_filter_conflict(refused) or time.monotonic() - self.conflict_since > self._conflict_patience:
                raise
            connection.endpoint.warn_rarely(f"the consumer waits for cursor {self.options.cursor}", f": {refused}")
            await pause(connection.runtime, min(STANDBY_PAUSE, patience), self.stop)
            return None
        self.conflict_since, connection.route.awaited_host = 0.0, connection.route.host
        return Lease(self.options.cursor, answer, self.options.lease) if answer["events"] else None

    async def report(self, patience: float, keeps: int = 0) -> None:
        """Reports the finished batches, except for the last `keeps`."""
        while len(self.finished) > keeps:
            self.connection.stop = self.stop.for_cleanup()
            try:
                await self._request(0, patience, 0)
            except Refused, CertificateError:
                # The next take finds a fit peer, or raises this error.
                self.finished.pop(0).note_loss()

    async def leave(self) -> None:
        """Returns what is not processed, which then goes to another consumer at once instead of after the lease."""
        try:
            await self.report(LEAVE_PATIENCE)
        except Exception:
            while self.finished:
                self.finished.pop().note_loss()

    async def extend(self, lease: Lease) -> None:
        """Also saves the progress, and sets the time of the next extension."""
        lease.schedule_extension()
        if time.monotonic() - lease.progressed_at > self.options.work_max:
            text = "the lease is no longer extended, because the work makes no progress: cursor %s"
            _log.warning(text, self.options.cursor)
            lease.extend_at = math.inf
            return
        # An ordered consumer returns a failed transaction together with the later ones.
        reasons = [] if self.is_ordered else list(lease.reasons.values())
        self.connection.stop = self.stop.for_cleanup()
        try:
            is_kept = await self._send_progress(lease, reasons[0] if reasons else None) or self._recovers(lease)
        except (Unavailable, ValueError) as error:
            self._note_outage(error)
            return
        except (Refused, CertificateError) as error:
            # The token may be renewed before the next extension.
            is_kept = isinstance(error, Refused) and error.status == 401
        if not is_kept:
            lease.note_loss()

    async def _send_progress(self, lease: Lease, reason: str | None) -> bool:
        """Returns whether the peer has extended the lease."""

        async def attempt() -> bool:
            began = time.monotonic()
            progress, failures = lease.encode_progress(reason)
            query = {"batch": lease.batch, "lease": format_duration(self.options.lease), **progress}
            target = f"POST {cursor_path(self.options.cursor)}/extend?{urlencode(query, errors='replace')}"
            answer = await self.connection.json(target, "extended")
            if answer["extended"]:
                for index in failures:
                    del lease.reasons[index]
                lease.note_extension(began)
            return bool(answer["extended"])

        return await self.connection.retry(0, attempt, stays=True)

    async def _send_reasons(self, lease: Lease) -> None:
        """Sends all reasons but one ahead, so that a transaction is never parked with the reason of another."""
        try:
            for reason in list(dict.fromkeys(lease.reasons.values()))[1:]:
                if not await self._send_progress(lease, reason):
                    return
        except REQUEST_ERRORS:
            return

    async def _request(self, size: int, patience: float, wait: float) -> dict[str, Any]:
        connection, lease = self.connection, self.finished[0] if self.finished else None
        if lease is not None and self.options.park_after:
            await self._send_reasons(lease)
        try:
            answer = await connection.retry(patience, lambda: self._attempt(lease, size, wait), stays=size == 0)
        except KeyboardInterrupt, SystemExit, Closed:
            if lease is not None and size and not connection.route.failing_since:
                # The peer has probably got the results, and will refuse them the second time.
                lease.is_loss_reported = True
            raise
        if lease is not None and (answer.get("acknowledged") or not self._recovers(lease)):
            self.finished.remove(lease)
            if not answer.get("acknowledged"):
                lease.note_loss()
        if answer.get("warning"):
            connection.endpoint.warn_rarely(answer["warning"])
        return answer

    async def _attempt(self, lease: Lease | None, size: int, wait: float) -> dict[str, Any]:
        held = [each.batch for each in self._list_held() if each is not lease]
        target = f"{self._format_target('take', len(held), size > 0)}&wait={format_duration(wait)}&max={size}"
        if lease is not None:
            target += "&" + urlencode(lease.encode_end(), errors="replace")
        batch = ArrivingBatch(self.connection, self.options.cursor, self.options.lease, held)
        with contextlib.closing(batch):
            return await self.connection.json(
                target, "events", wait=wait, is_long_poll=size > 0, on_part=batch.note_part
            )

    def _format_target(self, route: str, held: int, wants_events: bool) -> str:
        target = f"POST {cursor_path(self.options.cursor)}/{route}?{self._query}{self._describe(held)}"
        if wants_events and self.is_ordered:
            target += "&ordered=true"
        if wants_events and self.connection.route.takes_over:
            target += "&takeOver=true"
        return target

    def _describe(self, held: int) -> str:
        """The parameters with which a `Worker` names itself and its load."""
        return ""

    def _list_held(self) -> list[Lease]:
        """The batches that this consumer keeps during a take. Only a `Worker` works on several at once."""
        return []

    def _note_outage(self, error: Exception) -> None:
        """An extension has got no answer. An anonymous consumer just waits for the time of the next one."""

    def _recovers(self, lease: Lease) -> bool:
        """The peer does not know this batch. Returns whether the consumer will ask for it back, as a `Worker` can."""
        return False
