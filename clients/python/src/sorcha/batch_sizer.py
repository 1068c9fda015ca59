"""The size of a worker's batches at a peer before 0.4.0, which gives as many transactions as it is asked for."""

import time

from sorcha.work_queue import WorkQueue

# A batch should be about so many seconds of work, so that slow handlers leave transactions to other replicas. Guess.
BATCH_SECONDS = 1.0
# The size of a batch while the speed of the handler is unknown. Guess.
FIRST_SIZE = 32


class BatchSizer:
    """Follows the speed of the handlers."""

    def __init__(self, queue: WorkQueue) -> None:
        self._queue = queue
        self._size = max(FIRST_SIZE, 2 * queue.concurrency)
        #: When the last batch came, and the events that were finished by then.
        self._measurement: tuple[float, int] | None = None

    def note_batch(self) -> None:
        self._measurement = time.monotonic(), self._queue.finished_count

    def choose_size(self) -> int:
        if self._measurement is not None:
            began, count = self._measurement
            self._measurement = None
            rate = (self._queue.finished_count - count) / max(time.monotonic() - began, 0.001)
            self._size = max(round(rate * BATCH_SECONDS), self._queue.concurrency)
        return self._size
