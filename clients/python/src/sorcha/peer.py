"""The blocking client."""

import contextlib
import dataclasses
import datetime
import threading
import weakref
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from typing import Any, Self

from sorcha.client import Client
from sorcha.consume import WorkerGroup
from sorcha.consumer import NOT_GIVEN, Names, Options, Selection
from sorcha.cursor import CursorInfo, delete_cursor, move_cursor, read_cursor
from sorcha.duration import Duration, to_seconds
from sorcha.endpoint import DEFAULT_ADDRESS, Settings
from sorcha.fetch import FetchedBatch, fetch
from sorcha.loops import RunReader
from sorcha.notices import Erasure, Gap
from sorcha.pool import Pool
from sorcha.prune import prune
from sorcha.publisher import SubmitOptions, send_uploads, submit_many
from sorcha.receipt import Receipt
from sorcha.registers import create_register
from sorcha.runtime import Stop, run_blocking
from sorcha.runtime_blocking import BlockingRuntime
from sorcha.submission import Content, Key, Submission, Upload
from sorcha.subscription import Subscription
from sorcha.tail import StreamReader, Tail
from sorcha.transaction import Batch, Transaction

__all__ = ["DEFAULT_ADDRESS", "Peer"]


class Peer(Client):
    """The peer at `HOST:PORT`, or the peers at one or more `https://HOST:PORT` with commas between them.

    `token_file` is read for each request, so the token may change. With `ca` (PEM text) or `ca_file`, only these roots
    are trusted. Any number of threads may use one `Peer`. A duration is a number of seconds, a `timedelta`,
    or a text such as "30s".
    """

    @property
    def address(self) -> str:
        """As it was given. A new one applies to later calls."""
        return self._settings.address

    @address.setter
    def address(self, address: str) -> None:
        previous = self._pool
        self._configure(dataclasses.replace(self._settings, address=address))
        # `close` and `shutdown` also end the calls that use the previous address.
        self._pool.stop, self._pool.consumer_stop = previous.stop, previous.consumer_stop

    def _configure(self, settings: Settings) -> None:
        self._settings, self._pool = settings, Pool(settings, BlockingRuntime())
        weakref.finalize(self, self._pool.close_idle)

    def __getstate__(self) -> dict[str, Any]:
        """A copy for another process has connections of its own."""
        return {name: value for name, value in vars(self).items() if name not in ("_is_closed", "_pool")}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self._configure(self._settings)

    def __enter__(self) -> Self:
        self._is_closed = False
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends consumers, and closes idle connections. It returns at once; any thread or signal handler may call it.

        `consume` returns after its running handlers, subscriptions end, and `fetch` raises `Closed`. Submissions and
        other running calls go on. Later calls work, except for `consume` and `fetch`.
        """
        self._is_closed = True
        self._pool.close()

    def shutdown(self) -> None:
        """Like `close`, and all other waiting calls raise `Closed` unless their answer is about to come."""
        self._is_closed = True
        self._pool.shutdown()

    def submit(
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
        """Publishes a transaction, once, and returns its id.

        A second call with the same `key` (at most 64 characters) returns the id of the first. `ack=2` waits until two
        other peers hold the transaction too, and raises `Pending` if they do not within `wait` seconds; the default is
        the peer's. `ack="site"` and `ack="zone"` wait for one peer in another site or zone. With `private` the peer
        refuses it unless `register` is a private register. While the peer is busy or away, it is tried again for
        `patience` seconds.

        `headers` are text pairs of at most 1 KiB in all. An erasure cannot remove them, so keep personal data out.
        """
        receipt = self.submit_with_receipt(
            body, register, key=key, headers=headers, ack=ack, patience=patience, wait=wait, private=private
        )
        return receipt.id

    def submit_with_receipt(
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
        options = SubmitOptions(ack, to_seconds(patience), to_seconds(wait))
        run_blocking(send_uploads(self._pool, [upload], options))
        return upload.get_receipt()

    def submit_many(
        self,
        submissions: Iterable[Submission | Content],
        register: str = "",
        *,
        ack: int | str | None = None,
        patience: Duration = 60,
        wait: Duration = 30,
    ) -> list[Receipt | Exception]:
        """Publishes any number of transactions in order, with few requests.

        Each is a `Submission` or only a body; `register` applies to those that name none. Check the results: each is a
        `Receipt`, or the error that `submit` would have raised.
        """
        options = SubmitOptions(ack, to_seconds(patience), to_seconds(wait))
        return run_blocking(submit_many(self._pool, submissions, register, options))

    def consume(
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
        stop: threading.Event | None = None,
    ) -> None:
        """Calls `handler` with each transaction, until `stop` is set or the client is closed.

        Returning acknowledges a transaction. Raising fails it, and it comes again after `backoff` seconds. Without
        `concurrency` and `park_after`, nothing later runs meanwhile. With `concurrency`, handlers run in threads.

        With `database`, the handler also gets a connection with an open transaction. The library skips what is recorded
        there, and commits the handler's work together with its record. `database` is a connection, a function that
        opens one, a pool, or a function that begins a framework's transaction, such as SQLAlchemy's `engine.begin` or
        Django's `transaction.atomic`. For the other parameters see `batches`.
        """
        selection = Selection(register, register_patterns)
        options = Options(cursor, selection, start, on_missed, lease, size, work_max, park_after, backoff, on_erasure)
        group = WorkerGroup(
            self._pool, options, Stop(self._pool.consumer_stop, stop), handler, concurrency, database, preloads=False
        )
        if self._may_consume():
            run_blocking(group.run())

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
    ) -> FetchedBatch:
        """One batch of at most `size` transactions, which is empty if none comes within `timeout` seconds.

        Use it in a `with` block, and call `ack` or `fail` of each transaction. What has neither comes again. For the
        other parameters see `batches`; `backoff` applies only with `park_after`.
        """
        selection = Selection(register, register_patterns)
        options = Options(cursor, selection, start, on_missed, lease, size, work_max, park_after, backoff, on_erasure)
        self._check_open()
        return FetchedBatch(*run_blocking(fetch(self._pool, options, to_seconds(timeout), preloads=False)))

    def tail(
        self,
        register: Names = NOT_GIVEN,
        *,
        register_patterns: Names = NOT_GIVEN,
        start: str = "earliest",
        follow: bool = True,
        timeout: Duration | None = None,
    ) -> Tail:
        """Reads transactions without a cursor, so the peer remembers nothing. Use it in a `with` block.

        `start="latest"` gives what arrives after the block has begun. Without `follow`, the loop ends after the stored
        transactions. `timeout` limits the whole block: the loop then raises `TimeoutError`. It raises `Unavailable` if
        the peer stops, and `Missed` at a gap. To continue after an outage, use a cursor instead.
        """
        selection = Selection(register, register_patterns)
        seconds = None if timeout is None else to_seconds(timeout)
        return Tail(StreamReader(self._pool, selection, start, follow, seconds))

    def cursor(self, name: str, *, patience: Duration = 60) -> CursorInfo:
        """The state of a cursor, such as its lag in `behind`."""
        return run_blocking(read_cursor(self._pool, name, patience))

    def move_cursor(self, name: str, to: str | datetime.datetime, *, patience: Duration = 60) -> CursorInfo:
        """Moves a cursor to `earliest`, `latest` or a time. A database still skips what it has recorded."""
        return run_blocking(move_cursor(self._pool, name, to, patience))

    def delete_cursor(self, name: str, *, patience: Duration = 60) -> None:
        """Deletes a cursor, and ends its consumers. Raises `Refused` with the status 404 if there is none."""
        run_blocking(delete_cursor(self._pool, name, patience))

    def create_register(self, name: str, *, patience: Duration = 60) -> str:
        """Creates a private register whose only member and owner is the peer, and returns its full name.

        It needs the administrator's rights, which every caller of `sorcha-peer dev` has.
        """
        return run_blocking(create_register(self._pool, name, patience))

    def prune(self, database: object, cursor: str, older_than: Duration, *, patience: Duration = 60) -> int:
        """Deletes old records of `consume` and `once`, and returns the number of their transactions.

        Call it daily. A record stays while the peer has its transaction, and for at least `older_than` after the first
        call that sees it.
        """
        return run_blocking(prune(self._pool, database, cursor, older_than, patience))

    def subscribe(
        self,
        cursor: str,
        register: Names = NOT_GIVEN,
        start: str = "earliest",
        on_missed: Callable[[Gap], object] | None = None,
        *,
        register_patterns: Names = NOT_GIVEN,
        lease: Duration = 60,
        work_max: Duration = 3600,
        park_after: int = 0,
        backoff: Duration = 1,
        on_erasure: Callable[[Erasure], object] | None = None,
    ) -> Iterator[Transaction]:
        """Every transaction, one at a time, until the client is closed.

        The peer keeps the place under the name `cursor`. A transaction counts as processed when the next one is
        asked for, unless its `fail` was called. If a loop over the result is left, its last transaction comes again,
        also in a later loop over the same result. For the other parameters see `batches`.
        """
        selection = Selection(register, register_patterns)
        options = Options(cursor, selection, start, on_missed, lease, 100, work_max, park_after, backoff, on_erasure)
        stop = Stop(self._pool.consumer_stop)
        reader = RunReader(self._pool, options, 1, stop)

        def read() -> Generator[Transaction]:
            with contextlib.closing(reader.read()) as runs:
                for run in runs:
                    yield run[0]

        return Subscription(read, stop)

    def batches(
        self,
        cursor: str,
        register: Names = NOT_GIVEN,
        start: str = "earliest",
        on_missed: Callable[[Gap], object] | None = None,
        *,
        register_patterns: Names = NOT_GIVEN,
        lease: Duration = 60,
        size: int = 1000,
        work_max: Duration = 3600,
        park_after: int = 0,
        backoff: Duration = 1,
        on_erasure: Callable[[Erasure], object] | None = None,
    ) -> Iterator[Batch]:
        """Every transaction, in batches of at most `size`, until the client is closed.

        `register` selects registers by name. `register_patterns` adds those that match a pattern, in which `*` stands
        for any text: `sales.*` matches only open registers, and `example.org/sales.*` only private ones. Without
        either argument, all registers are read.

        Several programs may use the same `cursor`: each batch goes to one of them, and to another one `lease` seconds
        after that one has died, or has made no progress for `work_max` seconds. `start` applies to a new cursor:
        `earliest`, `latest`, or a time such as `2026-01-31T12:00:00Z`. Without `on_missed`, a gap raises `Missed`.

        What has failed comes again after `backoff` seconds. With `park_after`, the peer retries each such transaction
        alone, with a backoff that doubles, and parks it after so many attempts.

        `on_erasure` gets each `Erasure`. If it raises, the iteration ends with that error, and the erasure comes again.
        """
        selection = Selection(register, register_patterns)
        options = Options(cursor, selection, start, on_missed, lease, size, work_max, park_after, backoff, on_erasure)
        stop = Stop(self._pool.consumer_stop)
        return Subscription(RunReader(self._pool, options, size, stop).read, stop)
