"""Warns when the program has stood still for so long that a lease has expired."""

import time

from sorcha.consumer import Consumer
from sorcha.lease import Lease

_ASYNC_CAUSE = "the event loop was blocked or the process was paused"
_ASYNC_ADVICE = "run blocking work with asyncio.to_thread"
_BLOCKING_CAUSE = "the process was paused or a long call held the GIL"
_BLOCKING_ADVICE = "run such calls in another process"


def check_for_stall(consumer: Consumer, lease: Lease) -> None:
    """Call it at least as often as the lease is extended, and when the work on the batch ends.

    It measures the time between its own calls, because a late extension alone could also be the fault of the peer.
    """
    now, connection, seconds = time.monotonic(), consumer.connection, consumer.options.lease
    stalled, lease.watched_at = now - lease.watched_at, now
    if stalled > seconds:
        is_async = connection.runtime.is_async
        cause, advice = (_ASYNC_CAUSE, _ASYNC_ADVICE) if is_async else (_BLOCKING_CAUSE, _BLOCKING_ADVICE)
        connection.endpoint.warn_rarely(
            f"a lease of cursor {consumer.options.cursor} has expired, because {cause}",
            f" for about {stalled:.1f} s. Another consumer may have begun the same transactions:"
            f" {advice}, or raise lease ({seconds:g} s)",
        )
