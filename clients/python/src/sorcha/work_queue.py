"""The events that `consume` has leased, and which of them a worker may begin next."""

import collections
import threading
import time

from sorcha.delivery import Delivery
from sorcha.lease import Lease
from sorcha.runtime import Signal, Stop


class QueuedBatch:
    """A lease, and how far the workers are with it."""

    def __init__(self, lease: Lease, delivery: Delivery) -> None:
        self.lease, self.delivery = lease, delivery
        #: The indexes of the events that no worker has begun.
        self.waiting = collections.deque(range(len(lease.events)))
        self.running = 0


class WorkQueue:
    """Hands out events in order. A gap or an erasure runs while nothing else does."""

    def __init__(self, concurrency: int, dispatcher: Signal, stop: Stop) -> None:
        self.concurrency, self._dispatcher, self._stop = concurrency, dispatcher, stop
        self._lock = threading.Lock()
        #: Only the last one has waiting events.
        self._batches: list[QueuedBatch] = []
        self._idle: list[Signal] = []
        self._running = 0
        self._is_exclusive = False

    def add(self, batch: QueuedBatch) -> None:
        with self._lock:
            self._batches.append(batch)
            self._wake_workers(len(batch.waiting))

    def exchange(self, worker: Signal, previous: QueuedBatch | None) -> tuple[QueuedBatch, int] | None:
        """Ends a worker's event of `previous`, and gives it the next. After `None` the worker waits for its signal."""
        with self._lock:
            if previous is not None:
                self._end_event(previous)
            if self._batches and (batch := self._batches[-1]).waiting and not self._is_exclusive:
                is_transaction = batch.lease.events[batch.waiting[0]]["event"] == "transaction"
                if self._stop.is_set() or time.monotonic() > batch.lease.safe_until:
                    # The rest returns to the peer, so that two consumers do not work on it.
                    batch.waiting.clear()
                elif is_transaction or not self._running:
                    self._is_exclusive = not is_transaction
                    self._running += 1
                    batch.running += 1
                    if self._idle:
                        self._note_busy(worker, is_last_event=len(batch.waiting) == 1)
                    index = batch.waiting.popleft()
                    batch.lease.begun = index + 1
                    return batch, index
            if worker not in self._idle:
                self._idle.append(worker)
                self._dispatcher.notify()
            return None

    def drop_waiting(self) -> None:
        """Leaves the events that no worker has begun to the next consumer."""
        with self._lock:
            for batch in self._batches:
                batch.waiting.clear()
            if self._stop.is_set():
                self._wake_workers(self.concurrency)

    def count_free(self) -> int:
        return self.concurrency - self._running

    def collect(self) -> tuple[list[Lease], list[Lease], bool]:
        """Removes the finished leases. Returns them, the others, and whether a worker needs a further batch."""
        with self._lock:
            finished = [each.lease for each in self._batches if not each.running and not each.waiting]
            self._batches = [each for each in self._batches if each.running or each.waiting]
            is_busy = self._running == self.concurrency or self._is_exclusive
            has_waiting = any(each.waiting for each in self._batches)
            return finished, [each.lease for each in self._batches], not is_busy and not has_waiting

    def _note_busy(self, worker: Signal, is_last_event: bool) -> None:
        # The worker may have woken up by itself.
        if worker in self._idle:
            self._idle.remove(worker)
        if is_last_event:
            self._dispatcher.notify()

    def _end_event(self, batch: QueuedBatch) -> None:
        self._running -= 1
        batch.running -= 1
        if self._is_exclusive:
            self._is_exclusive = False
            self._wake_workers(self.concurrency)
        if not batch.waiting:
            self._dispatcher.notify()

    def _wake_workers(self, count: int) -> None:
        # The last first, so that a quiet cursor uses few workers, and so few connections to the database.
        for _ in range(min(count, len(self._idle))):
            self._idle.pop().notify()
