"""A batch that a consumer holds: the result of each event, and how the peer is told."""

import logging
import math
import re
import time
from typing import Any

_log = logging.getLogger("sorcha")

# Seconds. It bounds the work that is repeated after a crash, because each extension saves the progress.
EXTEND_PAUSE_MAX = 2.0
# What the peer keeps of a reason.
REASON_CHARS_MAX = 200

# The characters of the peer's parameter `results`.
ACKNOWLEDGED, FAILED, UNSETTLED = b"af-"
# The results that the parameters `processed` and `failed` can express, and the rest.
_COUNTABLE = re.compile(r"(a*)(f*)(.*)")


def choose_extend_pause(seconds: float) -> float:
    return min(seconds / 3, EXTEND_PAUSE_MAX)


class Lease:
    """Any thread may record a result while another one reports."""

    def __init__(self, cursor: str, answer: dict[str, Any], seconds: float) -> None:
        self._cursor, self._seconds = cursor, seconds
        self.batch: str = answer["batch"]
        self.events: list[dict[str, Any]] = answer["events"]
        self.stored_cursor: str = answer.get("cursor", cursor)
        self.duplicate_window_ms: int = answer.get("duplicateWindowMs", 0)
        self.results = bytearray([UNSETTLED]) * len(self.events)
        #: By index, for the failures that the peer does not know yet.
        self.reasons: dict[int, str] = {}
        #: The failed events have failed together, so that any one of them may be the cause.
        self.has_failed_together = False
        #: Once the peer has got `results`, counts would refer to other events.
        self.uses_results = False
        #: The number of events, from the first, that `consume` has handed to its handlers.
        self.begun = 0
        #: How often a peer has refused the final results, because it has not known the batch.
        self.refusals = 0
        self.is_lost = self.is_loss_reported = False
        self.progressed_at = time.monotonic()
        #: When `check_for_stall` has last seen the program run.
        self.watched_at = self.progressed_at
        self.note_extension(self.progressed_at)
        self.schedule_extension()

    def acknowledge(self, index: int) -> None:
        self.results[index], self.progressed_at = ACKNOWLEDGED, time.monotonic()

    def acknowledge_all(self, indexes: range) -> None:
        self.results[indexes.start : indexes.stop], self.progressed_at = b"a" * len(indexes), time.monotonic()

    def fail(self, index: int, reason: str) -> None:
        self.reasons[index] = reason[:REASON_CHARS_MAX]
        self.results[index], self.progressed_at = FAILED, time.monotonic()

    def note_extension(self, began: float) -> None:
        #: After this time another consumer may soon get the batch, so no further event of it is begun.
        self.safe_until = began + self._seconds / 2

    def schedule_extension(self) -> None:
        self.extend_at = time.monotonic() + choose_extend_pause(self._seconds)

    def note_loss(self) -> None:
        self.safe_until, self.extend_at = -math.inf, math.inf
        if not self.is_loss_reported:
            _log.warning("the lease of a batch is lost, so its transactions may come again: cursor %s", self._cursor)
        self.is_lost = self.is_loss_reported = True

    def list_begun(self, with_acknowledged: bool) -> list[str]:
        """By index, the ids of the begun transactions. Gaps, erasures and failures that the peer knows are empty."""

        def is_listed(index: int) -> bool:
            result = self.results[index]
            return result == UNSETTLED or (with_acknowledged if result == ACKNOWLEDGED else index in self.reasons)

        events = enumerate(self.events[: self.begun])
        return [each["id"] if each["event"] == "transaction" and is_listed(index) else "" for index, each in events]

    def encode_progress(self, reason: str | None) -> tuple[dict[str, object], list[int]]:
        """The parameters of an extension, and the failures in them. A request has room for one `reason`."""
        results = self.results.replace(b"f", b"-")
        failures = [index for index, each in self.reasons.copy().items() if each == reason]
        for index in failures:
            results[index] = FAILED
        text = results.decode().rstrip("-")
        if not (self.uses_results or text.strip("a")):
            return {"processed": len(text) - len(text.lstrip("a"))}, []
        self.uses_results = True
        return {"results": text, "reason": reason} if failures else {"results": text or "-"}, failures

    def encode_end(self) -> dict[str, object]:
        """The parameters of a take that end the batch."""
        text = self.results.decode().rstrip("-")
        processed, failed, rest = map(len, _COUNTABLE.findall(text)[0])
        if failed > 1 and not self.has_failed_together:
            failed, rest = 1, rest + failed - 1
        reasons = self.reasons.copy()
        reason = {"reason": reasons[min(reasons)]} if reasons else {}
        if rest or self.uses_results:
            return {"done": self.batch, "results": text or "-", **reason}
        return {"done": self.batch, "processed": processed, "failed": failed, **(reason if failed else {})}
