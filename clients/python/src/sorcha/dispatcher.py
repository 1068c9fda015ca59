"""The background work of `consume`: keeps the workers supplied with batches, and the peer with their results."""

from __future__ import annotations

import contextlib
import math
import time

from sorcha.body import BodySource
from sorcha.consumer import LEAVE_PATIENCE, Consumer, Options
from sorcha.delivery import Delivery
from sorcha.errors import Unavailable
from sorcha.lease import Lease
from sorcha.pool import Pool
from sorcha.runtime import TICK, Stop
from sorcha.work_queue import QueuedBatch, WorkQueue

# Seconds for which a take may occupy the connection while other leases need it.
BUSY_WAIT = 0.2
# A batch should be about so many seconds of work, so that slow handlers leave transactions to other replicas. Guess.
BATCH_SECONDS = 1.0
# The size of a batch while the speed of the handler is unknown. Guess.
FIRST_SIZE = 32
# As many as the peer leases or retries for one cursor.
REPEATS_MAX = 4000


class Dispatcher:
    """Runs until `end` is called, because handlers need their leases even after a stop."""

    def __init__(self, pool: Pool, options: Options, concurrency: int, stop: Stop) -> None:
        self._pool, self._options, self._concurrency, self._stop = pool, options, concurrency, stop
        self.is_ordered = concurrency == 1 and not options.park_after
        self._consumer = Consumer(pool.connect(), options, stop, self.is_ordered, conflict_patience=math.inf)
        self._consumer.on_repeats = self._remember_processed
        self._signal = pool.runtime.create_signal()
        self.queue = WorkQueue(concurrency, self._signal, stop)
        #: The first error that has ended the consumer.
        self.error: BaseException | None = None
        self._is_ended = False
        self._size = max(FIRST_SIZE, 2 * concurrency)
        #: When the last batch came, and the events that were finished by then.
        self._measurement: tuple[float, int] | None = None
        #: Processed transactions that an older peer delivers again, oldest first.
        self._processed: dict[str, None] = {}

    def abort(self, error: BaseException) -> None:
        self.error = self.error or error
        self._stop.set()

    def end(self) -> None:
        self._is_ended = True
        self._stop.set()
        self._signal.notify()

    async def run(self) -> None:
        try:
            while not self._is_ended:
                try:
                    await self._step()
                except Exception as error:
                    self.abort(error)
                    await self._signal.wait(TICK)
        finally:
            self._stop.set()
            finished, held, _ = self.queue.collect()
            self._consumer.finished += finished + held
            with contextlib.closing(self._consumer.connection):
                await self._consumer.leave()

    async def _step(self) -> None:
        consumer = self._consumer
        if self._stop.is_set():
            self.queue.drop_waiting()
        finished, held, needs_batch = self.queue.collect()
        consumer.finished += finished
        for lease in held:
            # A failure beside a slow handler is sent early, so that its retry does not wait for that handler.
            has_news = needs_batch and lease.reasons and lease.extend_at != math.inf and consumer.supports("results")
            if (has_news or time.monotonic() >= lease.extend_at) and not self._is_ended:
                await consumer.extend(lease)
        with contextlib.suppress(Unavailable):
            if needs_batch and not self._stop.is_set():
                await self._take(has_leases=bool(held))
            elif consumer.finished and (held or not self._stop.is_set()):
                await consumer.report(LEAVE_PATIENCE)
            else:
                await self._signal.wait(TICK)

    async def _take(self, has_leases: bool) -> None:
        patience, wait = (LEAVE_PATIENCE, BUSY_WAIT) if has_leases else (math.inf, math.inf)
        if (lease := await self._consumer.take(self._choose_size(), patience, wait)) is None:
            return
        if self._processed:
            self._skip_processed(lease)
        source = BodySource(self._pool, self._consumer.connection.route.host)
        self._measurement = time.monotonic(), self.queue.finished_count
        self.queue.add(QueuedBatch(lease, Delivery(source, lease.stored_cursor, lease.duplicate_window_ms)))

    def _choose_size(self) -> int:
        if self._measurement is not None:
            (began, count), self._measurement = self._measurement, None
            rate = (self.queue.finished_count - count) / max(time.monotonic() - began, 0.001)
            self._size = max(round(rate * BATCH_SECONDS), self._concurrency)
        return min(self._size, self._options.size)

    def _remember_processed(self, transactions: list[str]) -> None:
        self._processed = dict.fromkeys([*self._processed, *transactions][-REPEATS_MAX:])

    def _skip_processed(self, lease: Lease) -> None:
        for index, event in enumerate(lease.events):
            if event["event"] == "transaction" and event["id"] in self._processed:
                del self._processed[event["id"]]
                lease.acknowledge(index)
