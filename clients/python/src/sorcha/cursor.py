"""Reads, moves and deletes a cursor."""

import contextlib
import datetime
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from sorcha.duration import Duration, to_seconds
from sorcha.pool import Pool


@dataclass(frozen=True)
class CursorInfo:
    """The state of a cursor. Only the peer that serves it knows `subscribed`, `retrying` and `stuck`."""

    name: str
    #: The lag: transactions that are not acknowledged yet.
    behind: int
    parked: int
    #: Transactions that have failed and wait for their next attempt.
    retrying: int
    #: Retention has removed transactions that the cursor has not acknowledged.
    gap: bool
    #: Why failing transactions keep the cursor from advancing; `None` if they do not.
    stuck: str | None
    #: Everything up to this position of the peer is acknowledged.
    position: int
    subscribed: bool
    #: The name of the peer that serves it; `None` if the cursor does not fail over.
    served_by: str | None


def cursor_path(cursor: str) -> str:
    return f"/v1/cursors/{quote(cursor, safe='')}"


async def request_json(pool: Pool, target: str, field: str, patience: Duration) -> dict[str, Any]:
    with contextlib.closing(pool.connect()) as connection:
        return await connection.retry(to_seconds(patience), lambda: connection.json(target, field))


async def read_cursor(pool: Pool, name: str, patience: Duration) -> CursorInfo:
    return _parse(await request_json(pool, f"GET {cursor_path(name)}", "name", patience))


async def move_cursor(pool: Pool, name: str, to: str | datetime.datetime, patience: Duration) -> CursorInfo:
    if isinstance(to, datetime.datetime):
        if to.utcoffset() is None:
            raise ValueError(f"the time {to} has no time zone: give it one, such as tzinfo=datetime.UTC")
        to = to.astimezone(datetime.UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    if not isinstance(to, str):
        raise TypeError(f"a cursor cannot move to {to!r}: give 'earliest', 'latest' or a datetime")
    return _parse(await request_json(pool, f"POST {cursor_path(name)}/move?to={quote(to)}", "name", patience))


async def delete_cursor(pool: Pool, name: str, patience: Duration) -> None:
    with contextlib.closing(pool.connect()) as connection:
        await connection.retry(to_seconds(patience), lambda: connection.send(f"DELETE {cursor_path(name)}"))


def _parse(answer: dict[str, Any]) -> CursorInfo:
    return CursorInfo(
        name=answer["name"],
        behind=answer.get("behind", 0),
        parked=answer.get("parked", 0),
        retrying=answer.get("retrying", 0),
        gap=answer.get("gap", False),
        stuck=answer.get("stuck") or None,
        position=answer.get("position", 0),
        subscribed=answer.get("subscribed", False),
        served_by=answer.get("servedBy") or None,
    )
