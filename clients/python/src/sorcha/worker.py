"""The consumer behind `consume`, which the peer knows by name."""

import json
import math
import os
import re
import secrets
import socket
import time
from typing import Any
from urllib.parse import urlencode

from sorcha.connection import Connection
from sorcha.consumer import LEAVE_PATIENCE, Consumer, Options
from sorcha.errors import CertificateError, Closed, Refused, Unavailable
from sorcha.lease import REASON_CHARS_MAX, Lease
from sorcha.runtime import Stop
from sorcha.work_queue import WorkQueue

# The peer's limits.
SLOTS_MAX = 100_000
RESUMED_IDS_MAX = 16_000
HOST_NAME_CHARS_MAX = 60
# How often a batch is resumed for results that the peer still does not accept. Guess.
RESUMES_MAX = 3

# A password in a URL or a connection string, which a driver's error may quote. The groups are the text before it.
_PASSWORD = re.compile(
    r"""(://[^\s:/]*:|:(?!//))\S+(?=@)|((?:password|pwd)\s*=\s*)(?:(?:'(?:\\.|[^'\\])*'|"[^"]*"|\{[^}]*\})+|\S+)""",
    re.IGNORECASE,
)


class Worker(Consumer):
    """Resumes a batch that the peer does not know, as after a failover, by listing the transactions it has begun."""

    _conflict_patience = math.inf

    def __init__(self, connection: Connection, options: Options, stop: Stop, queue: WorkQueue) -> None:
        super().__init__(connection, options, stop)
        self.is_ordered = queue.concurrency == 1 and not options.park_after
        self._queue = queue
        self._name = f"{socket.gethostname()[:HOST_NAME_CHARS_MAX]}-{os.getpid()}-{secrets.token_hex(3)}"
        #: The batches on which handlers still work.
        self.running: list[Lease] = []
        #: Why no handler can begin; empty if one can.
        self.problem = ""
        #: No other request is made until `resume` has succeeded.
        self.needs_resume = False
        connection.route.holds_batch = lambda: bool(self._list_held())

    async def resume(self, patience: float) -> None:
        """Finds the peer that serves the cursor, and gets the leases of all held batches back."""
        if leases := self._list_held():
            # The events that no handler has begun come again from the peer.
            self._queue.drop_waiting()
            self.connection.stop = self.stop.for_cleanup()
            try:
                await self.connection.retry(patience, lambda: self._attempt_resume(leases))
            except Refused, CertificateError:
                for lease in leases:
                    lease.note_loss()
            self.finished = [lease for lease in self.finished if not lease.is_lost]
        self.needs_resume = False

    async def _attempt_resume(self, leases: list[Lease]) -> None:
        began = time.monotonic()
        target = self._format_target("resume", len(leases), wants_events=True)
        # A transaction that is left out is only processed again.
        has_room = sum(lease.begun for lease in leases) <= RESUMED_IDS_MAX
        batches = [{"batch": lease.batch, "ids": lease.list_begun(with_acknowledged=has_room)} for lease in leases]
        body = json.dumps({"batches": batches}, separators=(",", ":")).encode()
        answer = await self.connection.json(target, "lost", "Content-Type: application/json\r\n", body)
        for lease in leases:
            if lease.batch in answer["lost"]:
                lease.note_loss()
            else:
                lease.note_extension(began)
                lease.schedule_extension()

    async def _request(self, size: int, patience: float, wait: float) -> dict[str, Any]:
        if self.needs_resume:
            await self.resume(patience)
            if not size and not self.finished:
                return {}
        try:
            # A request without events cannot take a cursor over, so it soon leaves the retries to `resume`.
            answer = await super()._request(size, patience if size else min(patience, LEAVE_PATIENCE), wait)
        except Unavailable as error:
            self._note_outage(error)
            raise
        self.needs_resume |= bool(answer.get("resume"))
        return answer

    def _describe(self, held: int) -> str:
        query = {
            "worker": self._name,
            "slots": min(self._queue.concurrency, SLOTS_MAX),
            "free": min(self._queue.count_free(), SLOTS_MAX),
            "held": held,
        }
        if problem := self.problem:
            query["problem"] = _PASSWORD.sub(r"\1\2***", " ".join(problem.split()))[:REASON_CHARS_MAX]
        return "&" + urlencode(query, errors="replace")

    def _list_held(self) -> list[Lease]:
        """Leaves out a batch without progress, which is no longer extended, until its handlers have ended."""
        renewed = [lease for lease in self.running if lease.extend_at != math.inf]
        return renewed + [lease for lease in self.finished if not lease.is_lost]

    def _note_outage(self, error: Exception) -> None:
        self.needs_resume |= not isinstance(error, Closed)

    def _recovers(self, lease: Lease) -> bool:
        if lease in self.finished:
            lease.refusals += 1
        is_recoverable = lease.refusals <= RESUMES_MAX and not lease.is_loss_reported
        self.needs_resume |= is_recoverable
        return is_recoverable
