"""Tells a slow line from a silent peer.

Reads and writes say little about a slow line: a write ends when a buffer has the bytes, and a read waits for a whole
TLS record and for each lost packet. The counters of the kernel show every packet that arrives.
"""

import contextlib
import math
import socket
import struct
import sys
import time
from typing import NamedTuple

# Seconds. clients/README.md explains these times, which are the same in all client libraries.
CHECK_INTERVAL = 0.25
# The longest time that a packet is expected to spend in buffers.
QUEUE_DELAY_MAX = 60.0
# How long a line counts as busy after a packet of a slow transfer.
BUSY_PERIOD = 3.0
# Checks with progress from which a transfer is slow. A quick request and its answer cause fewer.
SLOW_CHECKS = 3
# 32 kbit/s.
SLOWEST_BYTES_PER_SECOND = 4000

# Of `tcp_info` in linux/tcp.h, since Linux 4.18: rtt, rttvar, data_segs_in and delivered.
_TCP_INFO = struct.Struct("=68xII76xI36xI")


class Counters(NamedTuple):
    """What the kernel knows about a connection."""

    #: Packets with data that have arrived at either end, in any order.
    packets: int
    #: Seconds after which TCP sends a lost packet again.
    resend_after: float


def read_counters(connected: socket.socket | None) -> Counters | None:
    """`None` if this system does not tell."""
    if sys.platform == "linux" and connected is not None:
        with contextlib.suppress(OSError, struct.error):
            info = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            round_trip, variation, received, delivered = _TCP_INFO.unpack(info)
            return Counters(received + delivered, (round_trip + 4 * variation) / 1e6) if delivered else None
    return None


class Line:
    """The way to one address. A slow transfer fills its buffers, and the client's other requests wait behind it."""

    busy_at = -math.inf

    def is_busy(self) -> bool:
        return time.monotonic() - self.busy_at < BUSY_PERIOD


class Progress:
    """Follows one request and its answer."""

    def __init__(self, line: Line) -> None:
        self._line, self._checked_at = line, time.monotonic()
        self._counters: Counters | None = None
        self._moved_at, self._moves = -math.inf, 0
        #: Bytes that were written and may still be in a buffer.
        self.unanswered_bytes = 0

    def check(self, connected: socket.socket | None) -> None:
        if (now := time.monotonic()) - self._checked_at < CHECK_INTERVAL:
            return
        earlier, self._counters, self._checked_at = self._counters, read_counters(connected), now
        if earlier and self._counters and earlier.packets != self._counters.packets:
            self._moved_at = now
            self._moves += 1
            if self._moves >= SLOW_CHECKS:
                self._line.busy_at = now

    def measure_silence(self, waiting_since: float) -> float:
        """The seconds of a wait that the line does not explain."""
        since = max(waiting_since, self._moved_at)
        delay = self._counters.resend_after if self._counters else self.unanswered_bytes / SLOWEST_BYTES_PER_SECOND
        return time.monotonic() - min(max(since, self._line.busy_at) + delay, since + QUEUE_DELAY_MAX)
