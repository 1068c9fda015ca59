"""Makes sure that a function of the program has really run before its event is acknowledged."""

import annotationlib
import inspect
from collections.abc import Callable
from typing import Any

from sorcha.errors import UsageError

_NEEDS_LOOP = "is asynchronous, and Peer cannot await it: use AsyncPeer"
_YIELDS = "is a generator, so calling it runs nothing: remove its yield"


def check_callback(name: str, function: object, parameters: tuple[str, ...], is_async: bool) -> None:
    """Raises `UsageError` for what can be seen without a call."""
    if not callable(function):
        raise UsageError(f"{name} is of the type {type(function).__name__}: give a function")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise UsageError(f"{name} {_YIELDS}")
    if inspect.iscoroutinefunction(function) and not is_async:
        raise UsageError(f"{name} {_NEEDS_LOOP}")
    if problem := find_call_problem(function, parameters):
        raise UsageError(f"{name} must accept ({', '.join(parameters)}): {problem}")


def find_call_problem(function: Callable[..., object], parameters: tuple[str, ...]) -> str | None:
    """Why the function cannot be called with these arguments, as far as its signature shows that."""
    try:
        # An annotation may name a type that only the type checker imports.
        signature = inspect.signature(function, follow_wrapped=False, annotation_format=annotationlib.Format.FORWARDREF)
    except TypeError, ValueError:
        # Some built-in functions have no signature.
        return None
    try:
        signature.bind(*parameters)
    except TypeError as error:
        return str(error)
    return None


async def complete(name: str, result: object, is_async: bool) -> None:
    """Awaits what a function has returned, if that is still to run."""
    while is_async and result is not None and inspect.isawaitable(result):
        result = await result
    if result is None:
        return
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise UsageError(f"{name} {_NEEDS_LOOP}")
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise UsageError(f"{name} {_YIELDS}")


async def resolve(result: Any) -> Any:  # noqa: ANN401
    """The result of a call to a database driver, which may be asynchronous or not."""
    return await result if hasattr(type(result), "__await__") else result
