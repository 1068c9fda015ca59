"""Extends the leases of a consumer while a batch arrives, which on a slow line can take longer than a lease."""

import contextlib
import functools
import re

from sorcha.connection import Connection
from sorcha.cursor import cursor_path
from sorcha.duration import format_duration
from sorcha.errors import REQUEST_ERRORS
from sorcha.runtime import Stop, pause

# The peer names the batch first, within these bytes.
_BATCH, _HEAD_BYTES = re.compile(rb'\{"batch":"([\w-]+)"'), 64
# Extensions in the time of one lease. Each may wait in the buffers that the download fills. Guess.
EXTENSIONS_PER_LEASE = 10


class ArrivingBatch:
    """Uses a second connection, because the download occupies that of the consumer."""

    def __init__(self, connection: Connection, cursor: str, lease: float, held: list[str]) -> None:
        self._connection, self._cursor, self._lease = connection, cursor, lease
        #: The names of the consumer's other batches.
        self._held = held
        self._head, self._stop = b"", Stop(connection.stop)

    def note_part(self, part: bytes) -> None:
        if len(self._head) < _HEAD_BYTES:
            self._head += part[:_HEAD_BYTES]
            if len(self._head) >= _HEAD_BYTES and (match := _BATCH.match(self._head)):
                self._connection.runtime.spawn("sorcha-lease", self._extend(match[1].decode()))

    def close(self) -> None:
        self._stop.set()

    async def _extend(self, arriving: str) -> None:
        second = self._connection.duplicate(self._stop)
        # The consumer learns of a lost lease with its own next request.
        with contextlib.closing(second), contextlib.suppress(ValueError, *REQUEST_ERRORS):
            while True:
                await pause(second.runtime, self._lease / EXTENSIONS_PER_LEASE, self._stop)
                for batch in (arriving, *self._held):
                    target = (
                        f"POST {cursor_path(self._cursor)}/extend?batch={batch}&lease={format_duration(self._lease)}"
                    )
                    await second.retry(self._lease, functools.partial(second.json, target, "extended"), stays=True)
