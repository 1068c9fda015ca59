"""Decides where a connection makes its next attempt after a failure, and after what pause."""

import random
import time
from collections.abc import Callable
from dataclasses import dataclass

from sorcha.endpoint import Endpoint
from sorcha.errors import CertificateError, Refused, Unavailable
from sorcha.version import UPGRADE_REQUIRED

# Seconds. clients/README.md explains these times, which are the same in all client libraries.
# The beginning of an outage, in which attempts follow each other quickly.
FAILOVER_PERIOD = 15.0
# The peers need 3 s to notice that one is gone, and then name its successor.
TAKE_OVER_AFTER = 4.0
STANDBY_PAUSE = 1.0
# Bounds how late a client notices that its peer has recovered.
PAUSE_MAX = 5.0
# Applies instead while a worker holds a batch, because a restarted peer waits only 3 s for it to resume.
HOLDING_PAUSE_MAX = 0.5
WARN_AFTER = 5.0
# Connections to a single address before a refusal is final. With one unfit peer of three, all reach it once in 729.
SINGLE_ADDRESS_ATTEMPTS = 6


@dataclass(frozen=True)
class Rejection:
    """What a peer has answered to an attempt that may succeed later or elsewhere."""

    status: int
    #: The peer that a 421 names, and whether the cursor has live consumers there.
    served_by: str = ""
    is_in_use: bool = False


def is_filter_conflict(refused: Refused) -> bool:
    """Whether other consumers use the cursor with another filter."""
    return refused.status == 409 and refused.field == "cursor"


def is_unfit(error: Refused | CertificateError) -> bool:
    """Whether the error may come from this peer's certificate, tokens, memberships or version, so another may fit."""
    if isinstance(error, CertificateError) or error.status in (401, 403, UPGRADE_REQUIRED):
        return True
    return error.status in (404, 409) and error.field == "register"


class Route:
    """The peer that one connection uses, and the state of its outage."""

    def __init__(self, endpoint: Endpoint, host: str | None = None) -> None:
        self._endpoint = endpoint
        self._index = endpoint.preferred
        #: The peer that serves the cursor, if another one has named it.
        self.redirect = host if host != endpoint.hosts[self._index] else None
        #: Grows whenever the next attempt needs a new socket, which may reach another peer even at the same address.
        self.moves = 0
        #: Set by a consumer to its last working peer. While that is away, refusals by other peers are not final.
        self.awaited_host = ""
        #: Set by a worker. Says whether it has a batch to resume.
        self.holds_batch: Callable[[], bool] = lambda: False
        self._followed: set[str] = set()
        self.end_outage()

    @property
    def host(self) -> str:
        """Where the next request goes."""
        return self.redirect or self._endpoint.hosts[self._index]

    def end_outage(self) -> None:
        self.failing_since = self._misdirected_since = self._pause = 0.0
        #: The next take asks to move the cursor to this peer.
        self.takes_over = False
        #: Other consumers use the cursor at a peer that this one cannot reach.
        self.is_standby = False
        #: The most useful error of the unfit peers, and the attempts in a row that have found no fit one.
        self.refusal: Refused | CertificateError | None = None
        self._unfit_attempts = 0

    def note_success(self) -> None:
        if self.refusal is not None:
            self._endpoint.preferred = self._index
            self._endpoint.warn_rarely("a peer cannot serve this client, which uses another", f": {self.refusal}")
        self.end_outage()

    def move_to(self, host: str) -> None:
        self._endpoint.preferred = self._index = self._endpoint.hosts.index(host)
        self.redirect, self.takes_over, self._misdirected_since = None, False, 0.0

    def leave_unfit_peer(self, error: Refused | CertificateError) -> None:
        """Goes to the next peer, or raises the most useful error once all were tried."""
        # A refusal about the version says more than one about a register, right, token or certificate, in this order.
        if self.refusal is None or getattr(error, "status", 0) > getattr(self.refusal, "status", 0):
            self.refusal = error
        if self.host == self.awaited_host and len(self._endpoint.hosts) > 1:
            self.awaited_host = ""
        self._count_unfit_attempt(self.refusal, is_last=self.takes_over)
        self._advance()

    def plan_retry(self, error: Unavailable, rejection: Rejection | None) -> float:
        """Returns the pause before the next attempt. `rejection` is `None` if the peer has not answered."""
        endpoint, now = self._endpoint, time.monotonic()
        if rejection is not None or self.host == self.awaited_host:
            self._unfit_attempts = 0
        elif self.refusal is not None and self._unfit_attempts:
            self._count_unfit_attempt(self.refusal, is_last=False)
        self.failing_since = self.failing_since or now
        if now - self.failing_since > WARN_AFTER and not self.is_standby:
            endpoint.warn_rarely("the peer is unavailable, and is tried again", f": {error}")
        if endpoint.tls is None or (rejection is not None and rejection.status == 429):
            return max(self._back_off(0.1, PAUSE_MAX), error.retry_after)
        if rejection is not None and rejection.served_by:
            self._follow(rejection)
            if self.is_standby:
                self.failing_since = now
                return STANDBY_PAUSE
        else:
            self._fail_over(has_answered=rejection is not None)
        if now - self.failing_since < FAILOVER_PERIOD:
            return self._back_off(0.04, 0.25)
        return self._back_off(0.25, PAUSE_MAX)

    def _count_unfit_attempt(self, refusal: Exception, is_last: bool) -> None:
        self._unfit_attempts += self.redirect is None
        hosts = len(self._endpoint.hosts)
        if is_last or self._unfit_attempts >= (hosts if hosts > 1 else SINGLE_ADDRESS_ATTEMPTS):
            self._advance()
            self.end_outage()
            raise refusal

    def _follow(self, rejection: Rejection) -> None:
        """Goes to the peer that serves the cursor, or stays and takes it over if that has not helped for long."""
        if not self._misdirected_since:
            self._misdirected_since, self._followed = time.monotonic(), set()
        # A peer that is named for the first time may just have taken over.
        was_tried = rejection.served_by in self._followed
        is_overdue = was_tried and time.monotonic() - self._misdirected_since > TAKE_OVER_AFTER
        self.is_standby = was_tried and rejection.is_in_use
        self.takes_over = is_overdue and not rejection.is_in_use
        if self.takes_over:
            self._misdirected_since = 0.0
            return
        if is_overdue:
            text = f"the cursor is in use at {rejection.served_by}, which this consumer cannot reach"
            self._endpoint.warn_rarely(f"{text}: it waits as a standby")
        self.moves += 1
        self.redirect = rejection.served_by
        self._followed.add(rejection.served_by)

    def _fail_over(self, has_answered: bool) -> None:
        was_redirected = self.redirect is not None
        self._advance()
        if not was_redirected:
            self._endpoint.preferred, self._endpoint.failed_at = self._index, time.monotonic()
            self.is_standby = False
        elif has_answered:
            # The peer that serves the cursor can be reached, and hands it over by itself.
            self._misdirected_since = 0.0

    def _advance(self) -> None:
        self.moves += 1
        self._index = (self._index + 1) % len(self._endpoint.hosts)
        self.redirect, self.takes_over = None, False

    def _back_off(self, shortest: float, longest: float) -> float:
        """A pause that is longer after each failure, and different for each client."""
        if self.holds_batch():
            longest = min(longest, HOLDING_PAUSE_MAX)
        self._pause = min(max(2 * self._pause, shortest), longest)
        return self._pause * random.uniform(0.5, 1)
