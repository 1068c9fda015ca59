"""The connections of a client. They are kept between calls, because a TLS handshake takes longer than a submission."""

import collections
import contextlib
import os
import time

from sorcha.connection import Connection
from sorcha.endpoint import Endpoint, Settings
from sorcha.probe import Prober
from sorcha.runtime import Runtime, Stop

# Guess: the threads of a busy publisher.
IDLE_MAX = 256
# Seconds after which a firewall may have forgotten an idle connection. Guess.
IDLE_TIMEOUT = 60


class Pool:
    """Gives each call a connection of its own. The operations of a `deque` are atomic, so it needs no lock."""

    def __init__(self, settings: Settings, runtime: Runtime) -> None:
        self.endpoint, self.runtime = Endpoint(settings), runtime
        #: Ends the calls that have begun since the last `shutdown`.
        self.stop = Stop()
        #: Ends the subscriptions, consumers and fetches that have begun since the last `close`.
        self.consumer_stop = Stop()
        self._forget_connections()

    def __reduce__(self) -> tuple[object, ...]:
        """A copy for another process has connections of its own."""
        return Pool, (self.endpoint.settings, type(self.runtime)())

    def connect(self, host: str | None = None) -> Connection:
        """A connection that the caller closes."""
        self._check_process()
        return Connection(self.endpoint, self.runtime, self._prober, self.stop, host)

    def acquire(self, cursor: str = "") -> Connection:
        """A connection that the caller releases. Each cursor has its own, which stay at the peer that serves it."""
        self._check_process()
        idle = self._idle.get(cursor)
        while idle:
            try:
                connection, since = idle.pop()
            except IndexError:
                break
            if since > max(self.endpoint.failed_at, time.monotonic() - IDLE_TIMEOUT):
                connection.stop = self.stop
                return connection
            connection.close()
        return self.connect()

    def release(self, connection: Connection, cursor: str = "") -> None:
        connection.after_move = None
        if connection.stop not in (self.stop, self.consumer_stop) or len(self._idle.get(cursor, ())) >= IDLE_MAX:
            connection.close()
            return
        if len(self._idle) > IDLE_MAX:
            self.close_idle()
        if not cursor and (connection.route.failing_since or connection.route.refusal):
            connection.route.end_outage()
        self._idle[cursor].append((connection, time.monotonic()))

    def shutdown(self) -> None:
        """Ends the calls that are running. Later calls work."""
        stop, self.stop = self.stop, Stop()
        stop.set()
        self.close()

    def close(self) -> None:
        """Ends only the calls that consume from a cursor."""
        stop, self.consumer_stop = self.consumer_stop, Stop()
        stop.set()
        self.close_idle()

    def close_idle(self) -> None:
        self._prober.close()
        for cursor in list(self._idle):
            idle = self._idle.pop(cursor, None)
            # Another thread may take the last one.
            with contextlib.suppress(IndexError):
                while idle:
                    idle.pop()[0].close()

    def _check_process(self) -> None:
        # After a fork the sockets are the parent's.
        if self._process != os.getpid():
            if not self.runtime.is_async:
                self.close_idle()
            self._forget_connections()

    def _forget_connections(self) -> None:
        self._process: int = os.getpid()
        self._prober: Prober = Prober(self.endpoint, self.runtime)
        #: By cursor, each with the time of its release.
        self._idle: dict[str, collections.deque[tuple[Connection, float]]] = collections.defaultdict(collections.deque)
