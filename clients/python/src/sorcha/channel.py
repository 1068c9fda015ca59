"""HTTP/1.1 on one stream. `http.client` cannot be used with asyncio, and its waits cannot be cancelled."""

import re
import ssl
import time
from collections.abc import Callable, Iterator

from sorcha.endpoint import Endpoint
from sorcha.errors import Closed, WrongPort
from sorcha.progress import QUEUE_DELAY_MAX, Line, Progress
from sorcha.runtime import TICK, Runtime, Stop, Stream

# Bytes that are sent at a time.
PART_BYTES = 256 * 1024
# As for one line in `http.client`.
HEAD_BYTES_MAX = 64 * 1024
# As in `http.client`, which counts the empty line too. It also limits trailers and interim answers.
LINES_MAX = 100
# Seconds in which a request may still get its answer after a stop, so that closing rarely leaves a result unknown.
STOP_GRACE = 1.5
# Seconds after a stop at which a long poll is withdrawn. By then the peer has stored the results that it carries.
WITHDRAW_AFTER = 0.15

_HOST = re.compile(r"\[?(.*?)\]?(?::(\d{1,5}))?(?:/.*)?")
_STATUS = re.compile(rb"HTTP/1\.([01]) ([1-9]\d\d)(?!\S)")
_FIELD = re.compile(rb"\n(content-length|transfer-encoding|connection|retry-after|sorcha-alone):([^\r\n]*)")
_CHUNK = re.compile(rb"([0-9a-fA-F]{1,15})[ \t]*(?:;.*)?")
# The record type and major version of an alert (RFC 8446, section 5.1).
_TLS_ALERT = b"\x15\x03"


class Channel:
    """Carries one request at a time. A broken or malformed answer raises an `OSError`."""

    def __init__(self, stream: Stream, host: str, line: Line) -> None:
        self._line, self._progress = line, Progress(line)
        self._stream, self.host = stream, host
        #: Of the last answer. `fields` has only those that the client uses, in lower case.
        self.status, self.head = 0, b""
        self.fields: dict[bytes, bytes] = {}
        self._buffer = b""
        #: Bytes that are left of the body or of its current chunk; `None` if the body ends with the connection.
        self._left: int | None = 0
        self._has_chunks = self._is_in_chunk = self._keeps_alive = self._is_long_poll = False
        self._stop, self._silence, self._stopped_at = Stop(), 0.0, 0.0

    @classmethod
    async def open(cls, runtime: Runtime, host: str, endpoint: Endpoint, timeout: float, stop: Stop) -> Channel:
        tls, line = endpoint.refresh_tls(), endpoint.lines[host]
        began = 0.0

        def on_tick() -> None:
            nonlocal began
            # Counting from the first tick leaves out the time of a blocking name lookup.
            began = began or time.monotonic() - TICK
            if stop.is_set():
                raise Closed
            if time.monotonic() - began >= (QUEUE_DELAY_MAX if line.is_busy() else timeout):
                raise TimeoutError

        if not (match := _HOST.fullmatch(host)) or (port := int(match[2] or (443 if tls else 80))) > 0xFFFF:
            raise ConnectionError("the port is not valid")
        stream = await runtime.connect(match[1], port, tls, on_tick)
        return cls(stream, host, line)

    @property
    def is_alone(self) -> bool:
        """Whether the peer has said in its last answer that it reaches no other serving peer."""
        return self.fields.get(b"sorcha-alone") == b"true"

    def is_reusable(self) -> bool:
        is_read = self._left == 0 and not self._has_chunks and not self._buffer
        return self._keeps_alive and is_read and self._stream.is_reusable()

    def close(self) -> None:
        self._keeps_alive = False
        self._stream.close()

    def set_limits(self, silence: float, stop: Stop, is_long_poll: bool = False) -> None:
        """Says when the waits of the next request end. `silence` is in seconds without progress."""
        self._silence, self._stop, self._is_long_poll, self._stopped_at = silence, stop, is_long_poll, 0.0
        self._progress = Progress(self._line)

    async def request(self, target: str, token: str, headers: str = "", body: bytes | Iterator[bytes] = b"") -> None:
        """Sends `METHOD /path`, and reads the head of the answer. Each line of `headers` ends with CRLF."""
        if token:
            headers += f"Authorization: Bearer {token}\r\n"
        host, slash, path = self.host.partition("/")
        if slash:
            target = target.replace(" /", f" /{path}/", 1)
        if not host.isascii():
            host = host.encode("idna").decode()
        self._keeps_alive = True
        try:
            for part in _frame(f"{target} HTTP/1.1\r\nHost: {host}\r\nAccept-Encoding: identity\r\n{headers}", body):
                while part:
                    since = time.monotonic()
                    while not (count := await self._stream.send(part)):
                        self._check_limits(since)
                    part = part[count:]
                    self._progress.unanswered_bytes += count
                    self._progress.check(self._stream.get_socket())
        except ConnectionError, ssl.SSLEOFError:
            # The peer may refuse before it has read the whole body.
            self._keeps_alive = False
        self._buffer = await self._receive()
        self._progress.unanswered_bytes = 0
        if self._buffer.startswith(_TLS_ALERT):
            advice = f"write https://{self.host} if it is the port for applications, or use the port of listen.api"
            raise WrongPort(400, f"{self.host} expects TLS: {advice}")
        for _ in range(LINES_MAX):
            self._parse_head(await self._read_until(b"\r\n\r\n"))
            if self.status >= 200:
                return
        raise ConnectionError("the server sends only interim answers")

    async def read(self, on_part: Callable[[bytes], None] | None = None) -> bytes:
        """The rest of the body. Unless it has arrived already, `on_part` sees it arrive."""
        if self._left == len(self._buffer) and not self._has_chunks:
            body, self._buffer, self._left = self._buffer, b"", 0
            return body
        parts = []
        while part := await self.read_part():
            parts.append(part)
            if on_part is not None:
                on_part(part)
        return b"".join(parts)

    async def read_part(self) -> bytes:
        """The next bytes of the body, or none at its end."""
        if self._left == 0 and self._has_chunks:
            await self._begin_chunk()
        if self._left == 0:
            return b""
        part, self._buffer = self._buffer or await self._receive(), b""
        if self._left is not None:
            if not part:
                raise ConnectionError("the connection ended within the answer")
            part, self._buffer = part[: self._left], part[self._left :]
            self._left -= len(part)
        return part

    def _parse_head(self, head: bytes) -> None:
        if head.count(b"\n") >= LINES_MAX:
            raise ConnectionError("the answer has too many headers")
        fields: dict[bytes, bytes] = {}
        for name, value in _FIELD.findall(head.lower()):
            # Different values make a list (RFC 9110, section 5.3), which is not valid as a length.
            if fields.setdefault(name, value.strip()) != value.strip():
                fields[name] += b"," + value
        length = fields.get(b"content-length")
        if not (status := _STATUS.match(head)) or not (length is None or (length.isdigit() and len(length) < 20)):
            raise ConnectionError(f"the answer is not HTTP: {head[:40]!r}")
        self.status, self.head, self.fields = int(status[2]), head, fields
        encoding, is_empty = fields.get(b"transfer-encoding", b"identity"), self.status in (204, 304)
        if encoding not in (b"chunked", b"identity"):
            raise ConnectionError(f"the answer has an unknown transfer encoding: {encoding[:40]!r}")
        self._has_chunks, self._is_in_chunk = encoding == b"chunked" and not is_empty, False
        if self._has_chunks or is_empty:
            self._left = 0
        else:
            self._left = None if length is None else int(length)
        if status[1] == b"0" or b"close" in fields.get(b"connection", b""):
            self._keeps_alive = False

    async def _begin_chunk(self) -> None:
        if self._is_in_chunk and await self._read_until(b"\r\n"):
            raise ConnectionError("the answer has a chunk that is longer than it says")
        line = await self._read_until(b"\r\n")
        if not (size := _CHUNK.fullmatch(line)):
            raise ConnectionError(f"the answer has a malformed chunk: {line[:40]!r}")
        self._left, self._is_in_chunk = int(size[1], 16), True
        if self._left == 0:
            for _ in range(LINES_MAX):
                if not await self._read_until(b"\r\n"):
                    self._has_chunks = False
                    return
            raise ConnectionError("the answer has too many trailers")

    async def _read_until(self, separator: bytes) -> bytes:
        while self._buffer.find(separator, 0, HEAD_BYTES_MAX) < 0:
            if len(self._buffer) > HEAD_BYTES_MAX:
                raise ConnectionError(f"the answer is not HTTP: {self._buffer[:40]!r}")
            if not (part := await self._receive()):
                raise ConnectionError("the connection ended before the answer did")
            self._buffer += part
        text, _, self._buffer = self._buffer.partition(separator)
        return text

    async def _receive(self) -> bytes:
        since = time.monotonic()
        while (part := await self._stream.receive()) is None:
            self._check_limits(since)
        self._progress.check(self._stream.get_socket())
        return part

    def _check_limits(self, silent_since: float) -> None:
        now = time.monotonic()
        if self._stop.is_set():
            self._stopped_at = self._stopped_at or now
            if now - self._stopped_at > STOP_GRACE:
                raise Closed
            if self._is_long_poll and now - self._stopped_at > WITHDRAW_AFTER:
                # The peer then closes the connection. A batch that is already on its way still arrives, and can be
                # returned instead of staying leased.
                self._is_long_poll = self._keeps_alive = False
                self._stream.end_sending()
        self._progress.check(self._stream.get_socket())
        if self._progress.measure_silence(silent_since) > self._silence:
            raise TimeoutError("timed out")


def _frame(head: str, body: bytes | Iterator[bytes]) -> Iterator[bytes]:
    """The parts of a request. A small one is a single write."""
    if isinstance(body, bytes):
        yield f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body[:PART_BYTES]
        for begin in range(PART_BYTES, len(body), PART_BYTES):
            yield body[begin : begin + PART_BYTES]
        return
    yield f"{head}Transfer-Encoding: chunked\r\n\r\n".encode()
    for part in body:
        yield b"%x\r\n%b\r\n" % (len(part), part)
    yield b"0\r\n\r\n"
