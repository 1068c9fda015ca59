"""The body of a transaction as a stream that cannot end early unnoticed."""

import http.client
import io
import types
from collections.abc import AsyncGenerator, Buffer
from typing import Any, NamedTuple
from urllib.parse import quote

from sorcha.channel import Channel
from sorcha.errors import Refused, Unavailable
from sorcha.pool import Pool
from sorcha.route import FAILOVER_PERIOD
from sorcha.runtime import run_blocking

# Seconds that the peer may take to read a part of a body from its disk. Guess.
BODY_WAIT = 5


class Incomplete(Unavailable, http.client.IncompleteRead):
    """The connection ended before the body did. What was read is not the whole body: open it again."""

    def __init__(self, received: int, size: int) -> None:
        self.args = (received, size)
        self.retry_after = 0
        self.partial = b""
        self.expected = size - received

    def __str__(self) -> str:
        received, size = self.args
        return f"the body ended after {received} of {size} bytes: read it again"

    def __repr__(self) -> str:
        return f"Incomplete{self.args}"


class BodySource(NamedTuple):
    """The peer that has delivered a batch, which leaves large bodies out."""

    pool: Pool
    host: str

    async def open(self, transaction: str) -> Channel:
        """The caller reads the body from the channel, and closes it."""
        connection = self.pool.connect(self.host)

        async def attempt() -> Channel:
            try:
                target = f"GET /v1/transactions/{quote(transaction, safe='')}/body"
                return await connection.send(target, "Connection: close\r\n", wait=BODY_WAIT)
            except Refused as refused:
                if refused.status == 404:
                    # Another peer than the one that delivered the transaction may not have it yet.
                    raise Unavailable(str(refused)) from refused
                raise

        try:
            return await connection.retry(FAILOVER_PERIOD if self.pool.endpoint.tls else 0, attempt)
        except BaseException as error:
            connection.close()
            if isinstance(error, Unavailable) and isinstance(error.__cause__, Refused):
                raise error.__cause__ from None
            raise


async def read_parts(channel: Channel, size: int) -> AsyncGenerator[bytes]:
    """Yields a body of `size` bytes, and closes the channel."""
    received = 0
    try:
        while part := await channel.read_part():
            received += len(part)
            yield part
    except OSError as error:
        raise Incomplete(received, size) from error
    finally:
        channel.close()
    if received != size:
        raise Incomplete(received, size)


class BlockingAnswer(http.client.HTTPResponse):
    """Reads from a channel. Programs use the status and the headers of a `Body` as `http.client` has them."""

    def __init__(self, channel: Channel) -> None:
        self._channel, self._rest = channel, memoryview(b"")
        head: Any = types.SimpleNamespace(makefile=lambda _: io.BytesIO(channel.head + b"\r\n\r\n"))
        super().__init__(head)
        self.begin()

    def readinto(self, buffer: Buffer) -> int:
        part = self._rest or memoryview(run_blocking(self._channel.read_part()))
        target = memoryview(buffer).cast("B")
        count = min(len(part), len(target))
        target[:count] = part[:count]
        self._rest = part[count:]
        return count

    def close(self) -> None:
        self._channel.close()
        super().close()


class _CountingReader(io.RawIOBase):
    """Compares the length with the transaction's, because an early end may look like a normal one."""

    def __init__(self, answer: http.client.HTTPResponse, size: int) -> None:
        self._answer = answer
        self._size = size
        self._received = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int:
        try:
            count = self._answer.readinto(buffer)
        except (http.client.IncompleteRead, OSError) as error:
            raise Incomplete(self._received, self._size) from error
        self._received += count
        if count == 0 and memoryview(buffer).nbytes > 0 and self._received != self._size:
            raise Incomplete(self._received, self._size)
        return count

    def close(self) -> None:
        self._answer.close()
        super().close()


class Body(io.BufferedReader):
    """A binary file that raises `Incomplete` instead of ending early. It also has the attributes of the HTTP answer."""

    def __init__(self, answer: http.client.HTTPResponse, size: int) -> None:
        self._answer = answer
        super().__init__(_CountingReader(answer, size))

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        return getattr(self._answer, name)
