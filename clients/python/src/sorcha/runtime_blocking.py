"""The runtime of `Peer`: blocking sockets and threads. None of these coroutines ever suspends."""

import contextlib
import contextvars
import os
import queue
import select
import socket
import ssl
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from typing import Any

from sorcha.runtime import TICK, Signal, Stream, Task, run_blocking

# Below the size from which malloc maps memory for each call.
RECEIVE_BYTES = 120 * 1024


class BlockingRuntime:
    """See `Runtime`."""

    is_async = False

    async def connect(self, host: str, port: int, tls: ssl.SSLContext | None, on_tick: Callable[[], None]) -> Stream:
        connected = _connect(host, port, on_tick)
        try:
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connected.settimeout(TICK)
            if tls is None:
                return _SocketStream(connected)
            connected = tls.wrap_socket(connected, server_hostname=host, do_handshake_on_connect=False)
            while True:
                with contextlib.suppress(TimeoutError):
                    connected.do_handshake()
                    return _SocketStream(connected)
                on_tick()
        except BaseException:
            connected.close()
            raise

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def spawn(self, name: str, work: Coroutine[Any, Any, None]) -> Task:
        return _ThreadTask(name, work)

    def create_signal(self) -> Signal:
        return _ThreadSignal()

    def create_lock(self) -> contextlib.AbstractAsyncContextManager[None]:
        return _ThreadLock()


def _connect(host: str, port: int, on_tick: Callable[[], None]) -> socket.socket:
    """Tries one more address of the host at each tick, and returns the first connection."""
    addresses = list(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    attempts: list[socket.socket] = []
    failure = OSError(f"{host} has no address")
    try:
        while addresses or attempts:
            if addresses:
                family, kind, protocol, _, address = addresses.pop(0)
                try:
                    attempts.append(_begin_connecting(socket.socket(family, kind, protocol), address))
                except OSError as error:
                    failure = error
                    continue
            if not (ready := _select(attempts, TICK, for_writing=True)):
                on_tick()
            for attempt in ready:
                attempts.remove(attempt)
                if not (code := attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)):
                    return attempt
                attempt.close()
                failure = OSError(code, os.strerror(code))
        raise failure
    finally:
        for attempt in attempts:
            attempt.close()


def _begin_connecting(attempt: socket.socket, address: tuple[Any, ...]) -> socket.socket:
    attempt.setblocking(False)
    try:
        attempt.connect(address)
    except BlockingIOError, InterruptedError:
        pass
    except BaseException:
        attempt.close()
        raise
    return attempt


def _select(sockets: list[socket.socket], seconds: float, for_writing: bool) -> list[socket.socket]:
    """Prefers `poll`, because `select` fails for descriptors above 1,023."""
    if not hasattr(select, "poll"):
        lists = select.select([] if for_writing else sockets, sockets if for_writing else [], sockets, seconds)
        return list({each for ready in lists for each in ready})
    poll = select.poll()
    for each in sockets:
        poll.register(each, select.POLLOUT if for_writing else select.POLLIN)
    events = poll.poll(seconds * 1000)
    return [each for each in sockets if each.fileno() in dict(events)] if events else []


class _SocketStream:
    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected

    async def send(self, data: bytes) -> int:
        try:
            return self._socket.send(data)
        except TimeoutError:
            return 0

    async def receive(self) -> bytes | None:
        try:
            return self._socket.recv(RECEIVE_BYTES)
        except TimeoutError:
            return None

    def is_reusable(self) -> bool:
        return not _select([self._socket], 0, for_writing=False)

    def get_socket(self) -> socket.socket | None:
        return self._socket

    def end_sending(self) -> None:
        # The method of `SSLSocket` would also stop decrypting what arrives.
        socket.socket.shutdown(self._socket, socket.SHUT_WR)

    def close(self) -> None:
        self._socket.close()


class _ThreadTask:
    is_detached = False

    def __init__(self, name: str, work: Coroutine[Any, Any, None]) -> None:
        context = contextvars.copy_context()
        self._thread = threading.Thread(target=run_blocking, args=(work,), name=name, daemon=True, context=context)
        self._thread.start()

    async def join(self) -> None:
        # The garbage collector may call this in the thread itself, or at the exit of Python, when no thread runs.
        if self._thread is not threading.current_thread() and not sys.is_finalizing():
            while self._thread.is_alive():
                self._thread.join(TICK)

    def cancel(self) -> None:
        """A thread cannot be interrupted. As a daemon, it does not keep the program from ending."""


class _ThreadSignal:
    """Uses `SimpleQueue`, which is safe in finalizers and signal handlers."""

    def __init__(self) -> None:
        self._notifications: queue.SimpleQueue[None] = queue.SimpleQueue()

    def notify(self) -> None:
        if self._notifications.empty():
            self._notifications.put(None)

    async def wait(self, seconds: float) -> None:
        with contextlib.suppress(queue.Empty):
            self._notifications.get(timeout=seconds)


class _ThreadLock:
    def __init__(self) -> None:
        self._lock = threading.Lock()

    async def __aenter__(self) -> None:
        self._lock.acquire()

    async def __aexit__(self, *_: object) -> None:
        self._lock.release()
