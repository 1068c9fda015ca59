"""A batch that a consumer works on, and the thread that extends its lease."""

from __future__ import annotations

import logging
import sys
import threading
import time
from typing import Any
from urllib.parse import quote, urlencode

from sorcha.connection import CertificateError, Connection, Refused, Unavailable

_log = logging.getLogger("sorcha")

# Seconds. It bounds the work that is repeated after a crash, because each extension saves the progress.
EXTEND_PAUSE_MAX = 2.0
# What the peer keeps of a reason.
REASON_CHARS_MAX = 200


def cursor_path(cursor: str) -> str:
    return f"/v1/cursors/{quote(cursor, safe='')}"


class Lease:
    """Is extended in the background, which has the connection until `stop` returns."""

    def __init__(
        self, connection: Connection, cursor: str, answer: dict[str, Any], seconds: float, work_max: float
    ) -> None:
        self._connection, self._cursor, self._seconds, self._work_max = connection, cursor, seconds, work_max
        self._batch: str = answer["batch"]
        # Peers before 0.2.0 refuse `failed` and `reason`.
        self._counts_attempts = any("attempt" in event for event in answer["events"])
        self._processed = 0
        self._extended = self._progressed = time.monotonic()
        #: How many events after the processed ones have failed if the work ends now, and why.
        self.failed, self.reason = 0, ""
        self.is_reported = False
        self._stopping = threading.Event()
        # Reentrant, because the garbage collector may end the consumer in any thread.
        self._extending = threading.RLock()
        threading.Thread(target=self._keep, name="sorcha-lease", daemon=True).start()

    def advance(self, events: int) -> None:
        self._processed += events
        self._progressed, self.failed = time.monotonic(), 0

    def is_at_risk(self) -> bool:
        """Whether it is lost, or was not extended in time."""
        return time.monotonic() - self._extended > self._seconds / 2

    def stop(self) -> None:
        self._stopping.set()
        # At the exit of Python the thread does not run any more.
        if self._extending.acquire(blocking=not sys.is_finalizing()):
            self._extending.release()

    def done(self) -> str:
        """The parameters of a take that acknowledge the batch."""
        query: dict[str, object] = {"done": self._batch, "processed": self._processed}
        if self._counts_attempts:
            query["failed"] = self.failed
            if self.failed:
                query["reason"] = self.reason[:REASON_CHARS_MAX]
        return "&" + urlencode(query, errors="replace")

    def report_loss(self) -> None:
        if not self.is_reported:
            _log.warning("the lease of a batch is lost, so its transactions may come again: cursor %s", self._cursor)
        self.is_reported = True

    def _keep(self) -> None:
        while not self._stopping.wait(min(self._seconds / 3, EXTEND_PAUSE_MAX)):
            with self._extending:
                if self._stopping.is_set() or not self._extend():
                    return

    def _extend(self) -> bool:
        """Returns whether to extend again."""
        began = time.monotonic()
        if began - self._progressed > self._work_max:
            _log.warning("the lease is no longer extended, because the work makes no progress: cursor %s", self._cursor)
            return False
        query = urlencode({"batch": self._batch, "lease": round(self._seconds * 1000), "processed": self._processed})
        path, connection = f"{cursor_path(self._cursor)}/extend?{query}", self._connection
        try:
            is_extended = bool(connection.retry(0, lambda: connection.json("POST", path, "extended"))["extended"])
        except Unavailable:
            return True
        except Refused as refused:
            if refused.status in (401, 404):
                # The token may be renewed. At a peer before 0.2.0, the lease runs to its end.
                return refused.status == 401
            is_extended = False
        except CertificateError:
            is_extended = False
        self._extended = began if is_extended else float("-inf")
        if not is_extended:
            self.report_loss()
        return is_extended
