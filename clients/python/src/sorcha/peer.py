"""The peer as an application uses it: submit and subscribe."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import uuid
import weakref
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any

from sorcha.consumer import Consumer, Options
from sorcha.endpoint import Endpoint, Settings
from sorcha.pool import Pool
from sorcha.receipt import Receipt
from sorcha.submission import Content, Submission
from sorcha.subscription import Subscription
from sorcha.transaction import Batch, Erasure, Gap, Transaction

DEFAULT_ADDRESS = "127.0.0.1:7451"


class Peer:
    """The peer at `HOST:PORT`, or the peers at one or more `https://HOST:PORT` with commas between them.

    `token_file` is read for each request, so the token may change. With `ca` (PEM text) or `ca_file`, only these roots
    are trusted. Any number of threads may use one `Peer`.
    """

    def __init__(
        self,
        address: str = DEFAULT_ADDRESS,
        token: str | None = None,
        *,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
    ) -> None:
        self._configure(Settings(address, token, token_file, ca, ca_file))

    @classmethod
    def from_env(cls) -> Peer:
        """The peer that SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA and SORCHA_CA_FILE describe."""
        return cls(
            os.environ.get("SORCHA_API") or DEFAULT_ADDRESS,
            os.environ.get("SORCHA_TOKEN"),
            token_file=os.environ.get("SORCHA_TOKEN_FILE"),
            ca=os.environ.get("SORCHA_CA"),
            ca_file=os.environ.get("SORCHA_CA_FILE"),
        )

    @property
    def address(self) -> str:
        """As it was given. A new one applies to later calls."""
        return self._settings.address

    @address.setter
    def address(self, address: str) -> None:
        self._configure(dataclasses.replace(self._settings, address=address))

    def _configure(self, settings: Settings) -> None:
        self._settings, self._endpoint = settings, Endpoint(settings)
        self._pool = Pool(self._endpoint)
        weakref.finalize(self, self._pool.close)

    def __getstate__(self) -> dict[str, Any]:
        """A copy for another process has connections of its own."""
        return {name: value for name, value in vars(self).items() if name not in ("_endpoint", "_pool")}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self._configure(self._settings)

    def close(self) -> None:
        """Closes the connections that are kept for later submissions. The `Peer` stays usable."""
        self._pool.close()

    def submit(
        self,
        body: Content,
        register: str = "",
        *,
        key: str | None = None,
        ack: int | str | None = None,
        patience: float = 60,
        wait: float = 30,
        private: bool = False,
    ) -> str:
        """Publishes a transaction, once, and returns its id.

        A second call with the same `key` (at most 64 characters) returns the id of the first. `ack=2` waits until two
        other peers hold the transaction too, and raises `Pending` if they do not within `wait` seconds; the default is
        the peer's. `ack="site"` and `ack="zone"` wait for one peer in another site or zone. With `private` the peer
        refuses it unless `register` is a private register. While the peer is busy or away, it is tried again for
        `patience` seconds.
        """
        receipt = self.submit_with_receipt(
            body, register, key=key, ack=ack, patience=patience, wait=wait, private=private
        )
        return receipt.id

    def submit_with_receipt(
        self,
        body: Content,
        register: str = "",
        *,
        key: str | None = None,
        ack: int | str | None = None,
        patience: float = 60,
        wait: float = 30,
        private: bool = False,
    ) -> Receipt:
        """Like `submit`, and also says whether the transaction is private, a duplicate, and held by other peers."""
        submission = Submission(body, register, key or uuid.uuid4().hex, ack, private)
        with self._pool.acquire() as connection, submission.rewinding():
            return submission.send(connection, patience, wait)

    def subscribe(
        self,
        cursor: str,
        register: str | Iterable[str] = (),
        start: str = "earliest",
        on_missed: Callable[[Gap], object] | None = None,
        *,
        lease: float = 60,
        work_max: float = 3600,
        park_after: int = 0,
        backoff: float = 1,
        on_erasure: Callable[[Erasure], object] | None = None,
    ) -> Iterator[Transaction]:
        """Every transaction, one at a time, for ever.

        The peer keeps the place under the name `cursor`. A transaction counts as processed when the next one is
        asked for, unless its `fail` was called. If a loop over the result is left, its last transaction comes again,
        also in a later loop over the same result. For the other parameters see `batches`.
        """
        registers = [register] if isinstance(register, str) else list(register)
        options = Options(cursor, registers, start, on_missed, lease, 100, work_max, park_after, backoff, on_erasure)

        def consume() -> Generator[Transaction, None, None]:
            with contextlib.closing(Consumer(self._endpoint, options).run(1)) as runs:
                for run in runs:
                    yield run[0]

        return Subscription(consume)

    def batches(
        self,
        cursor: str,
        register: str | Iterable[str] = (),
        start: str = "earliest",
        on_missed: Callable[[Gap], object] | None = None,
        *,
        lease: float = 60,
        size: int = 1000,
        work_max: float = 3600,
        park_after: int = 0,
        backoff: float = 1,
        on_erasure: Callable[[Erasure], object] | None = None,
    ) -> Iterator[Batch]:
        """Every transaction, in batches of at most `size`, for ever.

        Several programs may use the same `cursor`: each batch goes to one of them, and to another one `lease` seconds
        after that one has died, or has made no progress for `work_max` seconds. `start` applies to a new cursor:
        `earliest`, `latest`, or a time such as `2026-01-31T12:00:00Z`. Without `on_missed`, a gap raises `Missed`.

        What has failed comes again after `backoff` seconds. With `park_after`, the peer retries each such transaction
        alone, with a backoff that doubles, and parks it after so many attempts.

        `on_erasure` gets each `Erasure`. If it raises, the iteration ends with that error, and the erasure comes again.
        """
        registers = [register] if isinstance(register, str) else list(register)
        options = Options(cursor, registers, start, on_missed, lease, size, work_max, park_after, backoff, on_erasure)
        endpoint = self._endpoint

        def consume() -> Generator[Batch, None, None]:
            yield from Consumer(endpoint, options).run(size)

        return Subscription(consume)
