"""Records in the application's database which cursor has processed which transaction.

The tables are the same in all client libraries; clients/README.md describes them.
"""

import logging
import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from sorcha.statements import Database as Database
from sorcha.statements import DatabaseCursor as DatabaseCursor
from sorcha.statements import Statements

_log = logging.getLogger("sorcha")

_ID_COLUMNS = "id CHAR(64) PRIMARY KEY"
_CURSOR_COLUMNS = "id CHAR(64), cursor_name TEXT, PRIMARY KEY (id, cursor_name)"
_KEY_COLUMNS = "key_hash TEXT, cursor_name TEXT, published_ms BIGINT NOT NULL, PRIMARY KEY (key_hash, cursor_name)"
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
# The number is "sorcha" in ASCII.
ADVISORY_LOCK = "pg_advisory_xact_lock(126922497681505)"
# PostgreSQL makes a second insert of an id wait for the first transaction, even if that has deleted its row again. So
# this locks the ids in sorted order without recording them. Workers that may not delete take turns instead.
_LOCK_IDS = (
    "DO $$ DECLARE locked CHAR(64)[]; BEGIN"
    " WITH added AS (INSERT INTO sorcha_processed (id) SELECT unnest(ARRAY[{}]) ON CONFLICT DO NOTHING RETURNING id)"
    " SELECT array_agg(id) INTO locked FROM added;"
    " DELETE FROM sorcha_processed WHERE id = ANY (locked);"
    f" EXCEPTION WHEN insufficient_privilege THEN PERFORM {ADVISORY_LOCK}; END $$"
)
# The same for keys, which two workers of one cursor may get in different orders. The update only locks a row.
_LOCK_KEYS = (
    "DO $$ DECLARE locked TEXT[]; BEGIN"
    " WITH added AS (INSERT INTO sorcha_processed_keys (key_hash, cursor_name, published_ms)"
    " SELECT unnest(ARRAY[{keys}]), {cursor}, 0"
    " ON CONFLICT (key_hash, cursor_name) DO UPDATE SET published_ms = 0 WHERE false RETURNING key_hash)"
    " SELECT array_agg(key_hash) INTO locked FROM added;"
    " DELETE FROM sorcha_processed_keys WHERE key_hash = ANY (locked) AND cursor_name = {cursor};"
    f" EXCEPTION WHEN insufficient_privilege THEN PERFORM {ADVISORY_LOCK}; END $$"
)
_PLAIN = re.compile(r"[0-9A-Za-z._:-]+")


class Identity(NamedTuple):
    """What tells whether a transaction was processed before."""

    id: str
    cursor: str
    #: The same for a transaction and for a retry of its submission that overtook it at another peer.
    key_hash: str | None
    #: By the clock of the submitting application if that is known, because the clocks of two peers may differ.
    submitted_ms: int
    duplicate_window_ms: int


class Tables:
    """The tables, through one connection."""

    def __init__(self, statements: Statements) -> None:
        self.statements = statements
        self._has_savepoint = False
        self._without_cursor = 0

    async def create(self, identities: Sequence[Identity]) -> None:
        await self.statements.create_table("sorcha_processed", _ID_COLUMNS)
        await self.statements.create_table("sorcha_processed_by", _CURSOR_COLUMNS)
        if any(identity.key_hash for identity in identities):
            await self.statements.create_table("sorcha_processed_keys", _KEY_COLUMNS)

    async def join_transaction(self) -> bool:
        """Sets the savepoint for `roll_back`. Returns false if the connection commits each statement by itself."""
        statements = self.statements
        # This changes nothing, but sqlite3 begins its transaction only before a write.
        await statements.change(_FIND_CURSOR, "", "", "")
        is_open = statements.is_in_transaction()
        if is_open or (is_open is None and getattr(statements.connection, "autocommit", None) is False):
            await statements.execute("SAVEPOINT sorcha_once")
            self._has_savepoint = True
        return is_open is not False

    async def roll_back(self) -> bool:
        """Takes back all that was written since `join_transaction`. Returns false if that transaction has ended."""
        if not self._has_savepoint:
            return False
        # In PostgreSQL an unknown savepoint would abort a later transaction of the program.
        is_guarded = await self.statements.succeeds("SAVEPOINT sorcha")
        is_done = await self.statements.succeeds("ROLLBACK TO SAVEPOINT sorcha_once")
        if is_guarded and not is_done:
            await self.statements.succeeds("ROLLBACK TO SAVEPOINT sorcha")
        return is_done

    async def lock_ids(self, identities: Sequence[Identity]) -> None:
        """Prevents a deadlock with another cursor that gets the same transactions in another order."""
        if len(identities) > 1 and not self.statements.is_sqlite:
            await self.statements.try_guarded(_LOCK_IDS.format(_list_literals(each.id for each in identities)))
            if keys := _list_literals(each.key_hash or "" for each in identities):
                cursor = _list_literals([identities[0].cursor])
                await self.statements.try_guarded(_LOCK_KEYS.format(keys=keys, cursor=cursor))

    async def record_if_new(self, identity: Identity) -> bool:
        """Records a transaction, and returns whether its cursor has still to process it."""
        change = self.statements.change
        # Twice, because `prune` may delete the records of another cursor between these statements.
        for _ in range(2):
            if await change(_ADD_ID, identity.id):
                await change(_ADD_FIRST_CURSOR, identity.id, identity.cursor)
                return await self._add_key(identity)
            if await self.is_recorded(identity):
                return False
            if await change(_ADD_FURTHER_CURSOR, identity.cursor, identity.id):
                return await self._add_key(identity)
        self._without_cursor += 1
        return False

    async def is_recorded(self, identity: Identity) -> bool:
        # The second name is the cursor's without an application, from before the peer named one.
        names = identity.cursor, identity.cursor.rpartition(":")[2]
        return await self.statements.change(_FIND_CURSOR, identity.id, *names) > 0

    def warn_of_skipped(self) -> None:
        if self._without_cursor:
            _log.warning(
                "once skips %d transactions that sorcha_processed lists without a cursor:"
                " if another application processed them, assign them to its cursor as clients/README.md shows",
                self._without_cursor,
            )

    async def find_new(self, identities: Sequence[Identity]) -> list[Identity]:
        """Like `record_if_new` outside a transaction, and records nothing."""
        await self.statements.execute("BEGIN")
        try:
            await self.lock_ids(identities)
            return [each for each in identities if await self.record_if_new(each)]
        finally:
            await self.statements.execute("ROLLBACK")

    async def record(self, identity: Identity) -> None:
        """Records a transaction that was found to be new."""
        await self.statements.change(_ADD_FIRST_CURSOR, identity.id, identity.cursor)
        await self.statements.change(_ADD_ID, identity.id)
        await self._add_key(identity)

    async def forget(self, identities: Sequence[Identity]) -> None:
        # A rollback may have taken the tables away, and in PostgreSQL an error would abort a later transaction.
        await self.create(identities)
        for transaction, cursor, key_hash, submitted_ms, _ in identities:
            if key_hash:
                await self.statements.change(_FORGET_KEY, key_hash, cursor, submitted_ms)
            await self.statements.change(_FORGET_ID, transaction, cursor)
            await self.statements.change(_FORGET_CURSOR, transaction, cursor)

    async def _add_key(self, identity: Identity) -> bool:
        _, cursor, key_hash, submitted_ms, window_ms = identity
        return not key_hash or await self.statements.change(_ADD_KEY, key_hash, cursor, submitted_ms, window_ms) > 0


def _list_literals(values: Iterable[str]) -> str:
    """Sorted, for a block of code, which takes no parameters. A peer sends no value that would need escaping."""
    return ",".join(sorted({f"'{each}'" for each in values if _PLAIN.fullmatch(each)}))
