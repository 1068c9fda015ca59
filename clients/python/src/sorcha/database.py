"""The connections and database transactions that the library manages itself, for `consume` and `prune`."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from sorcha.callbacks import resolve
from sorcha.errors import UsageError
from sorcha.processed import Identity, Tables
from sorcha.runtime import Runtime
from sorcha.statements import Statements, is_sqlite

_ACCEPTED = "give a connection of sqlite3, aiosqlite or psycopg, a function that opens one, or a pool of psycopg"
_SHARED = "concurrency needs a connection for each handler: give a pool, or a function that opens a new connection"
_NEEDS_LOOP = "the database is asynchronous, and Peer cannot await it: use AsyncPeer"


class DatabaseSource:
    """The argument `database`: one connection, a function that opens connections, or a pool."""

    def __init__(self, database: Any, runtime: Runtime, concurrency: int = 1) -> None:  # noqa: ANN401
        self.is_async = runtime.is_async
        #: The program's own connection, which stays open.
        self.shared = database if hasattr(database, "cursor") else None
        #: Returns a connection, or a context manager that lends one.
        self.open: Callable[[], Any] = getattr(database, "connection", database)
        #: SQLite has one writer. A second one would time out, or block the event loop that the first one needs.
        self.sqlite_lock = runtime.create_lock()
        #: The session that uses a connection, by the connection's `id`.
        self.owners: dict[int, object] = {}
        if self.shared is not None:
            if concurrency > 1:
                raise UsageError(_SHARED)
            self.check_connection(database)
        elif not callable(self.open):
            raise UsageError(f"the database is of the type {type(database).__name__}: {_ACCEPTED}")

    def check_connection(self, connection: object) -> None:
        if not hasattr(connection, "cursor") or not hasattr(connection, "commit"):
            raise UsageError(f"the database is of the type {type(connection).__name__}: {_ACCEPTED}")
        is_async = inspect.iscoroutinefunction(connection.commit)
        if is_async and not self.is_async:
            raise UsageError(_NEEDS_LOOP)
        if self.is_async and not is_async and not is_sqlite(connection):
            raise UsageError("the database connection would block the event loop: give a psycopg.AsyncConnection")


class DatabaseSession:
    """The access of one worker to the database."""

    def __init__(self, source: DatabaseSource) -> None:
        self._source = source
        #: From the program's function. It is kept for the next transaction.
        self._own: Any = None
        self._has_tables = self._has_keys_table = False

    async def close(self) -> None:
        own, self._own = self._own, None
        if own is not None:
            del self._source.owners[id(own)]
            with contextlib.suppress(Exception):
                await resolve(own.close())

    @contextlib.asynccontextmanager
    async def connect(self) -> AsyncIterator[Statements]:
        async with contextlib.AsyncExitStack() as stack:
            if getattr(self._own, "closed", False):
                await self.close()
            connection = self._source.shared or self._own or await self._open(stack)
            if is_sqlite(connection):
                await stack.enter_async_context(self._source.sqlite_lock)
            try:
                cursor = await resolve(connection.cursor())
            except Exception as error:
                if connection is not self._source.shared:
                    await self.close()
                    raise
                advice = "give a function that opens a connection, so that the library can open its own"
                raise UsageError(f"the database connection cannot be used ({error}): {advice}") from error
            statements = Statements(connection, cursor, "?" if is_sqlite(connection) else "%s")
            # With autocommit=False, sqlite3 always has a transaction open.
            if statements.is_in_transaction() and not (is_sqlite(connection) and _begins_implicitly(connection)):
                raise UsageError("the database connection is within a transaction: commit that first")
            yield statements

    async def process_once(self, identity: Identity, work: Callable[[Any], Awaitable[None]]) -> None:
        """Commits the work together with its record, unless the cursor has processed the transaction before."""
        async with self.connect() as statements:
            tables = Tables(statements)
            if not self._has_tables or (identity.key_hash and not self._has_keys_table):
                async with open_transaction(statements):
                    await tables.create([identity])
                self._has_tables, self._has_keys_table = True, bool(identity.key_hash)
            # Unlike psycopg 3, sqlite3 lets a handler commit, as `with database` does.
            may_commit, has_ended = not hasattr(statements.connection, "transaction"), False
            try:
                async with open_transaction(statements):
                    if not await tables.record_if_new(identity):
                        tables.warn_of_skipped()
                        return
                    if may_commit:
                        await statements.execute("SAVEPOINT sorcha_handler")
                    try:
                        await work(statements.connection)
                    except BaseException:
                        has_ended = may_commit and not await statements.succeeds("ROLLBACK TO SAVEPOINT sorcha_handler")
                        raise
                    # This also fails after an error that the handler has caught, when COMMIT would silently roll back.
                    if not await tables.is_recorded(identity):
                        raise RuntimeError("the handler has rolled its database transaction back")
            finally:
                if has_ended:
                    await _forget(tables, statements, identity)

    async def _open(self, stack: contextlib.AsyncExitStack) -> Any:  # noqa: ANN401
        source, opened = self._source, self._source.open()
        is_async_only = inspect.isawaitable(opened) or hasattr(opened, "__aenter__")
        if is_async_only and not source.is_async:
            if inspect.iscoroutine(opened):
                opened.close()
            raise UsageError(_NEEDS_LOOP)
        opened = await resolve(opened)
        if not hasattr(opened, "cursor") and (hasattr(opened, "__enter__") or hasattr(opened, "__aenter__")):
            source.check_connection(lent := await _enter(stack, opened))
            return lent
        source.check_connection(opened)
        if source.owners.setdefault(id(opened), self) is not self:
            raise UsageError(_SHARED)
        self._own = opened
        return opened


@contextlib.asynccontextmanager
async def open_transaction(statements: Statements) -> AsyncIterator[None]:
    """Commits at the end, or rolls back and raises."""
    connection = statements.connection
    if hasattr(connection, "transaction"):
        async with contextlib.AsyncExitStack() as stack:
            await _enter(stack, connection.transaction())
            yield
            return
        # psycopg swallows its exception `Rollback`.
        raise RuntimeError("the handler has rolled its database transaction back")
    if not (is_implicit := _begins_implicitly(connection)):
        await statements.execute("BEGIN IMMEDIATE" if is_sqlite(connection) else "BEGIN")
    try:
        yield
        if statements.is_in_transaction() is not False:
            await resolve(connection.commit() if is_implicit else statements.execute("COMMIT"))
    except BaseException:
        with contextlib.suppress(Exception):
            await resolve(connection.rollback() if is_implicit else statements.execute("ROLLBACK"))
        raise


async def _forget(tables: Tables, statements: Statements, identity: Identity) -> None:
    """Deletes the record that a handler may have committed before it failed."""
    try:
        async with open_transaction(statements):
            await tables.forget([identity])
    except Exception as error:
        problem = f"the handler of {identity.id} has ended its database transaction and failed"
        raise UsageError(f"{problem}, so it may count as processed: leave the commit to the library") from error


def _begins_implicitly(connection: object) -> bool:
    return getattr(connection, "autocommit", None) is False


async def _enter(stack: contextlib.AsyncExitStack, manager: Any) -> object:  # noqa: ANN401
    return await stack.enter_async_context(manager) if hasattr(manager, "__aenter__") else stack.enter_context(manager)
