"""What `Peer` and `AsyncPeer` have in common: their settings and their connections."""

import os
from typing import Self

from sorcha.endpoint import DEFAULT_ADDRESS, Settings
from sorcha.errors import Closed
from sorcha.pool import Pool


class Client:
    """The base of both clients."""

    _pool: Pool
    _is_closed = False

    def __init__(
        self,
        address: str = DEFAULT_ADDRESS,
        token: str | None = None,
        *,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
    ) -> None:
        self._configure(Settings(address, token, token_file, ca, ca_file))

    @classmethod
    def from_env(cls) -> Self:
        """The peer that SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA and SORCHA_CA_FILE describe."""
        return cls(
            os.environ.get("SORCHA_API") or DEFAULT_ADDRESS,
            os.environ.get("SORCHA_TOKEN"),
            token_file=os.environ.get("SORCHA_TOKEN_FILE"),
            ca=os.environ.get("SORCHA_CA"),
            ca_file=os.environ.get("SORCHA_CA_FILE"),
        )

    def _configure(self, settings: Settings) -> None:
        raise NotImplementedError

    def _check_open(self) -> None:
        if self._is_closed:
            raise Closed

    def _may_consume(self) -> bool:
        """A stop must not get lost because it came just before `consume` began."""
        if self._is_closed:
            self._pool.endpoint.warn_rarely("consume returns at once, because its client was closed")
        return not self._is_closed
