"""Requests to one peer at a time: a socket that is kept, the errors of an attempt, and retries."""

import contextlib
import json
import math
import re
import ssl
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from sorcha.channel import Channel
from sorcha.endpoint import Endpoint
from sorcha.errors import CertificateError, Closed, Refused, Unavailable, WrongPort
from sorcha.probe import SEARCH_INTERVAL, Prober
from sorcha.route import Rejection, Route, is_unfit
from sorcha.runtime import Runtime, Stop, pause
from sorcha.version import check_version

# Seconds. clients/README.md explains these times, which are the same in all client libraries.
# How long a peer may be silent beyond the time for which it was asked to wait.
SILENCE_MIN, SILENCE_MAX = 3.0, 30.0
# The longest time for which a peer is asked to wait if another one could take its place.
FAILOVER_WAIT = 2.0

# A body that arrives in one packet with the head of its request.
_SMALL_BODY_BYTES = 1024

# The peer is busy, stops, or has no room at the moment: a later try may succeed.
TEMPORARY = frozenset({408, 429, 502, 503, 504, 507})
# The request may have taken effect: a proxy has lost the answer, or the peer has failed or stopped during a write.
UNCERTAIN = frozenset({502, 503, 504})
# How the admin port ends its answer to an unknown path.
_ADMIN_PORT_HINT = "/ lists the pages"


class Connection:
    """Sends one request at a time. It stays with its socket, because each one to an address may reach another peer."""

    def __init__(self, endpoint: Endpoint, runtime: Runtime, prober: Prober, stop: Stop, host: str | None) -> None:
        self.endpoint, self.runtime, self._prober = endpoint, runtime, prober
        #: Ends the waits of the next requests.
        self.stop = stop
        self.route = Route(endpoint, host)
        #: The peer has said in its last answer that it reaches no other serving peer.
        self.is_alone = False
        #: The last request may have reached the peer, and was not refused.
        self.may_have_arrived = False
        #: Runs as the first part of each attempt that may reach another peer than the last request did.
        self.after_move: Callable[[], Awaitable[None]] | None = None
        self._channel: Channel | None = None
        # Of the last request.
        self._token = ""
        self._rejection: Rejection | None = None
        self._timeouts = 0
        self._left_lone_peer_at = -math.inf

    def close(self) -> None:
        """The next request connects again."""
        channel, self._channel = self._channel, None
        if channel is not None:
            channel.close()

    def duplicate(self, stop: Stop) -> Connection:
        """Another connection to the same address."""
        return Connection(self.endpoint, self.runtime, self._prober, stop, self.route.host)

    async def send(
        self,
        target: str,
        headers: str = "",
        body: bytes | Iterator[bytes] = b"",
        wait: float = 0,
        is_long_poll: bool = False,
    ) -> Channel:
        """Makes one attempt at `METHOD /path`. Returns the channel from which to read the body of the answer."""
        if (host := self.route.host) not in self.endpoint.checked_hosts:
            check_version(f"{'https' if self.endpoint.tls else 'http'}://{host}", await self._read_status())
            self.endpoint.checked_hosts.add(host)
        return await self._exchange(target, headers, body, wait, is_long_poll)

    async def _read_status(self) -> bytes:
        """Empty if the request is refused for another reason than its token, as by a proxy."""
        try:
            channel = await self._exchange("GET /v1/status", "", b"", wait=0, is_long_poll=False)
            return await channel.read()
        except OSError as error:
            self.close()
            raise self._explain(error) from error
        except Refused as refused:
            if refused.status == 401:
                raise
            return b""
        finally:
            # The caller's own request has not been sent yet.
            self.may_have_arrived = False

    async def _exchange(
        self, target: str, headers: str, body: bytes | Iterator[bytes], wait: float, is_long_poll: bool
    ) -> Channel:
        self.may_have_arrived = False
        self._token, self._rejection, tls = self.endpoint.read_token(), None, self.endpoint.tls
        silence = min(SILENCE_MIN * 2**self._timeouts, SILENCE_MAX) if tls else SILENCE_MAX
        try:
            if (channel := self._channel) is None or not channel.is_reusable():
                channel = await self._connect()
            self.may_have_arrived = True
            channel.set_limits(silence + wait, self.stop, is_long_poll)
            await channel.request(target, self._token, headers, body)
            self.is_alone = tls is not None and channel.is_alone
            if channel.status < 400:
                return channel
            self.may_have_arrived = channel.status in UNCERTAIN
            problem = _parse_problem(await channel.read())
        except OSError as error:
            self.close()
            raise self._explain(error) from error
        except BaseException:
            self.close()
            raise
        # The peer may not have read a large body. Behind a Service, a new socket may reach another peer.
        if not isinstance(body, bytes) or len(body) > _SMALL_BODY_BYTES:
            self.close()
        seconds = channel.fields.get(b"retry-after", b"")
        raise self.convert_problem(channel.status, problem, float(seconds) if seconds.isdigit() else 0)

    async def json(
        self,
        target: str,
        field: str,
        headers: str = "",
        body: bytes | Iterator[bytes] = b"",
        wait: float = 0,
        is_long_poll: bool = False,
        on_part: Callable[[bytes], None] | None = None,
    ) -> dict[str, Any]:
        """Like `send`, and parses the answer. One that ends early or lacks `field` counts as no answer."""
        channel = await self.send(target, headers, body, wait, is_long_poll)
        try:
            parsed = json.loads((await channel.read(on_part)).decode())
        except (OSError, ValueError) as error:
            self.close()
            raise Unavailable(f"the peer's answer cannot be read: {error}") from error
        if not isinstance(parsed, dict) or field not in parsed:
            raise Unavailable(f"the answer has no {field}: check that the address is that of a peer")
        return parsed

    def convert_problem(self, status: int, problem: dict[str, Any], retry_after: float = 0) -> Refused | Unavailable:
        """The error for a problem in the last answer. `retry` acts on the last temporary one."""
        reason = str(problem.get("detail") or f"the answer has the status {status}")
        if status == 421 and self.endpoint.tls:
            peer = str(problem.get("peer") or "")
            is_address = re.fullmatch(r"[\w.:\[\]-]+", peer) is not None
            self._rejection = Rejection(status, peer if is_address else "", problem.get("inUse") is True)
        elif status in TEMPORARY:
            self._rejection = Rejection(status)
        # The routes of the dashboard refuse a POST without a reason, which the API never does.
        elif _ADMIN_PORT_HINT in reason or (status == 405 and not problem.get("detail")):
            advice = "use the port of listen.api (7451 by default), or https:// and the port for applications"
            return WrongPort(status, f"{self.route.host} answers as the admin port of a peer does: {advice}")
        elif reason.startswith("this port speaks TLS"):
            return WrongPort(status, f"{self.route.host} expects TLS: write https://{self.route.host}")
        else:
            return Refused(status, reason, problem.get("field"))
        return Unavailable(reason, retry_after)

    async def retry[Result](
        self, patience: float, attempt: Callable[[], Awaitable[Result]], stays: bool = False
    ) -> Result:
        """Repeats an attempt while its error is temporary, for at most `patience` seconds.

        It leaves a peer that is unfit or alone, unless the request `stays` because it concerns a batch of that peer.
        """
        until, route = time.monotonic() + patience, self.route
        known_channel = self._channel
        while True:
            if self.is_alone and not stays:
                await self._leave_lone_peer()
            try:
                if self.after_move is not None and self.endpoint.tls and not self._still_uses(known_channel):
                    await self.after_move()
                    known_channel = self._channel
                result = await attempt()
            except Closed:
                raise
            except (Refused, CertificateError, Unavailable) as error:
                seconds, left = self._plan_retry(error, stays), until - time.monotonic()
                if left <= 0 and isinstance(error, Unavailable):
                    raise
                await pause(self.runtime, min(seconds, left), self.stop)
            else:
                self._timeouts = 0
                route.note_success()
                return result

    def _still_uses(self, channel: Channel | None) -> bool:
        return channel is not None and channel is self._channel and channel.is_reusable()

    def _plan_retry(self, error: Refused | CertificateError | Unavailable, stays: bool) -> float:
        """Returns the pause before the next attempt, or raises the final error."""
        route, moves = self.route, self.route.moves
        try:
            if isinstance(error, Unavailable):
                return route.plan_retry(error, self._rejection)
            if isinstance(error, Refused) and error.status == 401 and self.endpoint.read_token() != self._token:
                return 0
            if stays or self.endpoint.tls is None or not is_unfit(error):
                route.end_outage()
                raise error
            route.leave_unfit_peer(error)
            return 0
        finally:
            if route.moves != moves:
                self.is_alone = False
                self.close()

    async def _leave_lone_peer(self) -> None:
        # The linked peer may have sent the client back, or be unfit.
        if time.monotonic() - self._left_lone_peer_at < SEARCH_INTERVAL:
            return
        if channel := await self._prober.find_linked(self.route.host, self.stop):
            self.close()
            self.route.move_to(channel.host)
            self._channel, self.is_alone, self._left_lone_peer_at = channel, False, time.monotonic()

    async def _connect(self) -> Channel:
        self.close()
        endpoint, estimate, began = self.endpoint, self.endpoint.connect_timeout.begin_attempt(), time.monotonic()
        # After a refusal each address has only one attempt, which gets more time.
        shortest = 0 if self.route.refusal is None or self.route.failing_since else SILENCE_MIN
        timeout = max(estimate, shortest) if endpoint.tls else SILENCE_MAX
        try:
            self._channel = await Channel.open(self.runtime, self.route.host, endpoint, timeout, self.stop)
        except TimeoutError:
            endpoint.connect_timeout.note_timeout(estimate)
            raise ConnectionError(f"no connection within {timeout:.1f} s") from None
        endpoint.connect_timeout.note_success(time.monotonic() - began)
        return self._channel

    def _explain(self, error: OSError) -> Exception:
        host = self.route.host
        if isinstance(error, TimeoutError) and SILENCE_MIN * 2**self._timeouts < SILENCE_MAX:
            self._timeouts += 1
        lacks_tls = getattr(error, "reason", None) in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
        # The name of a peer that is gone may lead to another server for a while.
        if (lacks_tls or isinstance(error, ssl.SSLCertVerificationError)) and not self.route.redirect:
            advice = "check the address and the root certificates"
            if lacks_tls:
                advice = "this port has no TLS, so use the port for applications, or http:// and the port of listen.api"
            return CertificateError(f"the certificate of https://{host} is not trusted: {advice} ({error})")
        if self.stop.is_set():
            return Closed()
        return Unavailable(f"the peer does not answer: {host}: {str(error) or type(error).__name__}")


def _parse_problem(text: bytes) -> dict[str, Any]:
    with contextlib.suppress(ValueError):
        if isinstance(problem := json.loads(text), dict):
            return problem
    return {"detail": text[:200].decode(errors="replace")}
