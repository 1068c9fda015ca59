"""The connections and database transactions that the library manages itself, for `consume` and `prune`."""

import contextlib
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from sorcha.callbacks import find_call_problem, resolve
from sorcha.errors import UsageError
from sorcha.frameworks import AsyncpgStatements, SqlAlchemyStatements, begin_django, belongs_to, is_django
from sorcha.processed import Identity, Tables
from sorcha.runtime import Runtime
from sorcha.statements import Statements, is_sqlite

_ACCEPTED = (
    "give a connection or pool of sqlite3, aiosqlite, psycopg or asyncpg, a function that opens a connection,"
    " or one that begins a transaction, such as SQLAlchemy's engine.begin or Django's transaction.atomic"
)
_CALLED = "the database is a single transaction: give the function that begins one, such as engine.begin, without ()"
_SHARED = "concurrency needs a connection for each handler: give a pool, or a function that opens a new connection"
_NEEDS_ARGUMENTS = "the database is a function that needs arguments: give a lambda that passes them"
_NEEDS_LOOP = "the database is asynchronous, and Peer cannot await it: use AsyncPeer"
_BLOCKS_LOOP = "the database would block the event loop: give an asynchronous one, or use Peer"
_ROLLED_BACK = "the handler has rolled its database transaction back"


class DatabaseSource:
    """The argument `database`: one connection, a pool, or a function that opens a connection or a transaction."""

    def __init__(self, database: Any, runtime: Runtime, concurrency: int = 1) -> None:  # noqa: ANN401
        self.is_async = runtime.is_async
        #: The program's own connection, which stays open.
        self.shared: Any = None
        #: Returns a connection, or a context manager that lends a connection or a framework's transaction.
        self.open: Callable[[], Any] = getattr(database, "connection", database)
        #: SQLite has one writer. A second one would time out, or block the event loop that the first one needs.
        self.sqlite_lock = runtime.create_lock()
        #: The session that uses a connection, by the connection's `id`.
        self.owners: dict[int, object] = {}
        if is_django(database):
            # Django has a connection for each thread.
            self.open = lambda: database
        elif hasattr(database, "cursor"):
            if concurrency > 1:
                raise UsageError(_SHARED)
            self.check_connection(database)
            self.shared = database
        elif belongs_to("asyncpg", database) and hasattr(database, "acquire"):
            self.open = database.acquire
        elif not callable(self.open) or belongs_to("sqlalchemy", database):
            raise UsageError(f"the database is of the type {type(database).__name__}: {_ACCEPTED}")
        elif problem := find_call_problem(self.open, ()):
            # The result of a `contextmanager` function is callable, because it also serves as a decorator.
            raise UsageError(_CALLED if _is_lender(self.open) else f"{_NEEDS_ARGUMENTS} ({problem})")

    def check_connection(self, connection: Any) -> None:  # noqa: ANN401
        is_asyncpg = belongs_to("asyncpg", connection)
        if not hasattr(connection, "cursor") or not (is_asyncpg or hasattr(connection, "commit")):
            raise UsageError(f"the database is of the type {type(connection).__name__}: {_ACCEPTED}")
        is_async = is_asyncpg or inspect.iscoroutinefunction(connection.commit)
        if is_async and not self.is_async:
            raise UsageError(_NEEDS_LOOP)
        if self.is_async and not is_async and not is_sqlite(connection):
            raise UsageError(_BLOCKS_LOOP)


class DatabaseSession:
    """The access of one worker to the database."""

    def __init__(self, source: DatabaseSource) -> None:
        self._source = source
        #: From the program's function. It is kept for the next transaction.
        self._own: Any = None
        #: Django's connection for this thread, which would stay open after the thread has ended.
        self._django: Any = None
        self._has_tables = self._has_keys_table = False

    async def close(self) -> None:
        own, self._own = self._own, None
        if own is not None:
            del self._source.owners[id(own)]
        if (connection := own or self._django) is not None:
            with contextlib.suppress(Exception):
                await resolve(connection.close())

    @contextlib.asynccontextmanager
    async def begin(self) -> AsyncIterator[Statements]:
        """Opens a database transaction. Commits it at the end, or rolls it back and raises."""
        # The lock has a stack of its own, so that it is released only after a framework's commit.
        async with contextlib.AsyncExitStack() as locks, contextlib.AsyncExitStack() as stack:
            statements, has_begun = await self._connect(stack)
            if statements.is_sqlite:
                await locks.enter_async_context(self._source.sqlite_lock)
            if not has_begun:
                await stack.enter_async_context(_open_transaction(statements))
            yield statements
            return
        # A context manager has swallowed the exception, as psycopg does with its `Rollback`.
        raise RuntimeError(_ROLLED_BACK)

    async def process_once(self, identity: Identity, work: Callable[[Any], Awaitable[None]]) -> None:
        """Commits the work together with its record, unless the cursor has processed the transaction before."""
        if not self._has_tables or (identity.key_hash and not self._has_keys_table):
            async with self.begin() as statements:
                await Tables(statements).create([identity])
            self._has_tables, self._has_keys_table = True, bool(identity.key_hash)
        has_ended = False
        try:
            async with self.begin() as statements:
                tables = Tables(statements)
                if not await tables.record_if_new(identity):
                    tables.warn_of_skipped()
                    return
                # Only a savepoint shows whether a handler has committed, as `with database` does with sqlite3.
                has_savepoint = type(statements) is Statements and not hasattr(statements.connection, "transaction")
                if has_savepoint:
                    await statements.execute("SAVEPOINT sorcha_handler")
                try:
                    await work(statements.connection)
                except BaseException:
                    if has_savepoint:
                        has_ended = not await statements.succeeds("ROLLBACK TO SAVEPOINT sorcha_handler")
                    else:
                        has_ended = statements.may_have_committed()
                    raise
                # SQLAlchemy accepts no further statement after the handler's own commit.
                if has_savepoint or statements.is_in_transaction() is not False:
                    await _check_record(tables, identity)
                    return
        finally:
            if has_ended:
                await self._forget(identity)
        async with self.begin() as statements:
            await _check_record(Tables(statements), identity)

    async def _forget(self, identity: Identity) -> None:
        """Deletes the record that a handler may have committed before it failed."""
        try:
            async with self.begin() as statements:
                await Tables(statements).forget([identity])
        except Exception as error:
            problem = f"the handler of {identity.id} has ended its database transaction and failed"
            raise UsageError(f"{problem}, so it may count as processed: leave the commit to the library") from error

    async def _connect(self, stack: contextlib.AsyncExitStack) -> tuple[Statements, bool]:
        """Also returns whether a framework has begun a transaction, which it commits when the stack ends."""
        if _is_closed(self._own):
            await self.close()
        connection = self._source.shared or self._own or await self._open(stack)
        if isinstance(connection, Statements):
            return connection, True
        try:
            statements = await _create_statements(connection)
        except Exception as error:
            if connection is not self._source.shared:
                await self.close()
                raise
            advice = "give a function that opens a connection, so that the library can open its own"
            raise UsageError(f"the database connection cannot be used ({error}): {advice}") from error
        # With autocommit=False, sqlite3 always has a transaction open.
        if statements.is_in_transaction() and not (is_sqlite(connection) and _begins_implicitly(connection)):
            raise UsageError("the database connection is within a transaction: commit that first")
        return statements, False

    async def _open(self, stack: contextlib.AsyncExitStack) -> Any:  # noqa: ANN401
        """Returns a driver's connection, or the `Statements` of a framework's transaction."""
        source, opened = self._source, self._source.open()
        is_async_only = inspect.isawaitable(opened) or hasattr(opened, "__aenter__")
        if is_async_only and not source.is_async:
            if inspect.iscoroutine(opened):
                opened.close()
            raise UsageError(_NEEDS_LOOP)
        # What `acquire` of asyncpg returns can also be awaited, but then the connection would never be returned.
        if not _is_lender(opened):
            opened = await resolve(opened)
        if is_django(opened):
            if source.is_async:
                raise UsageError(_BLOCKS_LOOP)
            statements = stack.enter_context(begin_django(opened))
            self._django = statements.connection
            return statements
        if not _is_lender(opened):
            source.check_connection(opened)
            if source.owners.setdefault(id(opened), self) is not self:
                raise UsageError(_SHARED)
            self._own = opened
            return opened
        lent = await _enter(stack, opened)
        if belongs_to("sqlalchemy", lent) and not hasattr(lent, "cursor"):
            if source.is_async and not hasattr(lent, "__aenter__"):
                raise UsageError(_BLOCKS_LOOP)
            return await SqlAlchemyStatements.open(lent, stack)
        source.check_connection(lent)
        if belongs_to("asyncpg", lent) and lent.is_in_transaction():
            return AsyncpgStatements(lent)
        return lent


async def _create_statements(connection: Any) -> Statements:  # noqa: ANN401
    if not belongs_to("asyncpg", connection):
        return Statements(connection, await resolve(connection.cursor()), "?" if is_sqlite(connection) else "%s")
    if connection.is_closed():
        raise ConnectionError("the connection is closed")
    return AsyncpgStatements(connection)


async def _check_record(tables: Tables, identity: Identity) -> None:
    """This also fails after an error that the handler has caught, when COMMIT would silently roll back."""
    if not await tables.is_recorded(identity):
        raise RuntimeError(_ROLLED_BACK)


@contextlib.asynccontextmanager
async def _open_transaction(statements: Statements) -> AsyncIterator[None]:
    """Commits at the end, or rolls back."""
    connection = statements.connection
    if hasattr(connection, "transaction"):
        async with contextlib.AsyncExitStack() as stack:
            await _enter(stack, connection.transaction())
            yield
            return
        # psycopg swallows its exception `Rollback`.
        raise RuntimeError(_ROLLED_BACK)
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


def _is_lender(opened: object) -> bool:
    return not hasattr(opened, "cursor") and (hasattr(opened, "__enter__") or hasattr(opened, "__aenter__"))


def _is_closed(connection: Any) -> bool:  # noqa: ANN401
    return bool(connection.is_closed() if belongs_to("asyncpg", connection) else getattr(connection, "closed", False))


def _begins_implicitly(connection: object) -> bool:
    return getattr(connection, "autocommit", None) is False


async def _enter(stack: contextlib.AsyncExitStack, manager: Any) -> Any:  # noqa: ANN401
    return await stack.enter_async_context(manager) if hasattr(manager, "__aenter__") else stack.enter_context(manager)
