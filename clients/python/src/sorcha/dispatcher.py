"""The background work of `consume`: keeps the handlers supplied with batches, and the peer with their results."""

import contextlib
import math
import time

from sorcha.body import BodySource
from sorcha.consumer import LEAVE_PATIENCE, Options
from sorcha.delivery import Delivery
from sorcha.errors import Unavailable
from sorcha.lease import choose_extend_pause
from sorcha.pool import Pool
from sorcha.runtime import TICK, Signal, Stop
from sorcha.stall_watch import check_for_stall
from sorcha.work_queue import QueuedBatch, WorkQueue
from sorcha.worker import Worker

# Seconds for which a take may occupy the connection while other leases need it.
BUSY_WAIT = 0.2


class Dispatcher:
    """Runs until `end` is called, because handlers need their leases even after a stop."""

    def __init__(self, pool: Pool, options: Options, concurrency: int, stop: Stop) -> None:
        self._pool, self._options, self._stop = pool, options, stop
        self._signal = pool.runtime.create_signal()
        self.queue = WorkQueue(concurrency, self._signal, stop)
        self.worker = Worker(pool.connect(), options, stop, self.queue)
        #: The first error that has ended the consumer.
        self.error: BaseException | None = None
        self._is_ended = False

    def abort(self, error: BaseException) -> None:
        self.error = self.error or error
        self._stop.set()

    def end(self) -> None:
        self._is_ended = True
        self._stop.set()
        self._signal.notify()

    async def run(self) -> None:
        ended = self._pool.runtime.create_signal()
        watching = self._pool.runtime.spawn("sorcha-watch", self._watch_for_stalls(ended))
        try:
            while not self._is_ended:
                try:
                    await self._step()
                except Exception as error:
                    self.abort(error)
                    await self._signal.wait(TICK)
        finally:
            self.end()
            ended.notify()
            self._collect()
            self.worker.finished += [lease for lease in self.worker.running if not lease.is_lost]
            self.worker.running = []
            with contextlib.closing(self.worker.connection):
                await self.worker.leave()
            await watching.join()

    async def _watch_for_stalls(self, ended: Signal) -> None:
        """Has a task of its own, because `run` waits for the peer most of the time."""
        while not self._is_ended:
            for lease in self.worker.running:
                check_for_stall(self.worker, lease)
            await ended.wait(choose_extend_pause(self._options.lease))

    def _collect(self) -> bool:
        """Tells the worker which batches are finished. Returns whether a handler needs a further batch."""
        finished, self.worker.running, needs_batch = self.queue.collect()
        for lease in finished:
            check_for_stall(self.worker, lease)
        self.worker.finished += [lease for lease in finished if not lease.is_lost]
        return needs_batch

    async def _step(self) -> None:
        worker = self.worker
        if self._stop.is_set():
            self.queue.drop_waiting()
        needs_batch = self._collect()
        for lease in worker.running:
            # A failure beside a slow handler is sent early, so that its retry does not wait for that handler.
            has_news = needs_batch and lease.reasons and lease.extend_at != math.inf
            if (has_news or time.monotonic() >= lease.extend_at) and not self._is_ended and not worker.needs_resume:
                await worker.extend(lease)
        with contextlib.suppress(Unavailable):
            if worker.needs_resume:
                await worker.resume(LEAVE_PATIENCE)
            elif needs_batch and not self._stop.is_set():
                await self._take()
            elif worker.finished and (worker.running or not self._stop.is_set()):
                await worker.report(LEAVE_PATIENCE)
            else:
                await self._signal.wait(TICK)

    async def _take(self) -> None:
        patience, wait = (LEAVE_PATIENCE, BUSY_WAIT) if self.worker.running else (math.inf, math.inf)
        if (lease := await self.worker.take(self._options.size, patience, wait)) is None:
            return
        source = BodySource(self._pool, self.worker.connection.route.host)
        self.queue.add(QueuedBatch(lease, Delivery(source, lease.stored_cursor, lease.duplicate_window_ms)))
