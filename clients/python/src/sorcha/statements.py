"""Runs SQL through a database driver, which may be blocking (PEP 249) or asynchronous."""

import contextlib
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from sorcha.callbacks import resolve
from sorcha.errors import UsageError


class DatabaseCursor(Protocol):
    """A cursor of a Python database driver (PEP 249)."""

    @property
    def rowcount(self) -> int: ...

    def execute(self, operation: str, parameters: Sequence[Any] = ..., /) -> object: ...


class Database(Protocol):
    """A connection of a Python database driver (PEP 249)."""

    def cursor(self) -> DatabaseCursor: ...


def is_sqlite(connection: object) -> bool:
    return hasattr(type(connection), "total_changes")


class Statements:
    """One cursor of a connection. A statement has `{}` for each parameter."""

    def __init__(self, connection: object, cursor: object, placeholder: str) -> None:
        self.connection: Any = connection
        self._cursor: Any = cursor
        self.placeholder = placeholder

    @property
    def is_sqlite(self) -> bool:
        return is_sqlite(self.connection)

    def is_in_transaction(self) -> bool | None:
        """As sqlite3 and psycopg report it; `None` with other drivers."""
        state = None
        with contextlib.suppress(Exception):
            state = getattr(getattr(self.connection, "info", None), "transaction_status", None)
            state = getattr(self.connection, "in_transaction", state)
        return None if state is None else bool(state)

    def may_have_committed(self) -> bool:
        """Whether a handler may have committed the database transaction that it was given."""
        return self.is_in_transaction() is False

    async def execute(self, statement: str, *parameters: str | int) -> None:
        if not parameters:
            await resolve(self._cursor.execute(statement))
            return
        await resolve(self._cursor.execute(self._fill(statement, len(parameters)), parameters))

    def _fill(self, statement: str, count: int) -> str:
        """Replaces each `{}` by the driver's placeholder, which may be numbered, such as `$1`."""
        if self.placeholder in ("?", "%s"):
            return statement.replace("{}", self.placeholder)
        return statement.format(*(f"{self.placeholder.rstrip('1')}{number + 1}" for number in range(count)))

    async def change(self, statement: str, *parameters: str | int) -> int:
        """Returns the number of changed rows."""
        await self.execute(statement, *parameters)
        if self._cursor.rowcount < 0:
            raise UsageError("once needs a database driver that counts changed rows in rowcount")
        return int(self._cursor.rowcount)

    async def select_column(self, name: str, statement: str, *parameters: str | int) -> list[str]:
        await self.execute(statement, *parameters)
        values = [row[name] if isinstance(row, Mapping) else row[0] for row in await resolve(self._cursor.fetchall())]
        # psycopg returns text as bytes if the encoding of the database is SQL_ASCII.
        return [each.decode() if isinstance(each, bytes) else each for each in values]

    async def succeeds(self, statement: str) -> bool:
        with contextlib.suppress(Exception):
            await self.execute(statement)
            return True
        return False

    async def try_guarded(self, statement: str) -> bool:
        """Like `succeeds`, and a failure does not abort the open transaction of PostgreSQL."""
        # This fails on a connection to PostgreSQL that has no transaction open.
        is_guarded = await self.succeeds("SAVEPOINT sorcha")
        is_done = await self.succeeds(statement)
        if is_guarded:
            if not is_done:
                await self.succeeds("ROLLBACK TO SAVEPOINT sorcha")
            # In SQLite the savepoint may have begun a transaction, which must not stay open.
            await self.succeeds("RELEASE SAVEPOINT sorcha")
        return is_done

    async def create_table(self, name: str, columns: str) -> None:
        create = f"CREATE TABLE IF NOT EXISTS {name} ({columns})"
        # PostgreSQL demands the right CREATE even for a table that exists. A table later in the search path may be
        # another tenant's, so it counts only if the role cannot create its own.
        tolerant = (
            f"DO $$ BEGIN {create}; EXCEPTION WHEN insufficient_privilege THEN"
            f" IF to_regclass('{name}') IS NULL THEN RAISE; END IF; END $$"
        )
        if not self.is_sqlite and await self.try_guarded(tolerant):
            return
        # In PostgreSQL the first attempt fails if another worker creates the table at the same time.
        if not await self.try_guarded(create):
            await self.execute(create)
