"""What the blocking client and the asyncio client do differently: sockets, waiting and background work.

All other code is written once, as coroutines that await only a `Runtime`. The blocking runtime blocks instead of
suspending, so `run_blocking` completes such a coroutine without an event loop.
"""

import math
import socket
import ssl
import threading
import time
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from sorcha.errors import Closed

# Seconds after which a wait checks its timeout and its `Stop`.
TICK = 0.1
# Seconds after which a consumer that has stopped gives up reporting to a silent peer. Guess.
CLEANUP_TIMEOUT = 3.0


class Stop:
    """Asks waits to end. They poll it, so `set` needs no lock and is safe in a signal handler and in any thread."""

    def __init__(self, parent: Stop | None = None, event: threading.Event | None = None) -> None:
        self._parent, self._event = parent, event
        self._is_set = False
        self._deadline = math.inf

    def set(self) -> None:
        self._is_set = True

    def is_set(self) -> bool:
        return (
            self._is_set
            or (self._parent is not None and self._parent.is_set())
            or (self._event is not None and self._event.is_set())
            or (self._deadline != math.inf and time.monotonic() > self._deadline)
        )

    def for_cleanup(self) -> Stop:
        """The `Stop` for a request that must be made even after this one is set."""
        if not self.is_set():
            return self
        later = Stop()
        later._deadline = time.monotonic() + CLEANUP_TIMEOUT
        return later


class Stream(Protocol):
    """A TCP connection, with or without TLS."""

    async def send(self, data: bytes) -> int:
        """Returns the number of bytes that were sent, or 0 after a tick."""

    async def receive(self) -> bytes | None:
        """Returns `None` after a tick of silence, and no bytes at the end."""

    def is_reusable(self) -> bool:
        """False if there is something to read between two requests, which means that the peer has closed it."""

    def get_socket(self) -> socket.socket | None:
        """Only for reading its options."""

    def end_sending(self) -> None: ...

    def close(self) -> None: ...


class Signal(Protocol):
    """Wakes one waiter, now or at its next wait. Any thread may notify."""

    def notify(self) -> None: ...

    async def wait(self, seconds: float) -> None: ...


class Task(Protocol):
    """Work in the background."""

    #: Closing the client neither ends it nor waits for it.
    is_detached: bool

    async def join(self) -> None: ...

    def cancel(self) -> None:
        """Interrupts the work, if the runtime can."""


class Runtime(Protocol):
    """Either threads and blocking sockets, or asyncio."""

    is_async: bool

    async def connect(self, host: str, port: int, tls: ssl.SSLContext | None, on_tick: Callable[[], None]) -> Stream:
        """`on_tick` ends the attempt by raising."""

    async def sleep(self, seconds: float) -> None: ...

    def spawn(self, name: str, work: Coroutine[Any, Any, None]) -> Task: ...

    def create_signal(self) -> Signal: ...

    def create_lock(self) -> AbstractAsyncContextManager[None]: ...


async def pause(runtime: Runtime, seconds: float, stop: Stop) -> None:
    """Sleeps, or raises `Closed` once `stop` is set."""
    until = time.monotonic() + seconds
    while not stop.is_set():
        if (left := until - time.monotonic()) <= 0:
            return
        await runtime.sleep(min(left, TICK))
    raise Closed


def run_blocking[Result](work: Coroutine[Any, Any, Result]) -> Result:
    """Completes a coroutine that awaits only the blocking runtime."""
    try:
        work.send(None)
    except StopIteration as end:
        result: Result = end.value
        return result
    work.close()
    raise TypeError("the blocking client was given something that needs an event loop: use AsyncPeer")
