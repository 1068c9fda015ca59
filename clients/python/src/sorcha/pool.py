"""Connections that are kept between submissions, because a TLS handshake takes longer than a submission."""

from __future__ import annotations

import collections
import contextlib
import os
import time
from collections.abc import Iterator

from sorcha.connection import Connection
from sorcha.endpoint import Endpoint

# Guess: the threads of a busy publisher.
IDLE_MAX = 256
# Seconds after which a firewall may have forgotten an idle connection. Guess.
IDLE_TIMEOUT = 60


class Pool:
    """Gives each thread a connection of its own. The operations of a `deque` are atomic, so it needs no lock."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        #: With the process that used each, and when.
        self._idle: collections.deque[tuple[Connection, int, float]] = collections.deque()

    @contextlib.contextmanager
    def acquire(self) -> Iterator[Connection]:
        connection = self._take_idle() or Connection(self._endpoint)
        try:
            yield connection
        except BaseException:
            connection.close()
            raise
        if len(self._idle) < IDLE_MAX:
            self._idle.append((connection, os.getpid(), time.monotonic()))
        else:
            connection.close()

    def close(self) -> None:
        while connection := self._take_idle():
            connection.close()

    def _take_idle(self) -> Connection | None:
        with contextlib.suppress(IndexError):
            while True:
                connection, process, since = self._idle.pop()
                # After a fork the socket is the parent's.
                if process == os.getpid() and since > max(self._endpoint.failed_at, time.monotonic() - IDLE_TIMEOUT):
                    return connection
                connection.close()
        return None
