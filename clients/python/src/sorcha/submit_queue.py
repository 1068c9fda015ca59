"""Keeps concurrent calls of `AsyncPeer.submit` in order, and lets them share requests."""

import asyncio
import collections
import itertools
import math
import time
from dataclasses import dataclass

from sorcha.connection import FAILOVER_WAIT, Connection
from sorcha.errors import Closed, Unavailable
from sorcha.pool import Pool
from sorcha.publisher import CLOSING_WAIT, Publisher, SubmitOptions, fail_upload, take_group
from sorcha.receipt import Pending
from sorcha.runtime import TICK
from sorcha.submission import Upload

# Seconds for which the peer waits for holders while no submission is queued. Guess: a round trip and a disk write.
IDLE_WAIT = 0.05
# The same for a question between queued submissions: enough for the peer to ask the other peers.
BUSY_WAIT = 0.005
# The pause before the next question about a submission, as a part of the time for which it has waited. Guess.
PAUSE_SHARE = 0.25
# Seconds between two checks for queued submissions whose patience has ended.
EXPIRY_INTERVAL = 0.5


@dataclass(slots=True)
class _Entry:
    upload: Upload
    options: SubmitOptions
    queued_at: float
    finished: asyncio.Future[None]
    #: Once it lacks holders: since when, and the time of the next question.
    stored_at: float = 0
    ask_at: float = 0


class SubmitQueue:
    """Has one request in flight, because a second could overtake it. What gathers meanwhile shares the next request.

    No request waits long for holders. The queue asks for them between its submissions, and on the same connection,
    because behind a Service another one may lead to another peer.
    """

    def __init__(self, pool: Pool) -> None:
        self._pool, self._stop, self._loop = pool, pool.stop, asyncio.get_running_loop()
        self._entries: collections.deque[_Entry] = collections.deque()
        #: The submissions that are stored and lack holders, in order.
        self._stored: list[_Entry] = []
        #: Until then queued submissions go before questions about holders.
        self._submits_until = 0.0
        self._added = pool.runtime.create_signal()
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
        self._added.notify()
        if not self._is_draining:
            self._is_draining = True
            self._pool.runtime.spawn("sorcha-submit", self._drain())
        elif not self._has_timer:
            self._has_timer = True
            self._loop.call_later(EXPIRY_INTERVAL, self._check_patience)
        return finished

    async def _drain(self) -> None:
        connection = self._pool.acquire()
        connection.stop = self._stop
        try:
            while self._entries or self._stored:
                if self._stop.is_set():
                    # After a close there is one more request, for the handlers that are finishing.
                    if self._entries:
                        await self._send_next(connection)
                    if self._stored:
                        for entry in self._stored:
                            entry.ask_at = 0
                        await self._ask_next(connection, CLOSING_WAIT)
                    break
                await self._take_turn(connection)
                if not self._entries:
                    # A caller that submits in a loop adds its next one now, which saves starting another task.
                    await asyncio.sleep(0)
        finally:
            self._is_draining, self._sending = False, None
            self._pool.release(connection)
            _wake([*self._stored, *self._entries], Closed())
            self._stored.clear()
            self._entries.clear()

    async def _take_turn(self, connection: Connection) -> None:
        # Another peer must get the earlier submissions first.
        connection.after_move = (lambda: self._store_again(connection)) if self._stored else None
        now, due_at = time.monotonic(), math.inf
        if not self._entries or now >= self._submits_until:
            self._stored = [each for each in self._stored if not each.finished.done()]
            due_at = min((each.ask_at for each in self._stored), default=math.inf)
        if due_at <= now:
            await self._ask_next(connection, BUSY_WAIT if self._entries else IDLE_WAIT)
            self._submits_until = time.monotonic() + max(time.monotonic() - now, IDLE_WAIT)
        elif self._entries:
            await self._send_next(connection)
        elif self._stored:
            await self._added.wait(min(due_at - now, TICK))

    async def _send_next(self, connection: Connection) -> None:
        options = self._entries[0].options
        alike = itertools.takewhile(lambda each: each.options == options, self._entries)
        entries = [self._entries.popleft() for _ in take_group(each.upload for each in alike)]
        patience = self._find_deadline(entries[-1]) - time.monotonic()
        await self._publish(connection, entries, patience, 0 if self._entries else min(IDLE_WAIT, options.wait))
        for entry in entries:
            if not entry.finished.done():
                entry.stored_at = entry.ask_at = time.monotonic()
                self._stored.append(entry)

    async def _ask_next(self, connection: Connection, wait: float) -> None:
        """Asks for the holders of the submission that is most overdue, and of those that can share its request."""
        began = time.monotonic()
        due = sorted((each for each in self._stored if each.ask_at <= began + IDLE_WAIT), key=lambda each: each.ask_at)
        alike = [each for each in due if each.options.ack == due[0].options.ack]
        entries = sorted(alike[: len(take_group(each.upload for each in alike))], key=lambda each: each.queued_at)
        await self._publish(connection, entries, max(each.options.patience for each in entries), wait)
        now = time.monotonic()
        for entry in entries:
            upload, pause = entry.upload, min(PAUSE_SHARE * (began - entry.stored_at), FAILOVER_WAIT)
            if now - began < wait / 2:
                # The peer does not wait if no other peer can meet the level. That counts as a whole round.
                entry.stored_at -= FAILOVER_WAIT
                pause = 0
            until = entry.stored_at + entry.options.wait
            entry.ask_at = min(now + pause, until)
            if now >= until and upload.result is None and upload.pending is not None:
                upload.fail(Pending(upload.pending, entry.options.ack or 1, upload.key))
        _wake(entries, None)

    async def _store_again(self, connection: Connection) -> None:
        for ack, alike in itertools.groupby(self._stored, lambda each: each.options.ack):
            uploads = [each.upload for each in alike]
            while group := take_group(uploads):
                await Publisher(connection, group, SubmitOptions(ack, 0, math.inf)).store_again()
                del uploads[: len(group)]
        _wake(self._stored, None)

    async def _publish(self, connection: Connection, entries: list[_Entry], patience: float, wait: float) -> None:
        """Makes one round, and wakes the callers that have a result after it."""
        # A cancelled caller may not have run yet to withdraw its upload.
        if not (uploads := [each.upload for each in entries if not each.finished.done()]):
            return
        options = SubmitOptions(entries[0].options.ack, patience, math.inf)
        self._sending = publisher = Publisher(connection, uploads, options)
        try:
            await publisher.send_round(wait)
        except BaseException as error:
            connection.close()
            _wake(entries, error if isinstance(error, Exception) else Closed())
            if not isinstance(error, Exception):
                raise
        _wake(entries, None)
        if publisher.outage is None:
            self._answered_at = time.monotonic()
        else:
            connection.route.end_outage()
            self._expire(publisher.outage)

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
        unfinished = [*self._stored, *self._entries]
        _wake([each for each in unfinished if isinstance(error, Closed) or self._find_deadline(each) <= now], error)
        self._entries = collections.deque(each for each in self._entries if not each.finished.done())


def _wake(entries: list[_Entry], error: Exception | None) -> None:
    """Wakes the callers that have a result. With an `error`, that is the result of all others."""
    for entry in entries:
        upload, finished = entry.upload, entry.finished
        if upload.result is None and error is not None:
            fail_upload(upload, error)
        if upload.result is not None and not finished.done():
            finished.set_result(None)
