"""Runs the library's statements within a database transaction of SQLAlchemy or Django, or through asyncpg.

A framework is recognised by the modules of its classes, so the library imports only what the program has imported.
"""

import contextlib
import importlib
from collections.abc import Iterator
from typing import Any

from sorcha.callbacks import resolve
from sorcha.errors import UsageError
from sorcha.statements import Statements

_NOT_BEGUN = "the database has no transaction open: give engine.begin, or the method begin of a sessionmaker"
_AUTOCOMMIT = "the database commits each statement by itself: give an engine without the isolation level AUTOCOMMIT"
_NESTED = "Django's connection is within a transaction: call this outside of atomic(), and keep AUTOCOMMIT on"


def belongs_to(package: str, value: object) -> bool:
    """Whether the class of a value, or one of its bases, is from this package."""
    return any(each.__module__.partition(".")[0] == package for each in type(value).__mro__)


def is_django(database: object) -> bool:
    """Without AUTOCOMMIT, `atomic` commits nothing. Such a connection counts as that of a plain driver."""
    return belongs_to("django", database) and getattr(database, "settings_dict", {}).get("AUTOCOMMIT", True)


@contextlib.contextmanager
def begin_django(database: Any) -> Iterator[DjangoStatements]:  # noqa: ANN401
    """`database` is the result of `transaction.atomic()`, or a connection of Django."""
    transaction = importlib.import_module("django.db.transaction")
    atomic = transaction.atomic(database.alias) if hasattr(database, "alias") else database
    connection = transaction.get_connection(atomic.using)
    # A nested block commits nothing, so the peer would get an acknowledgement for work that can still be undone.
    if connection.in_atomic_block or not connection.settings_dict["AUTOCOMMIT"]:
        raise UsageError(_NESTED)
    try:
        with atomic, connection.cursor() as cursor:
            yield DjangoStatements(connection, cursor, "%s")
    except Exception:
        # Outside of a web request, Django keeps a broken connection.
        connection.close_if_unusable_or_obsolete()
        raise


class DjangoStatements(Statements):
    """Django does not let a handler commit or roll back within `atomic`."""

    @property
    def is_sqlite(self) -> bool:
        return bool(self.connection.vendor == "sqlite")


class SqlAlchemyStatements(Statements):
    """`connection` is a `Connection` or a `Session`, blocking or asynchronous."""

    def __init__(self, connection: object, executor: object) -> None:
        super().__init__(connection, None, ":p")
        self._executor: Any = executor
        self._text = importlib.import_module("sqlalchemy").text
        self._has_committed = False

    @classmethod
    async def open(cls, lent: Any, stack: contextlib.AsyncExitStack) -> SqlAlchemyStatements:  # noqa: ANN401
        """Raises `UsageError` unless the work and its record will be committed together."""
        if not hasattr(lent, "in_transaction") or not lent.in_transaction():
            raise UsageError(_NOT_BEGUN)
        executor = await resolve(lent.connection()) if hasattr(lent, "flush") else lent
        statements = cls(lent, executor)
        blocking = getattr(executor, "sync_connection", executor)
        pooled = blocking.connection
        is_autocommit = getattr(pooled.dbapi_connection, "autocommit", None) is True
        if statements.is_sqlite:
            is_autocommit |= pooled.dbapi_connection.isolation_level is None
            # SQLAlchemy's manual recommends that mode for SQLite, together with a hook that sends BEGIN.
            is_autocommit &= not pooled.driver_connection.in_transaction
        if is_autocommit:
            raise UsageError(_AUTOCOMMIT)
        events = importlib.import_module("sqlalchemy.event")
        events.listen(blocking, "commit", statements._note_commit)
        stack.callback(events.remove, blocking, "commit", statements._note_commit)
        return statements

    def _note_commit(self, _connection: object) -> None:
        self._has_committed = True

    def may_have_committed(self) -> bool:
        return self._has_committed

    @property
    def is_sqlite(self) -> bool:
        return bool(self._executor.dialect.name == "sqlite")

    def is_in_transaction(self) -> bool:
        return bool(self.connection.in_transaction())

    async def execute(self, statement: str, *parameters: str | int) -> None:
        text = self._text(self._fill(statement, len(parameters)))
        values = {f"p{number}": value for number, value in enumerate(parameters, 1)}
        # A result has the `rowcount` and `fetchall` of a cursor.
        self._cursor = await resolve(self._executor.execute(text, values))


class AsyncpgStatements(Statements):
    """asyncpg does not follow PEP 249: its connection runs statements without a cursor."""

    def __init__(self, connection: object) -> None:
        super().__init__(connection, None, "$")

    def is_in_transaction(self) -> bool | None:
        # A pool takes a broken connection back at once, and each later call then raises.
        with contextlib.suppress(Exception):
            return bool(self.connection.is_in_transaction())
        return None

    async def execute(self, statement: str, *parameters: str | int) -> None:
        await self.connection.execute(self._fill(statement, len(parameters)), *parameters)

    async def change(self, statement: str, *parameters: str | int) -> int:
        # The status is such as "INSERT 0 1".
        return int((await self.connection.execute(self._fill(statement, len(parameters)), *parameters)).split()[-1])

    async def select_column(self, name: str, statement: str, *parameters: str | int) -> list[str]:
        return [row[name] for row in await self.connection.fetch(self._fill(statement, len(parameters)), *parameters)]
