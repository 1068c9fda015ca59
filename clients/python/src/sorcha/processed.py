"""Records in the application's database which cursor has processed which transaction.

The tables are the same in all client libraries; clients/README.md describes them.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Protocol, TypeVar

_log = logging.getLogger("sorcha")

_TABLES = (
    "CREATE TABLE IF NOT EXISTS sorcha_processed (id CHAR(64) PRIMARY KEY)",
    "CREATE TABLE IF NOT EXISTS sorcha_processed_by (id CHAR(64), cursor_name TEXT, PRIMARY KEY (id, cursor_name))",
)
_KEYS_TABLE = (
    "CREATE TABLE IF NOT EXISTS sorcha_processed_keys"
    " (key_hash TEXT, cursor_name TEXT, published_ms BIGINT NOT NULL, PRIMARY KEY (key_hash, cursor_name))"
)
_ADD_ID = "INSERT INTO sorcha_processed (id) VALUES ({}) ON CONFLICT DO NOTHING"
_ADD_FIRST_CURSOR = "INSERT INTO sorcha_processed_by (id, cursor_name) VALUES ({}, {}) ON CONFLICT DO NOTHING"
# An update, because `DatabaseCursor` can count rows but not fetch them.
_FIND_CURSOR = "UPDATE sorcha_processed_by SET id = id WHERE id = {} AND cursor_name IN ({}, {})"
_ADD_FURTHER_CURSOR = (
    "INSERT INTO sorcha_processed_by (id, cursor_name)"
    " SELECT id, {} FROM sorcha_processed_by WHERE id = {} ON CONFLICT DO NOTHING"
)
# Changes no row for a duplicate, and one for a new key or for its reuse after the peer has forgotten it.
_ADD_KEY = (
    "INSERT INTO sorcha_processed_keys (key_hash, cursor_name, published_ms) VALUES ({}, {}, {})"
    " ON CONFLICT (key_hash, cursor_name) DO UPDATE SET published_ms = excluded.published_ms"
    " WHERE abs(excluded.published_ms - sorcha_processed_keys.published_ms) >= {}"
)


class DatabaseCursor(Protocol):
    """A cursor of a Python database driver (PEP 249)."""

    @property
    def rowcount(self) -> int: ...

    def execute(self, operation: str, parameters: Sequence[Any] = ..., /) -> object: ...


class Database(Protocol):
    """A connection of a Python database driver (PEP 249)."""

    def cursor(self) -> DatabaseCursor: ...


class Identity(NamedTuple):
    """What tells whether a transaction was processed before."""

    id: str
    cursor: str
    #: The same for a transaction and for a retry of its submission that overtook it at another peer.
    key_hash: str | None
    published_ms: int
    duplicate_window_ms: int


Item = TypeVar("Item")


def record_new(database: Database, placeholder: str, items: Sequence[tuple[Item, Identity]]) -> Iterator[Item]:
    """Records and yields the items that their cursor has not processed."""
    statements = database.cursor()
    is_numbered = placeholder not in ("?", "%s")
    placeholders = [f"{placeholder.rstrip('1')}{number}" if is_numbered else placeholder for number in (1, 2, 3, 4)]

    def changes_rows(statement: str, *parameters: str | int) -> bool:
        statements.execute(statement.format(*placeholders), parameters)
        if statements.rowcount < 0:
            raise TypeError("once needs a database driver that counts changed rows in rowcount")
        return statements.rowcount > 0

    for table in _TABLES:
        _create_table(statements, table)
    if any(identity.key_hash for _, identity in items):
        _create_table(statements, _KEYS_TABLE)
    without_cursor = 0
    for item, (transaction, cursor, key_hash, published_ms, window_ms) in items:
        if changes_rows(_ADD_ID, transaction):
            changes_rows(_ADD_FIRST_CURSOR, transaction, cursor)
        # The second name is the cursor's without an application, from before the peer named one.
        elif changes_rows(_FIND_CURSOR, transaction, cursor, cursor.rpartition(":")[2]):
            continue
        elif not changes_rows(_ADD_FURTHER_CURSOR, cursor, transaction):
            without_cursor += 1
            continue
        if not key_hash or changes_rows(_ADD_KEY, key_hash, cursor, published_ms, window_ms):
            yield item
    if without_cursor:
        _log.warning(
            "once skips %d transactions that sorcha_processed lists without a cursor:"
            " if another application processed them, assign them to its cursor as clients/README.md shows",
            without_cursor,
        )


def _create_table(statements: DatabaseCursor, create: str) -> None:
    """Tries twice, because in PostgreSQL the statement fails if another worker creates the table at the same time."""
    try:
        statements.execute("SAVEPOINT sorcha")
    except Exception:
        # A connection in autocommit mode.
        statements.execute(create)
        return
    try:
        statements.execute(create)
    except Exception:
        statements.execute("ROLLBACK TO SAVEPOINT sorcha")
        statements.execute(create)
    finally:
        # In SQLite the savepoint may have begun a transaction, which must not stay open.
        with contextlib.suppress(Exception):
            statements.execute("RELEASE SAVEPOINT sorcha")
