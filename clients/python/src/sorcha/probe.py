"""Looks for a linked peer while the peer in use is alone (see `Channel.is_alone`)."""

import collections
import contextlib
import math
import time

from sorcha.channel import Channel
from sorcha.endpoint import Endpoint
from sorcha.errors import REQUEST_ERRORS
from sorcha.runtime import Runtime, Stop

# Seconds between two searches that find nothing.
SEARCH_INTERVAL = 2.0
# Seconds for which calls wait for the first search. Later ones run in the background, so dead addresses cost nothing.
FIRST_SEARCH_WAIT = 0.5
PROBE_TIMEOUT = 3.0
# Seconds for which the answer to a probe counts.
RESULT_LIFETIME = 10.0
# Each connection to a single address, such as a Service, may reach another peer.
SINGLE_ADDRESS_PROBES = 4


class Prober:
    """Is shared by the connections of a client. A race between threads costs only an additional search."""

    def __init__(self, endpoint: Endpoint, runtime: Runtime) -> None:
        self._endpoint, self._runtime = endpoint, runtime
        self._linked: collections.deque[tuple[Channel, float]] = collections.deque()
        self._running: set[object] = set()
        self._searched_at = self._wait_until = -math.inf
        self._has_failed = False

    async def find_linked(self, lone_host: str, stop: Stop) -> Channel | None:
        """Returns an open channel, because a new one to the same address might reach the lone peer again."""
        if (channel := self._take_result()) is None:
            if time.monotonic() - self._searched_at > SEARCH_INTERVAL:
                self._search(lone_host, stop)
            while self._running and not self._linked and time.monotonic() < self._wait_until:
                await self._runtime.sleep(0.005)
            channel = self._take_result()
        if channel is not None:
            self._searched_at = -math.inf
            self._endpoint.warn_rarely("the peer is alone, so the client goes on at a linked one", f": {lone_host}")
        elif not self._running or time.monotonic() - self._wait_until > SEARCH_INTERVAL:
            text = "the peer is alone, and the client stays because it finds no linked one"
            self._endpoint.warn_rarely(text, f": {lone_host}")
        self._has_failed = channel is None
        return channel

    def close(self) -> None:
        while channel := self._take_result():
            channel.close()

    def _search(self, lone_host: str, stop: Stop) -> None:
        self._searched_at, hosts = time.monotonic(), self._endpoint.hosts
        if not self._has_failed:
            self._wait_until = self._searched_at + FIRST_SEARCH_WAIT
        others = [host for host in hosts if host != lone_host]
        for host in others if len(set(hosts)) > 1 else hosts[:1] * SINGLE_ADDRESS_PROBES:
            self._running.add(probe := object())
            self._runtime.spawn("sorcha-probe", self._probe(probe, host, stop))

    def _take_result(self) -> Channel | None:
        with contextlib.suppress(IndexError):
            while True:
                channel, found_at = self._linked.popleft()
                if time.monotonic() - found_at < RESULT_LIFETIME:
                    return channel
                channel.close()
                # A client that rarely calls must wait for its next search, or it would never get a fresh result.
                self._has_failed = False
        return None

    async def _probe(self, probe: object, host: str, stop: Stop) -> None:
        channel = None
        try:
            with contextlib.suppress(OSError, ValueError, *REQUEST_ERRORS):
                channel = await Channel.open(self._runtime, host, self._endpoint, PROBE_TIMEOUT, stop)
                channel.set_limits(PROBE_TIMEOUT, stop)
                await channel.request("GET /v1/status", self._endpoint.read_token())
                await channel.read()
                if channel.status == 200 and not channel.is_alone and not stop.is_set():
                    self._linked.append((channel, time.monotonic()))
                    channel = None
        finally:
            self._running.discard(probe)
            if channel is not None:
                channel.close()
