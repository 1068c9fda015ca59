"""What a subscription delivers."""

import binascii
import contextlib
import http.client
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from typing import Any, overload

from sorcha.body import BlockingAnswer, Body, BodySource, read_parts
from sorcha.delivery import Delivery, format_reason
from sorcha.errors import REQUEST_ERRORS, Refused, UsageError
from sorcha.notices import Erasure, Gap, Missed
from sorcha.once import Once
from sorcha.processed import Identity
from sorcha.runtime import run_blocking
from sorcha.statements import Database

__all__ = ["Batch", "Erasure", "Gap", "Missed", "Transaction", "TransactionList"]


class Transaction:
    """One transaction."""

    __slots__ = ("_delivery", "_fields", "_index", "_preloaded")

    def __init__(
        self, fields: Mapping[str, Any], open_body: Delivery | Callable[[str], http.client.HTTPResponse], index: int = 0
    ) -> None:
        self._fields, self._index = fields, index
        self._delivery = open_body if isinstance(open_body, Delivery) else Delivery(open_body)
        self._preloaded: bytes | Exception | None = None

    @property
    def id(self) -> str:
        """64 hexadecimal digits, the same at every peer."""
        return str(self._fields["id"])

    @property
    def register(self) -> str:
        """The label that its publisher gave it."""
        return str(self._fields["register"])

    @property
    def private(self) -> bool:
        """Whether only the members of its register get it."""
        return bool(self._fields.get("private", False))

    @property
    def origin(self) -> str:
        """The SPIFFE URI of the peer that signed it."""
        return str(self._fields["origin"])

    @property
    def published(self) -> float:
        """Seconds since 1970, by the clock of its origin."""
        return float(self._fields["publishedUnixMs"]) / 1000

    @property
    def position(self) -> int:
        """Its place in the order of arrival at this peer."""
        return int(self._fields["position"])

    @property
    def size(self) -> int:
        """Bytes of the body."""
        return int(self._fields["bodyBytes"])

    @property
    def late(self) -> bool:
        """Whether it comes after later ones of its origin."""
        return bool(self._fields["late"])

    @property
    def cursor(self) -> str:
        """The cursor that delivered it; with the token of an application, `application:cursor`."""
        return self._delivery.cursor

    @property
    def attempt(self) -> int:
        """1 and the number of earlier attempts that have failed."""
        return int(self._fields.get("attempt", 0))

    @property
    def headers(self) -> Mapping[str, str]:
        """The text pairs that its publisher gave it, with names in lower case. An erasure cannot remove them."""
        return self._fields.get("headers") or {}

    @property
    def body(self) -> bytes:
        """The whole body. `Peer` fetches a large one each time: use `open` for them."""
        text = self._fields.get("body")
        if text is not None:
            if self._delivery.onces:
                self._note_read()
            return binascii.a2b_base64(text)
        if isinstance(self._preloaded, Exception):
            raise self._preloaded
        if self._preloaded is not None:
            return self._preloaded
        with self.open() as stream:
            return stream.read()

    def open(self) -> Body:
        """With `Peer`: the body as a stream of bytes, which raises `Incomplete` if it ends early. Close it after use.

        A body that was erased after its delivery raises `Refused` with the status 410.
        """
        self._note_read()
        with self._noting_erasure():
            if not isinstance(source := self._delivery.source, BodySource):
                return Body(source(self.id), self.size)
            if source.pool.runtime.is_async:
                raise UsageError("reading this body would block the event loop: use `await read()` or `stream()`")
            return Body(BlockingAnswer(run_blocking(source.open(self.id))), self.size)

    async def read(self) -> bytes:
        """With `AsyncPeer` and `stream_bodies`: the whole body."""
        return b"".join([part async for part in self.stream()])

    async def stream(self) -> AsyncGenerator[bytes]:
        """With `AsyncPeer`: the body in parts. It has the errors of `open`."""
        source = self._delivery.source
        if "body" in self._fields or isinstance(self._preloaded, bytes) or not isinstance(source, BodySource):
            yield self.body
            return
        self._note_read()
        with self._noting_erasure():
            channel = await source.open(self.id)
        async with contextlib.aclosing(read_parts(channel, self.size)) as parts:
            async for part in parts:
                yield part

    def ack(self) -> None:
        """Says that it is processed, whatever happens to the rest of its batch. The first `ack` or `fail` counts.

        It has no effect in `consume`, where the handler acknowledges by returning, or in a batch that uses `once`.
        """
        self._delivery.acknowledge(self._index)

    def fail(self, reason: object) -> None:
        """Makes it come again. In a loop over `batches`, so does all of its batch that is not acknowledged."""
        self._delivery.fail(self._index, format_reason(reason))
        for once in self._delivery.onces:
            once.fail(self.id)

    async def _preload(self) -> None:
        """Keeps an error for `body` to raise, as it does with the blocking client."""
        try:
            self._preloaded = await self.read()
        except REQUEST_ERRORS as error:
            self._preloaded = error

    @contextlib.contextmanager
    def _noting_erasure(self) -> Iterator[None]:
        try:
            yield
        except Refused as refused:
            if refused.status == 410:
                self._delivery.erased.add(self._index)
            raise

    def _note_read(self) -> None:
        for once in self._delivery.onces:
            once.note_read(self.id)

    def _identify(self) -> Identity:
        key_hash = self._fields.get("idempotencyHash")
        submitted_ms = self._fields.get("submittedUnixMs") or self._fields.get("publishedUnixMs", 0)
        return Identity(self.id, self.cursor, key_hash, submitted_ms, self._delivery.duplicate_window_ms)

    def __repr__(self) -> str:
        return f"Transaction({self.id[:8]}, register={self.register!r}, size={self.size})"


class TransactionList(Sequence[Transaction]):
    """What all kinds of batches have in common."""

    def __init__(self, transactions: list[Transaction]) -> None:
        self._transactions = transactions

    def __len__(self) -> int:
        return len(self._transactions)

    @overload
    def __getitem__(self, index: int) -> Transaction: ...

    @overload
    def __getitem__(self, index: slice) -> list[Transaction]: ...

    def __getitem__(self, index: int | slice) -> Transaction | list[Transaction]:
        return self._transactions[index]

    def __iter__(self) -> Iterator[Transaction]:
        return iter(self._transactions)


class Batch(TransactionList):
    """Transactions that were delivered together. It counts as processed when the next batch is asked for."""

    def fail(self, reason: object) -> None:
        """Keeps the batch from counting as processed, so that its transactions come again.

        If the database transaction of `once` is still open, what was written since `once` is rolled back.
        """
        for delivery in self._deliveries():
            delivery.failure = format_reason(reason)
            for once in reversed(delivery.onces):
                once.fail_all()

    def once(self, database: Database, placeholder: str = "?") -> Iterator[Transaction]:
        """The transactions that their cursor has not processed with this database before, without duplicates.

        They are recorded in the database transaction that is open: commit it together with your own results.
        """
        once, by_id = Once(database, placeholder), {each.id: each for each in self._transactions}
        for delivery in self._deliveries():
            # This call replaces one that was interrupted: the program retries, as after a deadlock.
            delivery.onces = [each for each in delivery.onces if not each.is_interrupted()] + [once]
        for identity in once.select([each._identify() for each in self._transactions]):
            yield by_id[identity.id]

    def _deliveries(self) -> list[Delivery]:
        return list({id(each._delivery): each._delivery for each in self._transactions}.values())
