"""Reads transactions without a cursor, from the peer's stream of server-sent events."""

import binascii
import json
import math
import time
from typing import Any, Self
from urllib.parse import urlencode

from sorcha.body import BodySource
from sorcha.channel import Channel
from sorcha.connection import SILENCE_MAX
from sorcha.consumer import Selection
from sorcha.delivery import Delivery
from sorcha.errors import Closed, Unavailable, UsageError
from sorcha.notices import handle_notice
from sorcha.pool import Pool
from sorcha.runtime import run_blocking
from sorcha.transaction import Transaction

# Seconds for which opening the stream is retried, as for the other calls.
OPEN_PATIENCE = 60


class StreamReader:
    """One subscription without a cursor. The peer stores nothing about it."""

    def __init__(self, pool: Pool, selection: Selection, start: str, follow: bool, timeout: float | None) -> None:
        query = {"register": selection.registers, "registerPattern": selection.patterns, "from": start}
        self._target = f"GET /v1/subscribe?{urlencode(query, doseq=True)}"
        self._pool, self._follows = pool, follow
        self._timeout = math.inf if timeout is None else timeout
        #: `None` until the stream is opened.
        self._deadline: float | None = None
        self._stop = pool.consumer_stop
        self._connection = pool.connect()
        self._channel: Channel | None = None
        self._buffer = bytearray()

    async def open(self) -> None:
        """When this returns, the peer has fixed the place at which `latest` starts."""
        self._deadline = time.monotonic() + self._timeout
        connection = self._connection
        connection.stop = self._stop
        try:
            patience = min(self._timeout, OPEN_PATIENCE)
            self._channel = await connection.retry(patience, lambda: connection.send(self._target))
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self._channel = None
        self._connection.close()

    async def read(self) -> Transaction | None:
        """The next transaction, or `None` at the end. An error ends the stream too."""
        transaction = None
        try:
            transaction = await self._read_transaction()
        except Closed:
            pass
        finally:
            if transaction is None:
                self.close()
        return transaction

    async def _read_transaction(self) -> Transaction | None:
        while True:
            name, fields = await self._read_event()
            match name:
                case "transaction":
                    await self._complete_body(fields)
                    return Transaction(fields, Delivery(BodySource(self._pool, self._connection.route.host)))
                case "caught-up" if not self._follows:
                    return None
                case "gap" | "origin-gap":
                    await handle_notice(fields | {"event": name}, None, None, self._pool.runtime.is_async)

    async def _complete_body(self, fields: dict[str, Any]) -> None:
        """Joins the further parts of a large body."""
        if not fields.get("more"):
            return
        body, part = bytearray(binascii.a2b_base64(fields["body"])), fields
        while part["more"]:
            name, part = await self._read_event()
            if name != "body":
                raise Unavailable(f"the peer has sent the event {name} within the body of {fields['id']}")
            body += binascii.a2b_base64(part["body"])
        fields["body"] = binascii.b2a_base64(body, newline=False).decode()

    async def _read_event(self) -> tuple[str, dict[str, Any]]:
        """Skips the comments with which the peer keeps an idle stream alive."""
        while True:
            lines = (line.partition(b":") for line in (await self._read_block()).split(b"\n"))
            values = {name: value.strip() for name, _, value in lines}
            if b"event" not in values:
                continue
            name, fields = values[b"event"].decode(), json.loads(values[b"data"])
            if name == "end":
                raise self._connection.convert_problem(fields["status"], fields)
            return name, fields

    async def _read_block(self) -> bytes:
        if self._deadline is None:
            raise UsageError("tail has not begun: use it in a `with` block, or in `async with` for AsyncPeer")
        searched = 0
        while True:
            if self._channel is None or self._stop.is_set():
                raise Closed
            if (left := self._deadline - time.monotonic()) <= 0:
                raise TimeoutError(f"the timeout of {self._timeout:g} s has passed")
            if (end := self._buffer.find(b"\n\n", searched)) >= 0:
                block = bytes(self._buffer[:end])
                del self._buffer[: end + 2]
                return block
            searched = max(len(self._buffer) - 1, 0)
            self._channel.set_limits(min(left, SILENCE_MAX), self._stop, is_long_poll=True)
            try:
                if not (part := await self._channel.read_part()):
                    raise ConnectionError("the peer has closed it")
                self._buffer += part
            except OSError as error:
                if time.monotonic() < self._deadline and not self._stop.is_set():
                    raise Unavailable(f"the stream of transactions has ended: {error}") from error


class Tail:
    """The transactions of `Peer.tail`. Use it in a `with` block."""

    def __init__(self, reader: StreamReader) -> None:
        self._reader = reader

    def __enter__(self) -> Self:
        run_blocking(self._reader.open())
        return self

    def __exit__(self, *_: object) -> None:
        self._reader.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Transaction:
        if (transaction := run_blocking(self._reader.read())) is None:
            raise StopIteration
        return transaction


class AsyncTail:
    """The transactions of `AsyncPeer.tail`. Use it in an `async with` block."""

    def __init__(self, reader: StreamReader) -> None:
        self._reader = reader

    async def __aenter__(self) -> Self:
        await self._reader.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._reader.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Transaction:
        if (transaction := await self._reader.read()) is None:
            raise StopAsyncIteration
        return transaction
