"""HTTP to one peer at a time: a connection that is kept, and where to go on when it fails."""

from __future__ import annotations

import contextlib
import http.client
import json
import random
import re
import select
import ssl
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, BinaryIO, TypeVar

from sorcha.endpoint import Endpoint

# Seconds. clients/README.md explains these times, which are the same in all client libraries.
CONNECT_TIMEOUT_MIN, CONNECT_TIMEOUT_MAX = 0.5, 10.0
# How long a peer may be silent beyond the time for which it was asked to wait.
SILENCE_MIN, SILENCE_MAX = 3.0, 30.0
# The longest time for which a peer is asked to wait if another one could take its place.
FAILOVER_WAIT = 2.0
# The beginning of an outage, in which attempts follow each other quickly.
FAILOVER_PERIOD = 15.0
# The peers need 3 s to notice that one is gone, and then name its successor.
TAKE_OVER_AFTER = 4.0
WARN_AFTER = 5.0

# The peer is busy, stops, or has no room at the moment: a later try may succeed.
TEMPORARY = frozenset({408, 429, 502, 503, 504, 507})
# Bytes that are sent at a time, because a socket's timeout applies to a whole write.
PART_BYTES = 64 * 1024

Result = TypeVar("Result")


class Refused(Exception):
    """The peer refuses the request, and would again. `status` is that of HTTP."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status = status


class Unavailable(Exception):
    """The peer cannot answer now. `retry_after` is its advice in seconds, or 0."""

    def __init__(self, reason: str, retry_after: float = 0) -> None:
        super().__init__(reason)
        self.retry_after = retry_after


class CertificateError(Exception):
    """The server at an address has not proved to be the peer. It has got neither token nor request."""


class Connection:
    """Sends one request at a time. It stays with its socket, because each one to an address may reach another peer."""

    def __init__(self, endpoint: Endpoint, host: str | None = None) -> None:
        self.endpoint = endpoint
        self._index = endpoint.preferred
        #: The peer that serves the cursor, if another one has named it.
        self._redirect = host if host != endpoint.hosts[self._index] else None
        self._http: http.client.HTTPConnection | None = None
        # Of the last request: the token, the status or 0, and the peer that a 421 has named.
        self._token, self._status, self._served_by = "", 0, ""
        self._failing_since = self._misdirected_since = self._pause = self._silence = 0.0
        self._followed: set[str | None] = set()
        #: The next take asks to move the cursor to this peer.
        self.takes_over = False
        self._end_outage()

    @property
    def host(self) -> str:
        """Where the next request goes."""
        return self._redirect or self.endpoint.hosts[self._index]

    def close(self) -> None:
        """The next request connects again."""
        if self._http is not None:
            self._http.close()
        self._http = None

    def send(
        self,
        method: str,
        path: str,
        body: bytes | BinaryIO | None = None,
        headers: Mapping[str, str] | None = None,
        wait: float = 0,
    ) -> http.client.HTTPResponse:
        """Makes one attempt. Returns the answer, which must be read to its end before the next request."""
        self._token, self._status, self._served_by = self.endpoint.read_token(), 0, ""
        headers = {**(headers or {}), **({"Authorization": f"Bearer {self._token}"} if self._token else {})}
        parts: bytes | BinaryIO | Iterable[bytes] | None = body
        if isinstance(body, bytes) and len(body) > PART_BYTES:
            headers["Content-Length"] = str(len(body))
            parts = (body[begin : begin + PART_BYTES] for begin in range(0, len(body), PART_BYTES))
        try:
            connected = self._connect()
            connected.sock.settimeout(self._silence + wait)
            # The peer may refuse before it has read the whole body.
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
                connected.request(method, path, parts, headers)
            answer = connected.getresponse()
            self._status = answer.status
            if answer.status < 400:
                return answer
            problem = _parse_problem(answer.read())
        except (OSError, http.client.HTTPException) as error:
            self.close()
            raise self._explain(error) from error
        except BaseException:
            self.close()
            raise
        if body is not None:
            self.close()
        reason = str(problem.get("detail") or answer.reason)
        if answer.status == 421 and self.endpoint.tls:
            if re.fullmatch(r"[\w.:\[\]-]+", peer := str(problem.get("peer") or "")):
                self._served_by = peer
        elif answer.status not in TEMPORARY:
            raise Refused(answer.status, reason)
        seconds = answer.getheader("Retry-After", "")
        raise Unavailable(reason, float(seconds) if seconds.isdecimal() else 0)

    def json(
        self,
        method: str,
        path: str,
        field: str,
        body: bytes | BinaryIO | None = None,
        headers: Mapping[str, str] | None = None,
        wait: float = 0,
    ) -> dict[str, Any]:
        """Like `send`, and parses the answer. One that ends early or lacks `field` counts as no answer."""
        answer = self.send(method, path, body, headers, wait)
        try:
            parsed = json.loads(answer.read())
        except (OSError, http.client.HTTPException, ValueError) as error:
            self.close()
            raise Unavailable(f"the peer's answer cannot be read: {error}") from error
        if not isinstance(parsed, dict) or field not in parsed:
            raise Unavailable(f"the answer has no {field}: check that the address is that of a peer")
        return parsed

    def retry(self, patience: float, attempt: Callable[[], Result]) -> Result:
        """Repeats an attempt while its error is temporary, for at most `patience` seconds."""
        until = time.monotonic() + patience
        while True:
            try:
                result = attempt()
            except (Refused, Unavailable) as error:
                pause, left = self._prepare_retry(error), until - time.monotonic()
                if pause is None or left <= 0:
                    raise
                time.sleep(min(pause, left))
            else:
                self._end_outage()
                return result

    def _connect(self) -> http.client.HTTPConnection:
        if self._http is not None and _is_open(self._http):
            return self._http
        self.close()
        endpoint = self.endpoint
        if endpoint.tls is None:
            self._http = http.client.HTTPConnection(self.host, timeout=SILENCE_MAX, blocksize=PART_BYTES)
            self._http.connect()
            return self._http
        # Connecting to a dead machine hangs, so the timeout is short. It adapts to a slow network.
        timeout = min(max(endpoint.connect_timeout, CONNECT_TIMEOUT_MIN), CONNECT_TIMEOUT_MAX)
        self._http = http.client.HTTPSConnection(self.host, timeout=timeout, context=endpoint.tls, blocksize=PART_BYTES)
        began = time.monotonic()
        try:
            self._http.connect()
        except TimeoutError:
            endpoint.connect_timeout = 1.5 * timeout
            raise ConnectionError(f"no connection within {timeout:.1f} s") from None
        endpoint.connect_timeout = 4 * (time.monotonic() - began)
        return self._http

    def _explain(self, error: Exception) -> Exception:
        if isinstance(error, TimeoutError):
            self._silence = min(2 * self._silence, SILENCE_MAX)
        lacks_tls = isinstance(error, ssl.SSLError) and error.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
        # The name of a peer that is gone may lead to another server for a while.
        if (lacks_tls or isinstance(error, ssl.SSLCertVerificationError)) and not self._redirect:
            advice = "check the address and the root certificates"
            return CertificateError(f"the certificate of https://{self.host} is not trusted: {advice} ({error})")
        return Unavailable(f"the peer does not answer: {self.host}: {str(error) or type(error).__name__}")

    def _prepare_retry(self, error: Refused | Unavailable) -> float | None:
        """Chooses where and after what pause the next attempt is made, if any."""
        if isinstance(error, Refused):
            self._end_outage()
            return 0 if error.status == 401 and self.endpoint.read_token() != self._token else None
        self._failing_since = self._failing_since or time.monotonic()
        outage = time.monotonic() - self._failing_since
        if outage > WARN_AFTER:
            self.endpoint.warn_rarely("the peer is unavailable, and is tried again", f": {error}")
        if self.endpoint.tls is None or self._status == 429:
            return max(self._back_off(0.1, 30), error.retry_after)
        if self._served_by:
            self._follow()
        else:
            self._fail_over()
        return self._back_off(0.04, 0.25) if outage < FAILOVER_PERIOD else self._back_off(0.25, 5)

    def _follow(self) -> None:
        """Goes to the peer that serves the cursor, or stays and takes it over if that has not helped for long."""
        if not self._misdirected_since:
            self._misdirected_since, self._followed = time.monotonic(), set()
        # A peer that is named for the first time may just have taken over.
        if self._served_by in self._followed and time.monotonic() - self._misdirected_since > TAKE_OVER_AFTER:
            self.takes_over, self._misdirected_since = True, 0.0
        else:
            self.close()
            self._redirect = self._served_by
            self._followed.add(self._served_by)

    def _fail_over(self) -> None:
        self.close()
        self._index = (self._index + 1) % len(self.endpoint.hosts)
        if not self._redirect:
            self.endpoint.preferred, self.endpoint.failed_at = self._index, time.monotonic()
        elif self._status:
            # The peer that serves the cursor can be reached, and hands it over by itself.
            self._misdirected_since = 0.0
        self._redirect, self.takes_over = None, False

    def _back_off(self, shortest: float, longest: float) -> float:
        """A pause that is longer after each failure, and different for each client."""
        self._pause = min(max(2 * self._pause, shortest), longest)
        return self._pause * random.uniform(0.5, 1)

    def _end_outage(self) -> None:
        self._failing_since = self._misdirected_since = self._pause = 0.0
        self._silence = SILENCE_MIN if self.endpoint.tls else SILENCE_MAX
        self.takes_over = False


def _is_open(connected: http.client.HTTPConnection) -> bool:
    """A socket that has something to read between two requests was closed by the peer."""
    if connected.sock is None:
        return False
    if not hasattr(select, "poll"):
        return not select.select([connected.sock], [], [], 0)[0]
    poll = select.poll()
    poll.register(connected.sock, select.POLLIN)
    return not poll.poll(0)


def _parse_problem(text: bytes) -> dict[str, Any]:
    with contextlib.suppress(ValueError):
        if isinstance(problem := json.loads(text), dict):
            return problem
    return {"detail": text[:200].decode(errors="replace")}
