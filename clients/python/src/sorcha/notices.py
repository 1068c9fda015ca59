"""The events of a batch that are not transactions: gaps and erasures."""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from sorcha.callbacks import complete

_log = logging.getLogger("sorcha")


@dataclass(frozen=True)
class Gap:
    """Transactions that are not delivered at their place.

    Without `origin`, `first` and `last` are positions at this peer, which has removed what was there. With it they are
    numbers of that origin.
    """

    first: int
    last: int
    origin: str | None
    #: They will not come any more.
    final: bool
    #: The register within which the origin's numbers count; `None`: all open registers share them.
    register: str | None = None
    #: Why they were not delivered, if retention is not the cause.
    reason: str | None = None


@dataclass(frozen=True)
class Erasure:
    """The order of a private register's owner to erase the bodies of transactions. It may come more than once."""

    #: 16 hexadecimal digits, the same at every peer.
    id: str
    register: str
    #: The SPIFFE URI of the owner or the operator.
    signer: str
    #: Seconds since 1970, by the clock of its signer.
    issued: float
    reason: str
    #: The ids of the transactions, also of those that this cursor has never delivered.
    transactions: tuple[str, ...]


class Missed(Exception):
    """Transactions were removed before this subscriber read them."""

    def __init__(self, gap: Gap) -> None:
        which = f"numbers of {gap.origin}" if gap.origin else "positions"
        which = f"{which} {gap.first} to {gap.last}"
        cause = f"were not all delivered ({gap.reason})" if gap.reason else "were removed before they were read"
        super().__init__(f"{which} {cause}: pass on_missed to continue without them")
        self.gap = gap

    def __reduce__(self) -> tuple[object, ...]:
        """A `multiprocessing.Pool` hangs if it cannot unpickle the error of a task."""
        return type(self), (self.gap,), vars(self)


async def handle_notice(
    event: dict[str, Any],
    on_missed: Callable[[Gap], object] | None,
    on_erasure: Callable[[Erasure], object] | None,
    is_async: bool,
) -> None:
    """The event may be acknowledged if this returns."""
    if event["event"] == "erasure":
        if on_erasure is None:
            _log.warning("erasure %s is skipped: pass on_erasure in all consumers of the cursor", event["id"])
        else:
            issued, transactions = event["issuedUnixMs"] / 1000, tuple(event["transactions"])
            erasure = Erasure(event["id"], event["register"], event["signer"], issued, event["reason"], transactions)
            await complete("on_erasure", on_erasure(erasure), is_async)
        return
    gap = _parse_gap(event)
    if on_missed is not None:
        await complete("on_missed", on_missed(gap), is_async)
    elif gap.final:
        raise Missed(gap)
    else:
        _log.warning("delayed, and perhaps lost: %s", gap)


def _parse_gap(event: dict[str, Any]) -> Gap:
    if event["event"] == "gap":
        return Gap(event["from"], event["to"], None, True, reason=event.get("reason") or None)
    numbers = event["fromSequence"], event["toSequence"]
    return Gap(*numbers, event["origin"], event["removed"], event.get("register") or None)
