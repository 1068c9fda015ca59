"""What a subscription delivers."""

from __future__ import annotations

import base64
import http.client
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, overload

from sorcha.body import Body
from sorcha.connection import Refused
from sorcha.once import Once
from sorcha.processed import Database, Identity, Tables


@dataclass
class Delivery:
    """What the transactions share that the caller gets together."""

    #: Asks the peer for a body.
    open_body: Callable[[str], http.client.HTTPResponse]
    cursor: str = ""
    duplicate_window_ms: int = 0
    #: The reason, once the caller has reported a failure.
    failure: str | None = None
    #: The peer has answered that one of the bodies is erased.
    is_erased: bool = False
    #: The calls of `once` with these transactions.
    onces: list[Once] = field(default_factory=list)

    def __getstate__(self) -> dict[str, Any]:
        """A copy for another process has no connection to the database."""
        return {**vars(self), "onces": []}

    def set_failure(self, reason: object) -> None:
        self.failure = repr(reason) if isinstance(reason, BaseException) else str(reason)

    def finish(self, has_left: bool) -> None:
        """Is called when the caller asks for more, or has left its loop."""
        while self.onces:
            once = self.onces.pop()
            if once.is_interrupted() and self.failure is None:
                self.failure = "the consumer has left its loop over once"
            once.finish(has_left)


class Transaction:
    """One transaction."""

    __slots__ = ("_delivery", "_fields")

    def __init__(
        self, fields: Mapping[str, Any], open_body: Delivery | Callable[[str], http.client.HTTPResponse]
    ) -> None:
        self._fields = fields
        self._delivery = open_body if isinstance(open_body, Delivery) else Delivery(open_body)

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
        """1 and the number of earlier attempts that have failed. 0: the peer is older than 0.2.0 and does not count."""
        return int(self._fields.get("attempt", 0))

    @property
    def body(self) -> bytes:
        """The whole body. Large ones are fetched each time: use `open` for them."""
        text = self._fields.get("body")
        if text is not None:
            self._note_read()
            return base64.b64decode(text)
        with self.open() as stream:
            return stream.read()

    def open(self) -> Body:
        """The body as a stream of bytes, which raises `Incomplete` if it ends early. Close it after use.

        A body that was erased after its delivery raises `Refused` with the status 410.
        """
        self._note_read()
        try:
            return Body(self._delivery.open_body(self.id), self.size)
        except Refused as refused:
            if refused.status == 410:
                self._delivery.is_erased = True
            raise

    def fail(self, reason: object) -> None:
        """Keeps it from counting as processed, so that it comes again. In a `Batch`, all of the batch does."""
        self._delivery.set_failure(reason)
        for once in self._delivery.onces:
            once.fail(self.id)

    def _note_read(self) -> None:
        for once in self._delivery.onces:
            once.note_read(self.id)

    def _identify(self) -> Identity:
        key_hash, published_ms = self._fields.get("idempotencyHash"), self._fields.get("publishedUnixMs", 0)
        return Identity(self.id, self.cursor, key_hash, published_ms, self._delivery.duplicate_window_ms)

    def __repr__(self) -> str:
        return f"Transaction({self.id[:8]}, register={self.register!r}, size={self.size})"


@dataclass(frozen=True)
class Gap:
    """Transactions that are not delivered at their place.

    Without `origin`, `first` and `last` are positions at this peer, which has removed what was there. With it they are
    numbers of that origin.
    """

    first: int
    last: int
    origin: str | None
    #: They will not come any more.
    final: bool
    #: The register within which the origin's numbers count; `None`: all open registers share them.
    register: str | None = None


@dataclass(frozen=True)
class Erasure:
    """The order of a private register's owner to erase the bodies of transactions. It may come more than once."""

    #: 16 hexadecimal digits, the same at every peer.
    id: str
    register: str
    #: The SPIFFE URI of the owner or the operator.
    signer: str
    #: Seconds since 1970, by the clock of its signer.
    issued: float
    reason: str
    #: The ids of the transactions, also of those that this cursor has never delivered.
    transactions: tuple[str, ...]


class Missed(Exception):
    """Transactions were removed before this subscriber read them."""

    def __init__(self, gap: Gap) -> None:
        which = f"numbers of {gap.origin}" if gap.origin else "positions"
        which = f"{which} {gap.first} to {gap.last}"
        super().__init__(f"{which} were removed before they were read: pass on_missed to continue without them")
        self.gap = gap


class Batch(Sequence[Transaction]):
    """Transactions that were delivered together. It counts as processed when the next batch is asked for."""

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

    def fail(self, reason: object) -> None:
        """Keeps the batch from counting as processed, so that its transactions come again.

        If the database transaction of `once` is still open, what was written since `once` is rolled back.
        """
        for delivery in self._deliveries():
            delivery.set_failure(reason)
            for once in reversed(delivery.onces):
                once.fail_all()

    def once(self, database: Database, placeholder: str = "?") -> Iterator[Transaction]:
        """The transactions that their cursor has not processed with this database before, without duplicates.

        They are recorded in the database transaction that is open: commit it together with your own results.
        """
        once, by_id = Once(Tables(database, placeholder)), {each.id: each for each in self._transactions}
        for delivery in self._deliveries():
            # This call replaces one that was interrupted: the program retries, as after a deadlock.
            delivery.onces = [each for each in delivery.onces if not each.is_interrupted()] + [once]
        for identity in once.select([each._identify() for each in self._transactions]):
            yield by_id[identity.id]

    def _deliveries(self) -> list[Delivery]:
        return list({id(each._delivery): each._delivery for each in self._transactions}.values())
