"""What a program submits: checks it, and encodes it so that it can be sent again."""

import binascii
import contextlib
import functools
import io
import json
import os
import re
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any, BinaryIO, TextIO, cast
from urllib.parse import quote_plus

from sorcha.channel import PART_BYTES
from sorcha.endpoint import is_header_value
from sorcha.errors import Closed, Refused
from sorcha.receipt import Receipt

# A larger body gets a request of its own, because Base64 would cost more than the request. Guess.
SHARED_BODY_BYTES_MAX = 64 * 1024
# RFC 9110, section 5.6.2.
_TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")

type Content = bytes | bytearray | memoryview | str | BinaryIO | TextIO
type Key = str | int | uuid.UUID

_quote_register = functools.lru_cache(maxsize=256)(quote_plus)
_encode_json = json.JSONEncoder(separators=(",", ":")).encode


@dataclass(frozen=True)
class Submission:
    """One transaction for `submit_many`, with the arguments of `submit`."""

    body: Content
    register: str = ""
    _: KW_ONLY
    key: Key | None = None
    #: An erasure cannot remove headers, so keep personal data out of them.
    headers: Mapping[str, str] | None = None
    private: bool = False


class CancelledUpload(Exception):
    """The caller has cancelled a submission while its file was being sent."""


class Upload:
    """A submission on its way to a peer."""

    #: The caller's file if it can seek, and its position.
    _file: Any = None
    _begin = 0
    #: Bytes of the body; 0 if a file does not tell.
    size = 0
    #: Set while the transaction is stored but lacks holders.
    pending: Receipt | None = None
    #: A peer may have stored it without its answer arriving.
    may_be_stored = False
    result: Receipt | Exception | None = None

    def __init__(
        self, body: Content, register: str, key: Key | None, headers: Mapping[str, str] | None, private: bool
    ) -> None:
        if register is None:
            raise TypeError("the register is None: name one, or leave the argument out")
        self.register = register.decode() if isinstance(register, bytes) else str(register)
        self._quoted_register = _quote_register(self.register)
        self.key = (key is not None and _format_key(key)) or os.urandom(16).hex()
        self.headers = None if headers is None else _check_headers(headers)
        self.private = private
        self.body = body if type(body) is bytes else self._convert(body)
        if isinstance(self.body, bytes):
            self.size = len(self.body)

    def encode_query(self) -> str:
        """The parameters for a request of its own."""
        query = f"register={self._quoted_register}"
        if self.headers:
            query += "".join(f"&header={quote_plus(name + ':' + value)}" for name, value in self.headers.items())
        return query

    def measure_item(self) -> int | None:
        """At least the bytes of `encode_item`; `None` if the body needs a request of its own."""
        if self.size > SHARED_BODY_BYTES_MAX or not isinstance(self.body, bytes):
            return None
        characters = len(self.register) + len(self.key)
        if self.headers:
            characters += sum(len(name) + len(value) + 1 for name, value in self.headers.items())
        # JSON escapes a character to at most 12 bytes.
        return self.size * 4 // 3 + 12 * characters + 80

    def encode_item(self) -> bytes:
        """The JSON for a shared request."""
        assert isinstance(self.body, bytes)
        fields = f'"register":{_encode_json(self.register)},"key":{_encode_json(self.key)}'
        if self.headers:
            fields += f',"headers":{_encode_json(self.headers)}'
        if self.private:
            fields += ',"private":true'
        return b'{%b,"body":"%b"}' % (fields.encode(), binascii.b2a_base64(self.body, newline=False))

    def open_body(self) -> bytes | Iterator[bytes]:
        """The body for one attempt."""
        return self.body if isinstance(self.body, bytes) else self._read_parts(self.body)

    def _read_parts(self, file: BinaryIO) -> Iterator[bytes]:
        position = self._begin
        while self.result is None:
            file.seek(position)
            if not (part := file.read(PART_BYTES)):
                return
            position += len(part)
            yield part
        # The file is the caller's again, and a part of it must not be published.
        raise CancelledUpload

    def fail(self, error: Exception) -> None:
        """Also rewinds the file, so that the caller's next attempt sends all of it."""
        self.result = error
        if self._file is not None:
            with contextlib.suppress(OSError, ValueError):
                self._file.seek(self._begin)

    def get_receipt(self) -> Receipt:
        """Raises the result if it is an error."""
        if isinstance(self.result, Receipt):
            return self.result
        raise self.result or Closed()

    def _convert(self, body: object) -> bytes | BinaryIO:
        content = self._open(body) if hasattr(body, "read") else body
        if isinstance(content, bytes | bytearray | memoryview | str):
            return content.encode() if isinstance(content, str) else bytes(content)
        if content is None or content is not self._file:
            accepted = "bytes, a bytearray, a memoryview, a str or an open file; for JSON, use json.dumps"
            raise TypeError(f"the body is of the type {type(content).__name__}: submit {accepted}")
        return cast(BinaryIO, content)

    def _open(self, file: Any) -> object:  # noqa: ANN401
        """Returns a large binary file that can be sent again, and the content of any other."""
        try:
            self._begin = file.tell()
            file.seek(self._begin)
        except OSError, AttributeError:
            # A pipe.
            return file.read()
        self._file, first = file, file.read(1)
        file.seek(self._begin)
        if self._begin and not first:
            raise ValueError("the body is a file that is at its end: rewind it with seek(0)")
        if isinstance(first, str):
            encoding, errors = getattr(file, "encoding", None), getattr(file, "errors", None)
            return file.read().encode((encoding or "utf-8").removesuffix("-sig"), errors or "strict")
        if isinstance(file, io.BufferedReader | io.BufferedRandom | io.BytesIO | io.FileIO):
            self.size = file.seek(0, io.SEEK_END) - self._begin
            file.seek(self._begin)
            if 0 < self.size <= SHARED_BODY_BYTES_MAX:
                return file.read()
        return file if isinstance(first, bytes | bytearray | memoryview) else first


def _format_key(key: object) -> str:
    if isinstance(key, bytes):
        key = key.decode("latin-1")
    elif isinstance(key, int | uuid.UUID):
        key = "" if key is False else str(key)
    if not isinstance(key, str):
        raise TypeError(f"the key is of the type {type(key).__name__}: give a str, an int or a UUID")
    if not is_header_value(key):
        raise Refused(400, f"the key {key!r} has characters other than visible ASCII: encode or hash it", "key")
    # HTTP strips a header's value, and the key must be the same in a shared request.
    return key.strip()


def _check_headers(headers: Mapping[str, str]) -> dict[str, str]:
    if not isinstance(headers, Mapping):
        raise TypeError(f"the headers are of the type {type(headers).__name__}: give a dict of str")
    for name, value in headers.items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(f"the header {name!r} has a name or value that is no str: convert it to text")
        if not _TOKEN.fullmatch(name):
            raise Refused(400, f"the header name {name!r} is not valid: use letters, digits and dashes", "header")
        # A lone surrogate must fail here, and not in a request that other submissions share.
        value.encode()
    return dict(headers)
