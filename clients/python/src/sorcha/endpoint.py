"""Where the peers are, how they are verified, and the application's token."""

import collections
import logging
import os
import re
import ssl
import time
from dataclasses import dataclass

from sorcha.connect_timeout import ConnectTimeout
from sorcha.progress import Line

_log = logging.getLogger("sorcha")

# Seconds before a warning is logged again.
WARNING_PAUSE = 60
DEFAULT_ADDRESS = "127.0.0.1:7451"
# A peer on a machine writes it, for root and the group `sorcha`.
MACHINE_TOKEN_FILE = "/var/lib/sorcha/admin.token"
_ADDRESS = re.compile(r"(?:(https?)://)?([\w.:%\[\]-]+(?:/[A-Za-z0-9._~%!$&'()*+;=:@-]+)*)/*")


@dataclass(frozen=True)
class Settings:
    """The arguments of `Peer`."""

    address: str
    token: str | None = None
    token_file: str | os.PathLike[str] | None = None
    ca: str | None = None
    ca_file: str | os.PathLike[str] | None = None


class Endpoint:
    """What all connections of a `Peer` share."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._file_token = ""
        self._warned: dict[str, float] = {}
        #: Each is `HOST:PORT`, followed by a path if a reverse proxy serves the peer below one.
        self.hosts, is_secure = _parse_addresses(settings.address)
        if not is_secure and (settings.ca or settings.ca_file):
            raise ValueError(
                f"root certificates are given, but '{settings.address}' is without TLS: write https://HOST:PORT"
            )
        is_anonymous = not (is_secure or settings.token or settings.token_file)
        if is_anonymous and self.hosts == ["localhost:7451"] and _read_machine_token():
            # The name may lead to ::1, where any user of the machine can listen.
            self.hosts = [DEFAULT_ADDRESS]
        self._uses_machine_token = is_anonymous and self.hosts == [DEFAULT_ADDRESS]
        #: `None` with plain HTTP, which has no failover.
        self.tls = _create_context(settings) if is_secure else None
        self._tls_class = ssl.SSLContext
        #: The index of the host at which new connections start.
        self.preferred = 0
        #: When a peer failed last. Connections that were idle then probably lead to it.
        self.failed_at = 0.0
        self.connect_timeout = ConnectTimeout()
        #: The hosts whose version the client has accepted.
        self.checked_hosts: set[str] = set()
        #: By host.
        self.lines: dict[str, Line] = collections.defaultdict(Line)
        self.read_token()

    def read_token(self) -> str:
        """Returns the last token while its file is being replaced."""
        token = _read_machine_token() if self._uses_machine_token else self.settings.token or ""
        if path := self.settings.token_file:
            try:
                token = _read_text(path).strip() or self._file_token
            except OSError as error:
                if not (token := self._file_token):
                    raise ValueError(f"the token file {path} cannot be read: {error.strerror}") from error
            if not token:
                raise ValueError(f"the token file {path} cannot be read: it is empty")
            self._file_token = token
        if not is_header_value(token := token.strip()):
            raise ValueError("the token has characters other than visible ASCII: check where it comes from")
        return token

    def refresh_tls(self) -> ssl.SSLContext | None:
        """Returns `tls`. gevent replaces the classes of `ssl`, and a context from before that can no longer connect."""
        if self.tls is not None and self._tls_class is not ssl.SSLContext:
            self.tls = _create_context(self.settings)
            self._tls_class = ssl.SSLContext
        return self.tls

    def warn_rarely(self, text: str, detail: str = "") -> None:
        """Logs a text unless it was logged within `WARNING_PAUSE`."""
        now = time.monotonic()
        # A lock could deadlock in a finalizer, and a race between threads only repeats a warning.
        if text in (warned := self._warned) and now - warned[text] < WARNING_PAUSE:
            return
        self._warned = {known: at for known, at in warned.items() if now - at < WARNING_PAUSE} | {text: now}
        _log.warning("%s%s", text, detail)


def is_header_value(text: str) -> bool:
    return text.isascii() and text.replace("\t", " ").isprintable()


def _read_machine_token() -> str:
    """Empty if this user cannot read it. The peer's refusal then says what to do."""
    try:
        return _read_text(MACHINE_TOKEN_FILE).strip()
    except OSError:
        return ""


def _read_text(path: str | os.PathLike[str]) -> str:
    # Without a buffer and a text layer, because this runs for each request.
    with open(path, "rb", buffering=0) as file:
        return file.read().decode(errors="replace").removeprefix("\ufeff")


def _parse_addresses(text: str) -> tuple[list[str], bool]:
    """Returns the hosts, and whether they have TLS."""
    hosts, schemes = [], set()
    for address in text.split(","):
        if not (match := _ADDRESS.fullmatch(address.strip())):
            raise ValueError(f"'{address}' is no address of a peer: write HOST:PORT or https://HOST:PORT")
        schemes.add(match[1])
        hosts.append(match[2])
    if len(hosts) > 1 and schemes != {"https"}:
        raise ValueError(
            f"'{text}' has several addresses: write each as https://HOST:PORT, because only that port shares cursors"
        )
    return hosts, schemes == {"https"}


def _create_context(settings: Settings) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cafile=settings.ca_file or None, cadata=settings.ca or None)
    except (ssl.SSLError, TypeError) as error:
        raise ValueError("the root certificates are not in PEM: give text with BEGIN CERTIFICATE") from error
    except OSError as error:
        raise ValueError(f"the root certificates cannot be read: {settings.ca_file}: {error.strerror}") from error
