"""Sends one transaction until a peer has it, and waits for its holders."""

from __future__ import annotations

import contextlib
import io
import logging
from collections.abc import Iterator
from typing import Any, BinaryIO, TextIO
from urllib.parse import urlencode

from sorcha.connection import FAILOVER_WAIT, Connection, Refused, Unavailable
from sorcha.endpoint import is_header_value
from sorcha.receipt import Pending, Receipt

_log = logging.getLogger("sorcha")

# A route of its own, because older peers would ignore a parameter and publish the transaction.
PRIVATE_ROUTE = "/v1/private-transactions"
_TOO_OLD = "this peer is older than 0.2.0 and cannot promise that a submission stays private: upgrade it"

Content = bytes | bytearray | memoryview | str | BinaryIO | TextIO


class Submission:
    """The arguments of `Peer.submit`, with a body that can be sent again."""

    def __init__(self, body: Content, register: str, key: str, ack: int | str | None, private: bool) -> None:
        if not is_header_value(str(key)):
            raise Refused(400, f"the key {key!r} has characters other than visible ASCII: encode or hash it")
        self._register, self._key, self._ack, self._private = register, key, ack, private
        if register is None:
            raise TypeError("the register is None: name one, or leave the argument out")
        #: The caller's file if it can seek, and its position.
        self._file: Any = None
        self._begin, self._size = 0, 0
        content: Any = self._open(body) if hasattr(body, "read") else body
        if isinstance(content, bytes | bytearray | memoryview | str):
            content = content.encode() if isinstance(content, str) else bytes(content)
            self._size = len(content)
        elif content is None or content is not self._file:
            accepted = "bytes, a bytearray, a memoryview, a str or an open file; for JSON, use json.dumps"
            raise TypeError(f"the body is of the type {type(content).__name__}: submit {accepted}")
        self._body: bytes | BinaryIO = content

    def _open(self, file: Any) -> object:  # noqa: ANN401
        """Returns a binary file that can be sent again, and the content of any other."""
        try:
            self._begin = file.tell()
            file.seek(self._begin)
        except (OSError, AttributeError):
            # A pipe.
            return file.read()
        self._file, first = file, file.read(1)
        file.seek(self._begin)
        if self._begin and not first:
            raise ValueError("the body is a file that is at its end: rewind it with seek(0)")
        if isinstance(first, str):
            # `http.client` would encode it as Latin-1.
            encoding, errors = getattr(file, "encoding", None), getattr(file, "errors", None)
            return file.read().encode((encoding or "utf-8").removesuffix("-sig"), errors or "strict")
        if isinstance(file, io.BufferedReader | io.BufferedRandom | io.BytesIO | io.FileIO):
            self._size = file.seek(0, io.SEEK_END) - self._begin
        return file if isinstance(first, bytes | bytearray | memoryview) else first

    @contextlib.contextmanager
    def rewinding(self) -> Iterator[None]:
        """Rewinds the file after an error, so that the caller's next attempt sends all of it."""
        try:
            yield
        except BaseException:
            if self._file is not None:
                with contextlib.suppress(OSError, ValueError):
                    self._file.seek(self._begin)
            raise

    def send(self, connection: Connection, patience: float, wait: float) -> Receipt:
        # A long wait would hide a silent peer. Each repetition sends the body again, so a MiB adds a second.
        longest = FAILOVER_WAIT + (self._size >> 20) if connection.endpoint.tls else wait
        receipt = None
        while True:
            answer = connection.retry(patience, lambda: self._attempt(connection, min(wait, longest)))
            if (other := answer.get("otherRegister")) is not None:
                owner = f"the key '{self._key}' belongs to transaction {answer['id']} in the register '{other}'"
                raise Refused(409, f"{owner}: use another key for '{self._register}'")
            is_duplicate = answer.get("duplicate", False)
            if receipt and receipt.id == answer["id"]:
                is_duplicate = receipt.duplicate
            elif answer.get("warning"):
                _log.warning("%s", answer["warning"])
            receipt = Receipt(answer["id"], answer.get("private"), is_duplicate, answer.get("holders", 0))
            if not answer.get("pending"):
                return receipt
            if (wait := wait - longest) <= 0:
                raise Pending(receipt, self._ack or 1, self._key)

    def _attempt(self, connection: Connection, wait: float) -> dict[str, Any]:
        query = {"register": self._register, "wait": max(round(wait * 1000), 1)}
        if self._ack is not None:
            query["ack"] = self._ack
        path = f"{PRIVATE_ROUTE if self._private else '/v1/transactions'}?{urlencode(query)}"
        headers = {"Idempotency-Key": self._key, "Content-Type": "application/octet-stream"}
        if not isinstance(self._body, bytes):
            self._body.seek(self._begin)
        try:
            return connection.json("POST", path, "id", self._body, headers, 0 if self._ack == "local" else wait)
        except Refused as refused:
            if self._private and refused.status in (404, 405):
                raise Refused(refused.status, _TOO_OLD) from None
            raise
        except Unavailable:
            # Every peer with TLS has the route.
            if self._private and not connection.endpoint.tls:
                _check_private_route(Connection(connection.endpoint))
            raise


def _check_private_route(connection: Connection) -> None:
    """Raises the refusal that is lost when an old peer closes the connection during a large body."""
    with contextlib.closing(connection), contextlib.suppress(Unavailable):
        try:
            connection.send("GET", PRIVATE_ROUTE)
        except Refused as refused:
            if refused.status == 404:
                raise Refused(404, _TOO_OLD) from None
