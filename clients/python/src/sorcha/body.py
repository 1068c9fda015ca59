"""The body of a transaction as a stream that cannot end early unnoticed."""

from __future__ import annotations

import http.client
import io
from typing import Any

from sorcha.connection import Unavailable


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


class _CountingReader(io.RawIOBase):
    """Compares the length with the transaction's, because `http.client` reports an early end as a normal one."""

    def __init__(self, answer: http.client.HTTPResponse, size: int) -> None:
        self._answer = answer
        self._size = size
        self._received = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:  # noqa: ANN401 (`Buffer` needs Python 3.12)
        try:
            count = self._answer.readinto(buffer)
        except (http.client.IncompleteRead, OSError) as error:
            raise Incomplete(self._received, self._size) from error
        self._received += count
        if count == 0 and len(buffer) > 0 and self._received != self._size:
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
