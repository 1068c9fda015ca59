"""What the transactions of one batch share: where their bodies are, and what the program has said about them."""

import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from sorcha.body import BodySource
from sorcha.once import Once

_log = logging.getLogger("sorcha")


class Delivery:
    """Knows each transaction by its index in the batch. Each way to read a cursor gives `ack` its own meaning."""

    def __init__(
        self, source: BodySource | Callable[[str], Any], cursor: str = "", duplicate_window_ms: int = 0
    ) -> None:
        #: A function stands in for the peer where a program makes its own transactions, as in a test.
        self.source = source
        self.cursor, self.duplicate_window_ms = cursor, duplicate_window_ms
        #: The reasons that the program has given, and the last one.
        self.failures: dict[int, str] = {}
        self.failure: str | None = None
        #: The peer has answered that these bodies are erased.
        self.erased: set[int] = set()
        #: The calls of `once` with these transactions.
        self.onces: list[Once] = []

    def __reduce__(self) -> tuple[object, ...]:
        """A copy for another process can only read."""
        return Delivery, (self.source, self.cursor, self.duplicate_window_ms)

    def acknowledge(self, index: int) -> None:
        """Does nothing in `consume`, where the end of the handler decides."""

    def fail(self, index: int, reason: str) -> None:
        self.failures[index] = self.failure = reason


def format_reason(reason: object) -> str:
    return repr(reason) if isinstance(reason, BaseException) else str(reason)


def log_failure(
    cursor: str, events: Sequence[Mapping[str, Any]], reason: str, error: BaseException | None = None
) -> None:
    # The reason may quote a private body, and an erasure does not reach the log.
    if any(event.get("private") for event in events):
        reason, error = "(private)", None
    text = "transactions have failed, and come again: cursor %s, count %d, reason: %s"
    _log.warning(text, cursor, len(events), reason, exc_info=error)
