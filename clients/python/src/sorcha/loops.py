"""The loops of `subscribe` and `batches`, in which asking for more acknowledges what came before."""

import contextlib
import itertools
import math
import time
from collections.abc import Generator

from sorcha.body import BodySource
from sorcha.consumer import Consumer, Options
from sorcha.delivery import Delivery, log_failure
from sorcha.errors import Closed
from sorcha.keeper import LeaseKeeper
from sorcha.lease import UNSETTLED, Lease
from sorcha.notices import handle_notice
from sorcha.pool import Pool
from sorcha.runtime import Stop, pause, run_blocking
from sorcha.transaction import Batch, Transaction

_LEFT = "the consumer has left its loop"
_LEFT_ONCE = "the consumer has left its loop over once"
_REPEATS = (
    "cursor {} repeats the item at which the last loop was left, by break, islice, a generator expression or an"
    " exception: to read a few items at a time, write next(subscription) in place of the loop, or use peer.fetch()"
)


class _RunDelivery(Delivery):
    """Transactions that the program gets together, and that fail together unless they are acknowledged."""

    def __init__(self, source: BodySource, lease: Lease, indexes: range) -> None:
        super().__init__(source, lease.stored_cursor, lease.duplicate_window_ms)
        self._lease, self._indexes = lease, indexes
        self._is_open = True

    def acknowledge(self, index: int) -> None:
        # With `once`, a rollback may still undo the work, and what was committed is skipped when it comes again.
        if self._is_open and not self.onces and index not in self.failures:
            self._lease.acknowledge(index)

    def finish(self, has_left: bool) -> None:
        """Records the results. Is called when the program asks for more, or has left its loop."""
        self._is_open = False
        while self.onces:
            once = self.onces.pop()
            if once.is_interrupted() and self.failure is None:
                self.failure = _LEFT_ONCE
            once.finish(has_left)
        # An erased transaction is processed whatever the program reports: no attempt can succeed.
        if self.is_skipped() or (self.failure is None and not has_left):
            self._lease.acknowledge_all(self._indexes)

    def is_skipped(self) -> bool:
        return bool(self.erased) and len(self._indexes) == 1

    def fail_rest(self) -> None:
        lease = self._lease
        rest = [index for index in self._indexes if lease.results[index] == UNSETTLED]
        lease.has_failed_together = True
        if rest and rest[0] + len(rest) != self._indexes.stop:
            # The peer takes each failure between acknowledgements for the fault of that very transaction.
            rest = [index for index in rest if index in self.failures] or rest
        for index in rest:
            lease.fail(index, _LEFT if self.failure is None else self.failure)


class RunReader:
    """Serves the loops over one subscription, one after another."""

    def __init__(self, pool: Pool, options: Options, run_max: int, stop: Stop) -> None:
        self._pool, self._options, self._run_max, self._stop = pool, options, run_max, stop
        #: The last loop was left at a transaction that the program has neither acknowledged nor failed.
        self._will_repeat = False

    def read(self) -> Generator[Batch]:
        """Yields runs of at most `run_max` transactions until `stop` is set."""
        if self._will_repeat:
            # Python does not say whether an exception has ended a loop. Even after `islice` or `next` has ended one,
            # the program may still fail at the item, so the library cannot acknowledge it.
            self._pool.endpoint.warn_rarely(_REPEATS.format(self._options.cursor))
        consumer, lease = Consumer(self._pool.connect(), self._options, self._stop), None
        try:
            while not self._stop.is_set():
                try:
                    lease = run_blocking(consumer.take(self._options.size, math.inf))
                except Closed:
                    return
                if lease is not None:
                    yield from _read_batch(self._pool, consumer, lease, self._run_max)
        finally:
            self._will_repeat = lease is not None and not {_LEFT, _LEFT_ONCE}.isdisjoint(lease.reasons.values())
            run_blocking(consumer.leave())
            consumer.connection.close()


def _read_batch(pool: Pool, consumer: Consumer, lease: Lease, run_max: int) -> Generator[Batch]:
    options, events, begin = consumer.options, lease.events, 0
    source, delivery = BodySource(pool, consumer.connection.route.host), None
    keeper = LeaseKeeper(consumer, lease)
    keeping = pool.runtime.spawn("sorcha-lease", keeper.run())
    try:
        while begin < len(events) and not consumer.stop.is_set():
            following = events[begin : begin + run_max]
            if run := list(itertools.takewhile(lambda each: each["event"] == "transaction", following)):
                delivery, has_left = _RunDelivery(source, lease, range(begin, begin + len(run))), True
                try:
                    yield Batch([Transaction(event, delivery, index) for index, event in enumerate(run, begin)])
                    has_left = False
                finally:
                    delivery.finish(has_left)
                if delivery.is_skipped():
                    return
                if delivery.failure is not None:
                    log_failure(options.cursor, run, delivery.failure)
                    with contextlib.suppress(Closed):
                        run_blocking(pause(pool.runtime, 0 if options.park_after else options.backoff, consumer.stop))
                    return
            else:
                run_blocking(handle_notice(events[begin], options.on_missed, options.on_erasure, is_async=False))
                lease.acknowledge(begin)
            begin += len(run) or 1
            if time.monotonic() > lease.safe_until:
                # The rest is asked for again, so that two consumers do not work on it.
                return
    finally:
        keeper.end()
        run_blocking(keeping.join())
        # Only now, because an extension would return the failed transactions before their backoff.
        if delivery is not None:
            delivery.fail_rest()
        consumer.finished.append(lease)
