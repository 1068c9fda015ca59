"""Extends the lease of one batch in the background while the program's own code has the control."""

import time
from collections.abc import Callable

from sorcha.consumer import Consumer
from sorcha.lease import Lease
from sorcha.runtime import TICK
from sorcha.stall_watch import check_for_stall


class LeaseKeeper:
    """Has the consumer's connection until `run` returns."""

    def __init__(self, consumer: Consumer, lease: Lease) -> None:
        self._consumer, self._lease = consumer, lease
        self._signal = consumer.connection.runtime.create_signal()
        self.is_ended = False

    def end(self) -> None:
        self.is_ended = True
        self._signal.notify()

    async def run(self, should_end: Callable[[], bool] = lambda: False) -> None:
        while not self.is_ended and not should_end():
            check_for_stall(self._consumer, self._lease)
            if (left := self._lease.extend_at - time.monotonic()) > 0:
                await self._signal.wait(min(left, TICK))
            else:
                await self._consumer.extend(self._lease)
                # The wait for the peer is no stall.
                self._lease.watched_at = time.monotonic()
        check_for_stall(self._consumer, self._lease)
        self.is_ended = True
