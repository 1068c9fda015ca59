"""The iterator of a subscription, which notices when a loop over it is left."""

import contextlib
import inspect
from collections.abc import Callable, Generator, Iterator
from typing import Any

from sorcha.runtime import Stop


class Subscription[Item](Generator[Item]):
    """A plain generator would take the start of a second loop as the request for the next item, and acknowledge the
    item at which the first loop has failed. Here a loop that is left ends its consumer, and the next one starts anew.
    """

    def __init__(self, start: Callable[[], Generator[Item]], stop: Stop) -> None:
        self._stop = stop
        self._start, self._items, self._is_closed = start, start(), False
        #: Stands for the loop that got the last item; `None` if `next` got it.
        self._loop: object = None

    def __iter__(self) -> Iterator[Item]:  # type: ignore[override]
        self._leave(self._loop)
        return _Loop(self)

    def send(self, value: None) -> Item:
        return self._advance(None)

    def throw(self, *error: Any) -> Item:  # noqa: ANN401
        self._is_closed = True
        return self._items.throw(*error)

    def close(self) -> None:
        """Ends the subscription, also while another thread waits in it."""
        self._is_closed = True
        self._stop.set()
        if not inspect.isgenerator(self._items) or not self._items.gi_running:
            self._items.close()

    def _advance(self, loop: object) -> Item:
        self._loop = loop
        return next(self._items)

    def _leave(self, loop: object) -> None:
        if loop is not None and loop is self._loop and not self._is_closed:
            self._items.close()
            self._items, self._loop = self._start(), None


class _Loop[Item](Iterator[Item]):
    """One loop over a subscription. Python drops it when the loop is left."""

    def __init__(self, subscription: Subscription[Item]) -> None:
        self._subscription, self._token = subscription, object()

    def __iter__(self) -> Iterator[Item]:
        return iter(self._subscription)

    def __next__(self) -> Item:
        return self._subscription._advance(self._token)

    def close(self) -> None:
        self._subscription.close()

    def __del__(self) -> None:
        # If another thread is reading, the consumer is still in use.
        with contextlib.suppress(ValueError):
            self._subscription._leave(self._token)
