"""Records in the application's database which cursor has processed which transaction.

The tables are the same in all client libraries; clients/README.md describes them.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Protocol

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
_FORGET_KEY = "DELETE FROM sorcha_processed_keys WHERE key_hash = {} AND cursor_name = {} AND published_ms = {}"
_FORGET_ID = (
    "DELETE FROM sorcha_processed WHERE id = {} AND NOT EXISTS"
    " (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id AND cursor_name <> {})"
)
_FORGET_CURSOR = "DELETE FROM sorcha_processed_by WHERE id = {} AND cursor_name = {}"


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


class Tables:
    """The tables, through one connection."""

    def __init__(self, database: Database, placeholder: str) -> None:
        self._statements = database.cursor()
        # The driver's own, also if the program has passed a wrapper.
        self._connection: Any = getattr(self._statements, "connection", database)
        is_numbered = placeholder not in ("?", "%s")
        self._placeholders = [
            f"{placeholder.rstrip('1')}{each}" if is_numbered else placeholder for each in range(1, 5)
        ]
        self._has_savepoint = False

    def create(self, identities: Sequence[Identity]) -> None:
        for table in _TABLES:
            _create_table(self._statements, table)
        if any(identity.key_hash for identity in identities):
            _create_table(self._statements, _KEYS_TABLE)

    def is_in_transaction(self) -> bool | None:
        """As sqlite3 and psycopg report it; `None` with other drivers."""
        state = None
        with contextlib.suppress(Exception):
            state = getattr(getattr(self._connection, "info", None), "transaction_status", None)
            state = getattr(self._connection, "in_transaction", state)
        return None if state is None else bool(state)

    def join_transaction(self) -> bool:
        """Sets the savepoint for `roll_back`. Returns false if the connection commits each statement by itself."""
        # This changes nothing, but sqlite3 begins its transaction only before a write.
        self._changes_rows(_FIND_CURSOR, "", "", "")
        is_open = self.is_in_transaction()
        if is_open or (is_open is None and getattr(self._connection, "autocommit", None) is False):
            self._statements.execute("SAVEPOINT sorcha_once")
            self._has_savepoint = True
        return is_open is not False

    def roll_back(self) -> bool:
        """Takes back all that was written since `join_transaction`. Returns false if that transaction has ended."""

        def succeeds(statement: str) -> bool:
            with contextlib.suppress(Exception):
                self._statements.execute(statement)
                return True
            return False

        if not self._has_savepoint:
            return False
        # In PostgreSQL an unknown savepoint would abort a later transaction of the program.
        is_guarded = succeeds("SAVEPOINT sorcha")
        is_done = succeeds("ROLLBACK TO SAVEPOINT sorcha_once")
        if is_guarded and not is_done:
            succeeds("ROLLBACK TO SAVEPOINT sorcha")
        return is_done

    def record_new(self, identities: Sequence[Identity]) -> Iterator[Identity]:
        """Records and yields those that their cursor has not processed."""
        without_cursor = 0
        for identity in identities:
            transaction, cursor = identity.id, identity.cursor
            if self._changes_rows(_ADD_ID, transaction):
                self._changes_rows(_ADD_FIRST_CURSOR, transaction, cursor)
            # The second name is the cursor's without an application, from before the peer named one.
            elif self._changes_rows(_FIND_CURSOR, transaction, cursor, cursor.rpartition(":")[2]):
                continue
            elif not self._changes_rows(_ADD_FURTHER_CURSOR, cursor, transaction):
                without_cursor += 1
                continue
            if self._add_key(identity):
                yield identity
        if without_cursor:
            _log.warning(
                "once skips %d transactions that sorcha_processed lists without a cursor:"
                " if another application processed them, assign them to its cursor as clients/README.md shows",
                without_cursor,
            )

    def find_new(self, identities: Sequence[Identity]) -> list[Identity]:
        """Like `record_new` outside a transaction, and records nothing."""
        self._statements.execute("BEGIN")
        try:
            return list(self.record_new(identities))
        finally:
            self._statements.execute("ROLLBACK")

    def record(self, identity: Identity) -> None:
        """Records a transaction that was found to be new."""
        self._changes_rows(_ADD_FIRST_CURSOR, identity.id, identity.cursor)
        self._changes_rows(_ADD_ID, identity.id)
        self._add_key(identity)

    def forget(self, identities: Sequence[Identity]) -> None:
        """Deletes records within the program's transaction, or in one of its own if that has ended."""
        if not identities:
            return
        is_own = self.is_in_transaction() is False
        try:
            # A rollback may have taken the tables away, and in PostgreSQL an error would abort a later transaction.
            self.create(identities)
            for transaction, cursor, key_hash, published_ms, _ in identities:
                if key_hash:
                    self._changes_rows(_FORGET_KEY, key_hash, cursor, published_ms)
                self._changes_rows(_FORGET_ID, transaction, cursor)
                self._changes_rows(_FORGET_CURSOR, transaction, cursor)
        finally:
            if is_own:
                self._connection.commit()

    def _add_key(self, identity: Identity) -> bool:
        _, cursor, key_hash, published_ms, window_ms = identity
        return not key_hash or self._changes_rows(_ADD_KEY, key_hash, cursor, published_ms, window_ms)

    def _changes_rows(self, statement: str, *parameters: str | int) -> bool:
        self._statements.execute(statement.format(*self._placeholders), parameters)
        if self._statements.rowcount < 0:
            raise TypeError("once needs a database driver that counts changed rows in rowcount")
        return self._statements.rowcount > 0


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
