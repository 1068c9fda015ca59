"""Warns when the program has stood still for so long that a lease has expired."""

import time
from collections.abc import Callable, Iterable

from sorcha.consumer import Consumer
from sorcha.lease import Lease, choose_extend_pause

_ASYNC_CAUSE = "the event loop was blocked or the process was paused"
_ASYNC_ADVICE = "run blocking work with asyncio.to_thread"
_BLOCKING_CAUSE = "the process was paused or a long call held the GIL"
_BLOCKING_ADVICE = "run such calls in another process"


class StallWatch:
    """Measures the time between its own checks, because a late extension alone could also be the fault of the peer."""

    def __init__(self, consumer: Consumer) -> None:
        self._connection, self._options = consumer.connection, consumer.options

    def check(self, lease: Lease) -> None:
        """Call it at least as often as the lease is extended, and when the work on the batch ends."""
        now, connection, seconds = time.monotonic(), self._connection, self._options.lease
        stalled, lease.watched_at = now - lease.watched_at, now
        if stalled > seconds:
            is_async = connection.runtime.is_async
            cause, advice = (_ASYNC_CAUSE, _ASYNC_ADVICE) if is_async else (_BLOCKING_CAUSE, _BLOCKING_ADVICE)
            connection.endpoint.warn_rarely(
                f"a lease of cursor {self._options.cursor} has expired, because {cause}",
                f" for about {stalled:.1f} s. Another consumer may have begun the same transactions:"
                f" {advice}, or raise lease ({seconds:g} s)",
            )


class BackgroundStallWatch(StallWatch):
    """For a consumer whose own task waits for the peer most of the time."""

    def __init__(self, consumer: Consumer) -> None:
        super().__init__(consumer)
        self._signal, self._is_ended = consumer.connection.runtime.create_signal(), False

    def end(self) -> None:
        self._is_ended = True
        self._signal.notify()

    async def run(self, list_leases: Callable[[], Iterable[Lease]]) -> None:
        while not self._is_ended:
            for lease in list_leases():
                self.check(lease)
            await self._signal.wait(choose_extend_pause(self._options.lease))
