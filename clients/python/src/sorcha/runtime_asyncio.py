"""The runtime of `AsyncPeer`: transports and tasks of the running event loop."""

import asyncio
import collections
import contextlib
import socket
import ssl
import threading
from collections.abc import Callable, Coroutine
from typing import Any, cast

from sorcha.runtime import TICK, Signal, Stream, Task

# Received parts, of up to 256 KiB each, at which a stream stops reading until the program catches up.
UNREAD_PARTS_MAX = 16


class AsyncioRuntime:
    """See `Runtime`."""

    is_async = True

    def __init__(self) -> None:
        #: The event loop refers to its tasks only weakly.
        self._tasks: dict[asyncio.Task[None], _AsyncioTask] = {}

    async def connect(self, host: str, port: int, tls: ssl.SSLContext | None, on_tick: Callable[[], None]) -> Stream:
        loop, stream = asyncio.get_running_loop(), _TransportStream()
        # Other event loops, such as uvloop, lack this option.
        options: dict[str, Any] = {"happy_eyeballs_delay": TICK} if isinstance(loop, asyncio.BaseEventLoop) else {}
        connecting = loop.create_task(loop.create_connection(lambda: stream, host, port, ssl=tls, **options))
        try:
            while not (await asyncio.wait([connecting], timeout=TICK))[0]:
                on_tick()
        except BaseException:
            if not connecting.cancel() and not connecting.cancelled() and connecting.exception() is None:
                stream.close()
            raise
        return connecting.result()[1]

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def spawn(self, name: str, work: Coroutine[Any, Any, None]) -> Task:
        task = asyncio.create_task(work, name=name)
        self._tasks[task] = spawned = _AsyncioTask(task)
        task.add_done_callback(self._tasks.pop)
        return spawned

    async def join_all(self) -> None:
        """Waits for the background work that has begun so far."""
        for task, spawned in list(self._tasks.items()):
            if not spawned.is_detached and task.get_loop() is asyncio.get_running_loop():
                await spawned.join()

    def create_signal(self) -> Signal:
        return _AsyncioSignal()

    def create_lock(self) -> contextlib.AbstractAsyncContextManager[None]:
        return asyncio.Lock()


class _TransportStream(asyncio.Protocol):
    _transport: asyncio.Transport

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._parts: collections.deque[bytes] = collections.deque()
        self._waiter: asyncio.Future[None] | None = None
        self._error: Exception | None = None
        self._has_ended = self._has_timer = self._is_sending = False
        self._is_writing_paused = self._is_reading_paused = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._parts.append(data)
        if len(self._parts) >= UNREAD_PARTS_MAX and not self._is_reading_paused:
            self._is_reading_paused = True
            self._transport.pause_reading()
        self._wake()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, error: Exception | None) -> None:
        if not self._has_ended:
            self._has_ended, self._error = True, error
        self._wake()

    def pause_writing(self) -> None:
        self._is_writing_paused = True

    def resume_writing(self) -> None:
        self._is_writing_paused = False
        self._wake()

    async def send(self, data: bytes) -> int:
        if self._is_writing_paused:
            await self._wait()
        elif self._is_sending:
            # Lets the loop read an early refusal, which a failing write would discard.
            await asyncio.sleep(0)
        if self._has_ended or self._transport.is_closing():
            raise BrokenPipeError("the peer has closed the connection")
        if self._is_writing_paused:
            return 0
        self._is_sending = True
        self._transport.write(data)
        return len(data)

    async def receive(self) -> bytes | None:
        self._is_sending = False
        if not self._parts and not self._has_ended:
            if self._is_reading_paused:
                self._is_reading_paused = False
                self._transport.resume_reading()
            await self._wait()
        if self._parts:
            return self._parts.popleft()
        if self._error is not None:
            raise self._error
        return b"" if self._has_ended else None

    def is_reusable(self) -> bool:
        return not self._parts and not self._has_ended and self._loop is asyncio.get_running_loop()

    def get_socket(self) -> socket.socket | None:
        return None if self._has_ended else self._transport.get_extra_info("socket")

    def end_sending(self) -> None:
        # Transports with TLS have no `write_eof`.
        if (own := self._transport.get_extra_info("socket")) is not None:
            with own.dup() as duplicate:
                duplicate.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        if not self._loop.is_closed():
            self._transport.abort()

    def _wait(self) -> asyncio.Future[None]:
        self._waiter = self._loop.create_future()
        # Many short waits share one timer, which is cheaper than a timer for each request.
        if not self._has_timer:
            self._start_timer()
        return self._waiter

    def _start_timer(self) -> None:
        self._has_timer = True
        self._loop.call_later(TICK, self._tick, self._waiter)

    def _tick(self, waiter: asyncio.Future[None] | None) -> None:
        self._has_timer = False
        if self._waiter is waiter:
            self._wake()
        elif self._waiter is not None:
            self._start_timer()

    def _wake(self) -> None:
        waiter, self._waiter = self._waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)


class _AsyncioTask:
    is_detached = False

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task

    async def join(self) -> None:
        await asyncio.wait([self._task])

    def cancel(self) -> None:
        self._task.cancel()


class _AsyncioSignal:
    def __init__(self) -> None:
        self._loop, self._thread = asyncio.get_running_loop(), threading.get_ident()
        self._event = asyncio.Event()

    def notify(self) -> None:
        if self._loop.is_closed():
            return
        if threading.get_ident() == self._thread:
            self._event.set()
        else:
            self._loop.call_soon_threadsafe(self._event.set)

    async def wait(self, seconds: float) -> None:
        timer = self._loop.call_later(seconds, self._event.set)
        try:
            await self._event.wait()
        finally:
            timer.cancel()
            self._event.clear()
