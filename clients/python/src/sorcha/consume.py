"""`consume`: runs the program's handler for each transaction, and turns its outcome into a result."""

import asyncio
import contextlib
import time
from collections.abc import Callable
from types import CoroutineType

from sorcha.callbacks import check_callback, complete
from sorcha.consumer import Options
from sorcha.database import DatabaseSession, DatabaseSource
from sorcha.delivery import format_reason, log_failure
from sorcha.dispatcher import Dispatcher
from sorcha.errors import Closed, UsageError
from sorcha.notices import handle_notice
from sorcha.pool import Pool
from sorcha.runtime import Stop, Task, pause
from sorcha.transaction import Transaction
from sorcha.work_queue import QueuedBatch

# Seconds after which a worker lets the event loop run, in case its handler never awaits. Guess.
TURN = 0.002
# Seconds after which an idle worker looks for a stop by itself.
IDLE_WAIT = 1.0


class _ReportedFailure(Exception):
    """Rolls back the database transaction of a handler that has called `fail` and returned."""


class _NotBegun(Exception):
    """Returns a transaction without an attempt, because the database has failed or the consumer has stopped."""


class WorkerGroup:
    """One call of `consume`."""

    def __init__(
        self,
        pool: Pool,
        options: Options,
        stop: Stop,
        handler: Callable[..., object],
        concurrency: int,
        database: object,
        preloads: bool,
    ) -> None:
        self._endpoint, self._runtime, self._is_async = pool.endpoint, pool.runtime, pool.runtime.is_async
        parameters = ("transaction",) if database is None else ("transaction", "database")
        check_callback("the handler", handler, parameters, self._is_async)
        if options.on_missed is not None:
            check_callback("on_missed", options.on_missed, ("gap",), self._is_async)
        if options.on_erasure is not None:
            check_callback("on_erasure", options.on_erasure, ("erasure",), self._is_async)
        for name, value in (("concurrency", concurrency), ("size", options.size)):
            if not isinstance(value, int) or value < 1:
                raise ValueError(f"{name} is {value!r}: give a whole number of at least 1")
        if not options.lease > 0:
            raise ValueError(f"lease is {options.lease}: give a positive number of seconds")
        self._options, self._stop, self._handler = options, stop, handler
        self._concurrency, self._preloads = concurrency, preloads
        self._database = None if database is None else DatabaseSource(database, pool.runtime, concurrency)
        self._dispatcher = Dispatcher(pool, options, concurrency, stop)

    async def run(self) -> None:
        """Returns after the stop, when the running handlers have ended and the peer has their results."""
        dispatching = self._runtime.spawn("sorcha-consume", self._dispatcher.run())
        try:
            if self._concurrency == 1 and not self._is_async:
                # A connection of sqlite3 works only in the thread that has made it.
                await self._work()
            else:
                await self._run_workers()
        finally:
            self._dispatcher.end()
            await dispatching.join()
        if self._dispatcher.error is not None:
            raise self._dispatcher.error

    async def _run_workers(self) -> None:
        """The first cancellation or KeyboardInterrupt waits for the handlers, and a second one does not."""
        workers: list[Task] = []
        try:
            workers.extend(self._runtime.spawn("sorcha-handler", self._work()) for _ in range(self._concurrency))
            for worker in workers:
                await worker.join()
        finally:
            self._stop.set()
            self._dispatcher.queue.drop_waiting()
            try:
                for worker in workers:
                    await worker.join()
            finally:
                for worker in workers:
                    worker.cancel()

    async def _work(self) -> None:
        session = None if self._database is None else DatabaseSession(self._database)
        try:
            await self._handle_events(session)
        except BaseException as error:
            self._dispatcher.abort(error)
        finally:
            if session is not None:
                await session.close()

    async def _handle_events(self, session: DatabaseSession | None) -> None:
        queue, signal, options = self._dispatcher.queue, self._runtime.create_signal(), self._options
        batch, turn_end = None, 0.0
        while True:
            if (job := queue.exchange(signal, batch)) is None:
                if self._stop.is_set():
                    return
                batch = None
                await signal.wait(IDLE_WAIT)
                turn_end = time.monotonic() + TURN
                continue
            batch, index = job
            if (event := batch.lease.events[index])["event"] == "transaction":
                await self._handle(batch, index, session)
            else:
                await handle_notice(event, options.on_missed, options.on_erasure, self._is_async)
                batch.lease.acknowledge(index)
            if self._is_async and batch.lease.progressed_at > turn_end:
                await self._runtime.sleep(0)
                turn_end = time.monotonic() + TURN

    async def _handle(self, batch: QueuedBatch, index: int, session: DatabaseSession | None) -> None:
        event, delivery = batch.lease.events[index], batch.delivery
        transaction = Transaction(event, delivery, index)
        try:
            if self._preloads and "body" not in event:
                await transaction._preload()
                if self._stop.is_set():
                    return
            if session is not None:
                await self._handle_once(transaction, session, lambda: index in delivery.failures)
            elif (result := self._handler(transaction)) is not None:
                # The usual case is awaited here, which saves a coroutine for each transaction.
                if self._is_async and type(result) is CoroutineType:
                    result = await result
                if result is not None:
                    await complete("the handler", result, self._is_async)
        except UsageError:
            raise
        except _NotBegun:
            return
        except _ReportedFailure:
            pass
        except (Exception, asyncio.CancelledError) as error:
            # A handler also gets `CancelledError` from awaiting another task that was cancelled, which is a failure.
            # If the program is cancelling all its tasks instead, the stop is set after one turn of the loop.
            await self._runtime.sleep(0)
            if not (isinstance(error, Closed | asyncio.CancelledError) and self._stop.is_set()):
                await self._fail(batch, index, format_reason(error), error)
            return
        if index in delivery.failures:
            await self._fail(batch, index, delivery.failures[index], None)
        else:
            batch.lease.acknowledge(index)

    async def _handle_once(
        self, transaction: Transaction, session: DatabaseSession, has_failed: Callable[[], bool]
    ) -> None:
        has_begun = False

        async def work(connection: object) -> None:
            nonlocal has_begun
            if self._stop.is_set():
                raise _NotBegun
            has_begun = True
            self._dispatcher.worker.problem = ""
            await complete("the handler", self._handler(transaction, connection), self._is_async)
            if has_failed():
                raise _ReportedFailure

        try:
            await session.process_once(transaction._identify(), work)
        except Exception as error:
            if has_begun or isinstance(error, UsageError | _NotBegun):
                raise
            # An outage of the database says nothing about this transaction, and must not park it.
            self._dispatcher.worker.problem = f"the database fails: {type(error).__name__}: {error}"
            self._endpoint.warn_rarely(f"the database fails, so cursor {self._options.cursor} waits", f": {error!r}")
            self._dispatcher.queue.drop_waiting()
            await self._back_off()
            raise _NotBegun from error
        if not has_begun:
            # The database has answered that the transaction is recorded.
            self._dispatcher.worker.problem = ""

    async def _fail(self, batch: QueuedBatch, index: int, reason: str, error: BaseException | None) -> None:
        if index in batch.delivery.erased:
            # No attempt can succeed.
            batch.lease.acknowledge(index)
            return
        log_failure(self._options.cursor, [batch.lease.events[index]], reason, error)
        if not self._options.park_after:
            await self._back_off()
        batch.lease.fail(index, reason)

    async def _back_off(self) -> None:
        """Keeps the lease meanwhile, because the peer would give the transaction to another consumer at once."""
        if self._dispatcher.worker.is_ordered:
            self._dispatcher.queue.drop_waiting()
        with contextlib.suppress(Closed):
            await pause(self._runtime, self._options.backoff, self._stop)
