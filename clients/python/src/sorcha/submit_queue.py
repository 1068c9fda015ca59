"""Keeps concurrent calls of `AsyncPeer.submit` in order, and lets them share requests."""

from __future__ import annotations

import asyncio
import collections
import itertools
import time
from typing import NamedTuple

from sorcha.errors import Closed, Unavailable
from sorcha.pool import Pool
from sorcha.publisher import Publisher, SubmitOptions, fail_upload, take_group
from sorcha.submission import Upload

# Seconds for which a wait for holders may delay later submissions. Guess: a round trip between two continents.
FIRST_WAIT = 0.5
# Seconds between two checks for queued submissions whose patience has ended.
EXPIRY_INTERVAL = 0.5


class _Entry(NamedTuple):
    upload: Upload
    options: SubmitOptions
    queued_at: float
    finished: asyncio.Future[None]


class SubmitQueue:
    """Has one request in flight, because a second could overtake it. What gathers meanwhile shares the next request."""

    def __init__(self, pool: Pool) -> None:
        self._pool, self._stop, self._loop = pool, pool.stop, asyncio.get_running_loop()
        self._entries: collections.deque[_Entry] = collections.deque()
        self._sending: Publisher | None = None
        self._is_draining = self._has_timer = False
        #: Patience counts from here at the earliest, so that a long queue at a healthy peer does not use it up.
        self._answered_at = 0.0

    def is_current(self) -> bool:
        """False after the client was closed, and in another event loop."""
        return self._stop is self._pool.stop and self._loop is asyncio.get_running_loop()

    def add(self, upload: Upload, options: SubmitOptions) -> asyncio.Future[None]:
        """The future is done when the upload has its result."""
        finished = self._loop.create_future()
        self._entries.append(_Entry(upload, options, time.monotonic(), finished))
        if not self._is_draining:
            self._is_draining = True
            self._pool.runtime.spawn("sorcha-submit", self._drain())
        elif not self._has_timer:
            self._has_timer = True
            self._loop.call_later(EXPIRY_INTERVAL, self._check_patience)
        return finished

    async def _drain(self) -> None:
        try:
            while self._entries:
                # After a close there is one more request, for the handlers that are finishing.
                is_last = self._stop.is_set()
                await self._send_next()
                if is_last:
                    break
                if not self._entries:
                    # A caller that submits in a loop adds its next one now, which saves starting another task.
                    await asyncio.sleep(0)
        finally:
            self._is_draining, self._sending = False, None
            while self._entries:
                _wake([self._entries.popleft()], Closed())

    async def _send_next(self) -> None:
        options = self._entries[0].options
        alike = itertools.takewhile(lambda each: each.options == options, self._entries)
        uploads = take_group(each.upload for each in alike)
        entries = [self._entries.popleft() for _ in uploads]
        # A cancelled caller may not have run yet to withdraw its upload.
        if not (uploads := [each.upload for each in entries if not each.finished.cancelled()]):
            return
        connection = self._pool.acquire()
        connection.stop = self._stop
        options = SubmitOptions(options.ack, self._find_deadline(entries[-1]) - time.monotonic(), options.wait)
        self._sending = publisher = Publisher(connection, uploads, options)
        if await self._publish(publisher, entries, is_first_round=True):
            # They are stored, so later submissions cannot overtake them any more.
            self._pool.runtime.spawn("sorcha-submit", self._await_holders(publisher, entries))
        if publisher.outage is None:
            self._answered_at = time.monotonic()
        else:
            self._expire(publisher.outage)

    async def _await_holders(self, publisher: Publisher, entries: list[_Entry]) -> None:
        await self._publish(publisher, entries, is_first_round=False)

    async def _publish(self, publisher: Publisher, entries: list[_Entry], is_first_round: bool) -> bool:
        """Returns whether some still lack holders."""
        try:
            await (publisher.send_round(FIRST_WAIT) if is_first_round else publisher.finish())
        except BaseException as error:
            publisher.connection.close()
            _wake(entries, error if isinstance(error, Exception) else Closed())
            if not isinstance(error, Exception):
                raise
            return False
        _wake(entries, None)
        if not publisher.unfinished:
            self._pool.release(publisher.connection)
        return bool(publisher.unfinished)

    def _find_deadline(self, entry: _Entry) -> float:
        return max(entry.queued_at, self._answered_at) + entry.options.patience

    def _check_patience(self) -> None:
        route = None if self._sending is None else self._sending.connection.route
        if route is not None and route.failing_since and time.monotonic() - route.failing_since > EXPIRY_INTERVAL:
            self._expire(Unavailable(f"the peer has not accepted the earlier submissions yet: {route.host}"))
        self._has_timer = bool(self._entries)
        if self._has_timer:
            self._loop.call_later(EXPIRY_INTERVAL, self._check_patience)

    def _expire(self, error: Unavailable) -> None:
        now = time.monotonic()
        _wake([each for each in self._entries if isinstance(error, Closed) or self._find_deadline(each) <= now], error)
        self._entries = collections.deque(each for each in self._entries if not each.finished.done())


def _wake(entries: list[_Entry], error: Exception | None) -> None:
    """Wakes the callers that have a result. With an `error`, that is the result of all others."""
    for upload, _, _, finished in entries:
        if upload.result is None and error is not None:
            fail_upload(upload, error)
        if upload.result is not None and not finished.done():
            finished.set_result(None)
