"""`fetch`: one batch, whose transactions the program acknowledges or fails one by one."""

import itertools
import time
import weakref
from collections.abc import Coroutine, Generator
from typing import Any

from sorcha.body import BodySource
from sorcha.consumer import Consumer, Options
from sorcha.delivery import Delivery
from sorcha.errors import Closed, Unavailable
from sorcha.keeper import LeaseKeeper
from sorcha.lease import UNSETTLED, Lease
from sorcha.notices import handle_notice
from sorcha.pool import Pool
from sorcha.runtime import TICK, run_blocking
from sorcha.transaction import Transaction, TransactionList

# Seconds for which even a fetch with a shorter timeout retries: the longest pause of a failover.
OUTAGE_PATIENCE = 10


class _HeldBatch:
    """Keeps a lease, and reports its results in the end. It does not refer to what the program holds."""

    def __init__(self, pool: Pool, consumer: Consumer, lease: Lease) -> None:
        self._pool, self._consumer, self.lease = pool, consumer, lease
        self.source = BodySource(pool, consumer.connection.route.host)
        self._is_entered = False
        self.keeper = LeaseKeeper(consumer, lease)
        self._task = pool.runtime.spawn("sorcha-lease", self._keep())

    def enter(self) -> None:
        """A `with` block will close it, so it outlasts the closing of the client."""
        self._is_entered = self._task.is_detached = True

    async def close(self) -> None:
        self.keeper.end()
        await self._task.join()

    def send_results(self) -> None:
        """Waits for the peer, unless that would block an event loop."""
        self.keeper.end()
        if not self._pool.runtime.is_async:
            run_blocking(self._task.join())

    def close_forgotten(self) -> None:
        if not self.keeper.is_ended:
            text = "a fetched batch was dropped with unsettled transactions, which come again: use it in a with block"
            self._pool.endpoint.warn_rarely(text)
            self.send_results()

    async def _keep(self) -> None:
        consumer = self._consumer
        try:
            await self.keeper.run(lambda: not self._is_entered and consumer.stop.is_set())
        finally:
            consumer.finished.append(self.lease)
            await consumer.leave()
            self._pool.release(consumer.connection, consumer.options.cursor)


class _FetchDelivery(Delivery):
    def __init__(self, held: _HeldBatch, indexes: range) -> None:
        super().__init__(held.source, held.lease.stored_cursor, held.lease.duplicate_window_ms)
        self._held, self._unsettled = held, set(indexes)
        weakref.finalize(self, held.close_forgotten)

    def acknowledge(self, index: int) -> None:
        self._settle(index, None)

    def fail(self, index: int, reason: str) -> None:
        self._settle(index, None if index in self.erased else reason)

    def _settle(self, index: int, failure: str | None) -> None:
        lease = self._held.lease
        if lease.results[index] != UNSETTLED:
            return
        if self._held.keeper.is_ended:
            raise Closed("the batch is closed, so this transaction comes again: call ack or fail within the with block")
        if failure is None:
            lease.acknowledge(index)
        else:
            lease.fail(index, failure)
        self._unsettled.discard(index)
        if not self._unsettled:
            self._held.send_results()


class _FetchResult(TransactionList):
    def __init__(self, transactions: list[Transaction], held: _HeldBatch | None) -> None:
        super().__init__(transactions)
        self._held = held

    def _enter(self) -> None:
        if self._held is not None:
            self._held.enter()

    async def _close(self) -> None:
        if self._held is not None:
            await self._held.close()


class FetchedBatch(_FetchResult):
    """The result of `Peer.fetch`. Use it in a `with` block, and call `ack` or `fail` of each transaction."""

    def __enter__(self) -> FetchedBatch:
        self._enter()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Sends the results, and returns the transactions that have none. It logs a warning if that fails."""
        run_blocking(self._close())


class AsyncFetchedBatch(_FetchResult):
    """The result of `AsyncPeer.fetch`. Use it in `async with`, and call `ack` or `fail` of each transaction."""

    async def __aenter__(self) -> AsyncFetchedBatch:
        self._enter()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._close()

    async def close(self) -> None:
        """Sends the results, and returns the transactions that have none. It logs a warning if that fails."""
        await self._close()


class AsyncFetch(Coroutine[Any, Any, AsyncFetchedBatch]):
    """A coroutine that `async with` also accepts directly."""

    def __init__(self, work: Coroutine[Any, Any, AsyncFetchedBatch]) -> None:
        self._work = work

    def __await__(self) -> Generator[Any, None, AsyncFetchedBatch]:
        return self._work.__await__()

    def send(self, value: object) -> object:
        return self._work.send(value)

    def throw(self, *error: Any) -> object:  # noqa: ANN401
        return self._work.throw(*error)

    def close(self) -> None:
        self._work.close()

    async def __aenter__(self) -> AsyncFetchedBatch:
        self._batch = await self._work
        return await self._batch.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        await self._batch.close()


async def fetch(
    pool: Pool, options: Options, timeout: float, preloads: bool
) -> tuple[list[Transaction], _HeldBatch | None]:
    """Returns the transactions up to the next gap or erasure, which must wait until they are settled."""
    if options.size < 1 or not timeout >= 0:
        raise ValueError(f"size is {options.size} and timeout is {timeout}: give at least 1, and at least 0")
    until, stop = time.monotonic() + timeout, pool.consumer_stop
    while True:
        consumer, lease = Consumer(pool.acquire(options.cursor), options, stop), None
        try:
            lease = await _await_batch(consumer, until)
        finally:
            if lease is None:
                pool.release(consumer.connection, options.cursor)
        if lease is None:
            return [], None
        held, transactions = _HeldBatch(pool, consumer, lease), []
        try:
            transactions = await _open_batch(held, options, pool.runtime.is_async, preloads)
        finally:
            if not transactions:
                await held.close()
        if transactions:
            return transactions, held


async def _await_batch(consumer: Consumer, until: float) -> Lease | None:
    answered_at = time.monotonic()
    while not consumer.stop.is_set():
        left = max(until - time.monotonic(), 0)
        try:
            lease = await consumer.take(consumer.options.size, max(left, 5 * TICK), left)
            answered_at = time.monotonic()
            if lease is not None or (answered_at >= until and not consumer.conflict_since):
                return lease
        except Closed:
            raise
        except Unavailable:
            if consumer.connection.route.is_standby:
                return None
            if time.monotonic() - answered_at > OUTAGE_PATIENCE:
                raise
    raise Closed


async def _open_batch(held: _HeldBatch, options: Options, is_async: bool, preloads: bool) -> list[Transaction]:
    events, begin = held.lease.events, 0
    while begin < len(events) and events[begin]["event"] != "transaction":
        await handle_notice(events[begin], options.on_missed, options.on_erasure, is_async)
        held.lease.acknowledge(begin)
        begin += 1
    if not (run := list(itertools.takewhile(lambda each: each["event"] == "transaction", events[begin:]))):
        return []
    delivery = _FetchDelivery(held, range(begin, begin + len(run)))
    transactions = [Transaction(event, delivery, index) for index, event in enumerate(run, begin)]
    for event, transaction in zip(run, transactions, strict=True):
        if preloads and "body" not in event:
            await transaction._preload()
    return transactions
