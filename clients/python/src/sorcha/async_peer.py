"""The client for asyncio."""

import asyncio
import contextvars
import datetime
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Self

from sorcha.client import Client
from sorcha.consume import WorkerGroup
from sorcha.consumer import NOT_GIVEN, Names, Options, Selection
from sorcha.cursor import CursorInfo, delete_cursor, move_cursor, read_cursor
from sorcha.duration import Duration, to_seconds
from sorcha.endpoint import Settings
from sorcha.errors import Closed
from sorcha.fetch import AsyncFetch, AsyncFetchedBatch, fetch
from sorcha.notices import Erasure, Gap
from sorcha.pool import Pool
from sorcha.prune import prune
from sorcha.publisher import SubmitOptions, submit_many
from sorcha.receipt import Receipt
from sorcha.registers import create_register
from sorcha.runtime import Stop
from sorcha.runtime_asyncio import AsyncioRuntime
from sorcha.submission import Content, Key, Submission, Upload
from sorcha.submit_queue import SubmitQueue
from sorcha.tail import AsyncTail, StreamReader
from sorcha.transaction import Transaction

# A handler that closes its client must not wait for itself.
_is_in_consume = contextvars.ContextVar("sorcha_is_in_consume", default=False)


class AsyncPeer(Client):
    """Like `Peer`, with the same arguments, for any number of tasks of one event loop. Every call can be cancelled."""

    def _configure(self, settings: Settings) -> None:
        self._runtime = AsyncioRuntime()
        self._pool = Pool(settings, self._runtime)
        self._queue: SubmitQueue | None = None

    @property
    def address(self) -> str:
        """As it was given."""
        return self._pool.endpoint.settings.address

    async def __aenter__(self) -> Self:
        self._is_closed = False
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """The same as `shutdown`. Unlike `Peer.close`, it also ends submissions."""
        await self.shutdown()

    async def shutdown(self) -> None:
        """Like `Peer.shutdown`, and waits until the running handlers have ended and the peer has their results."""
        self._is_closed = True
        self._pool.shutdown()
        if not _is_in_consume.get():
            await self._runtime.join_all()
            self._pool.close_idle()

    async def submit(
        self,
        body: Content,
        register: str = "",
        *,
        key: Key | None = None,
        headers: Mapping[str, str] | None = None,
        ack: int | str | None = None,
        patience: Duration = 60,
        wait: Duration = 30,
        private: bool = False,
    ) -> str:
        """See `Peer.submit`. Concurrent calls are published in the order in which they begin, and share requests.

        A call that is cancelled may still be published. An erasure cannot remove `headers`.
        """
        receipt = await self.submit_with_receipt(
            body, register, key=key, headers=headers, ack=ack, patience=patience, wait=wait, private=private
        )
        return receipt.id

    async def submit_with_receipt(
        self,
        body: Content,
        register: str = "",
        *,
        key: Key | None = None,
        headers: Mapping[str, str] | None = None,
        ack: int | str | None = None,
        patience: Duration = 60,
        wait: Duration = 30,
        private: bool = False,
    ) -> Receipt:
        """Like `submit`, and also says whether the transaction is private, a duplicate, and held by other peers."""
        upload = Upload(body, register, key, headers, private)
        options = SubmitOptions(ack, float(to_seconds(patience)), float(to_seconds(wait)))
        if self._queue is None or not self._queue.is_current():
            self._queue = SubmitQueue(self._pool)
        try:
            await self._queue.add(upload, options)
        except asyncio.CancelledError:
            upload.fail(Closed("the submission was cancelled"))
            raise
        return upload.get_receipt()

    async def submit_many(
        self,
        submissions: Iterable[Submission | Content],
        register: str = "",
        *,
        ack: int | str | None = None,
        patience: Duration = 60,
        wait: Duration = 30,
    ) -> list[Receipt | Exception]:
        """See `Peer.submit_many`. It has a connection of its own, so other calls neither wait for it nor keep order."""
        options = SubmitOptions(ack, to_seconds(patience), to_seconds(wait))
        return await submit_many(self._pool, submissions, register, options)

    async def consume(
        self,
        cursor: str,
        register: Names = NOT_GIVEN,
        *,
        register_patterns: Names = NOT_GIVEN,
        handler: Callable[[Transaction], object] | Callable[[Transaction, Any], object],
        concurrency: int = 1,
        database: object = None,
        size: int = 1000,
        park_after: int = 0,
        backoff: Duration = 1,
        start: str = "earliest",
        on_missed: Callable[[Gap], object] | None = None,
        on_erasure: Callable[[Erasure], object] | None = None,
        lease: Duration = 30,
        work_max: Duration = 3600,
        stream_bodies: bool = False,
    ) -> None:
        """See `Peer.consume`. The handler and the callbacks may be `async`.

        Cancelling starts no new handler, waits for the running ones, and reports their results. Cancelling a second
        time cancels the handlers too.

        A large body is downloaded before its handler runs. With `stream_bodies`, the handler calls `stream` instead.
        """
        selection = Selection(register, register_patterns)
        options = Options(cursor, selection, start, on_missed, lease, size, work_max, park_after, backoff, on_erasure)
        stop = Stop(self._pool.consumer_stop)
        group = WorkerGroup(self._pool, options, stop, handler, concurrency, database, preloads=not stream_bodies)
        if self._may_consume():
            previous = _is_in_consume.set(True)
            try:
                await group.run()
            finally:
                _is_in_consume.reset(previous)

    def fetch(
        self,
        cursor: str,
        register: Names = NOT_GIVEN,
        *,
        register_patterns: Names = NOT_GIVEN,
        size: int = 100,
        timeout: Duration = 5,
        park_after: int = 0,
        backoff: Duration = 1,
        start: str = "earliest",
        on_missed: Callable[[Gap], object] | None = None,
        on_erasure: Callable[[Erasure], object] | None = None,
        lease: Duration = 30,
        work_max: Duration = 3600,
        stream_bodies: bool = False,
    ) -> AsyncFetch:
        """See `Peer.fetch`. Write `async with peer.fetch(...) as batch`; `ack` and `fail` need no `await`."""
        selection = Selection(register, register_patterns)
        options = Options(cursor, selection, start, on_missed, lease, size, work_max, park_after, backoff, on_erasure)

        async def fetch_batch() -> AsyncFetchedBatch:
            self._check_open()
            return AsyncFetchedBatch(*await fetch(self._pool, options, to_seconds(timeout), preloads=not stream_bodies))

        return AsyncFetch(fetch_batch())

    def tail(
        self,
        register: Names = NOT_GIVEN,
        *,
        register_patterns: Names = NOT_GIVEN,
        start: str = "earliest",
        follow: bool = True,
        timeout: Duration | None = None,
    ) -> AsyncTail:
        """See `Peer.tail`. Write `async with peer.tail(...) as transactions`, and `async for`."""
        selection = Selection(register, register_patterns)
        seconds = None if timeout is None else to_seconds(timeout)
        return AsyncTail(StreamReader(self._pool, selection, start, follow, seconds))

    async def cursor(self, name: str, *, patience: Duration = 60) -> CursorInfo:
        """The state of a cursor, such as its lag in `behind`."""
        return await read_cursor(self._pool, name, patience)

    async def move_cursor(self, name: str, to: str | datetime.datetime, *, patience: Duration = 60) -> CursorInfo:
        """Moves a cursor to `earliest`, `latest` or a time. A database still skips what it has recorded."""
        return await move_cursor(self._pool, name, to, patience)

    async def delete_cursor(self, name: str, *, patience: Duration = 60) -> None:
        """Deletes a cursor, and ends its consumers. Raises `Refused` with the status 404 if there is none."""
        await delete_cursor(self._pool, name, patience)

    async def create_register(self, name: str, *, patience: Duration = 60) -> str:
        """See `Peer.create_register`."""
        return await create_register(self._pool, name, patience)

    async def prune(self, database: object, cursor: str, older_than: Duration, *, patience: Duration = 60) -> int:
        """See `Peer.prune`. Do not give it the connection that a running `consume` uses."""
        return await prune(self._pool, database, cursor, older_than, patience)
