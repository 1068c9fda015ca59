"""How long connecting may take. Connecting to a dead machine hangs, so the timeout is short."""

import time

# Seconds. clients/README.md explains these times, which are the same in all client libraries.
SHORTEST, LONGEST = 0.5, 10.0
LONGEST_AFTER_IDLE = 2.0
# Exceeds the longest pause between two attempts.
IDLE_AFTER = 8.0


class ConnectTimeout:
    """Adapts to a slow network. All connections of a client share it."""

    def __init__(self) -> None:
        self._set(SHORTEST)

    def begin_attempt(self) -> float:
        """Returns the timeout. A long one is not kept while the client is idle, because its outage may be over."""
        was_idle = time.monotonic() - self._used_at > IDLE_AFTER
        self._set(min(self._seconds, LONGEST_AFTER_IDLE) if was_idle else self._seconds)
        return self._seconds

    def note_success(self, elapsed: float) -> None:
        self._set(4 * elapsed)

    def note_timeout(self, timeout: float) -> None:
        # Another connection may have measured the network meanwhile.
        if self._seconds == timeout:
            self._set(1.5 * timeout)

    def _set(self, seconds: float) -> None:
        self._seconds: float = min(max(seconds, SHORTEST), LONGEST)
        self._used_at: float = time.monotonic()
