"""Deletes the old records of a cursor from the tables of `once`."""

import time
from typing import Any

from sorcha.cursor import cursor_path, request_json
from sorcha.database import DatabaseSession, DatabaseSource
from sorcha.duration import Duration, to_seconds
from sorcha.pool import Pool
from sorcha.processed import ADVISORY_LOCK, Tables
from sorcha.runtime import pause
from sorcha.statements import Statements

# Records in one database transaction. Old versions of SQLite accept 999 parameters.
STEP = 500

_STAMP_COLUMNS = (
    "id TEXT NOT NULL, cursor_name TEXT NOT NULL, processed_ms BIGINT NOT NULL, PRIMARY KEY (id, cursor_name)"
)
_STAMP = (
    "INSERT INTO sorcha_processed_at (id, cursor_name, processed_ms)"
    " SELECT id, cursor_name, {} FROM sorcha_processed_by WHERE cursor_name = {} ON CONFLICT DO NOTHING"
)
_RENEW = "UPDATE sorcha_processed_at SET processed_ms = {} WHERE cursor_name = {} AND id IN"
_OLD_IDS = "SELECT id FROM sorcha_processed_at WHERE cursor_name = {} AND processed_ms < {} AND id > {}"
_OLD_KEYS = "SELECT key_hash FROM sorcha_processed_keys WHERE cursor_name = {} AND published_ms < {} AND key_hash > {}"


async def prune(pool: Pool, database: object, cursor: str, older_than: Duration, patience: Duration) -> int:
    """Returns the number of transactions whose record it has deleted."""
    seconds = to_seconds(older_than)
    session, stop = DatabaseSession(DatabaseSource(database, pool.runtime)), pool.stop
    answer = await request_json(pool, f"POST {cursor_path(cursor)}/take?max=0", "events", patience)
    if not seconds >= (least := 2 * answer["duplicateWindowMs"] / 1000):
        raise ValueError(f"older_than is {seconds:.0f} s, but the peer remembers keys for {least:.0f} s: choose more")
    cursor, now_ms = answer.get("cursor", cursor), round(time.time() * 1000)
    age_ms, deleted = round(seconds * 1000), 0
    try:
        async with session.begin() as statements:
            await Tables(statements).create([])
            await statements.create_table("sorcha_processed_at", _STAMP_COLUMNS)
            await statements.execute(_STAMP, now_ms, cursor)
            has_keys = await statements.try_guarded("SELECT 1 FROM sorcha_processed_keys WHERE 1 = 0")
            has_old = await statements.select_column("id", f"{_OLD_IDS} LIMIT 1", cursor, now_ms - age_ms, "")
        if not has_old:
            return 0
        oldest_ms = await _renew_stamps(pool, session, cursor, now_ms, to_seconds(patience))
        tables = [("id", _OLD_IDS, now_ms - age_ms), ("key_hash", _OLD_KEYS, oldest_ms - age_ms)]
        for column, select, before_ms in tables[: 1 + has_keys]:
            page, found = f"{select} ORDER BY {column} LIMIT {STEP}", [""]
            while found:
                # Lets other writers and the event loop have their turn.
                await pause(pool.runtime, 0.001, stop)
                async with session.begin() as statements:
                    found = await statements.select_column(column, page, cursor, before_ms, found[-1])
                    if found and column == "id":
                        deleted += await _delete_ids(statements, cursor, found)
                    elif found:
                        await _delete_keys(statements, cursor, found, before_ms)
    finally:
        await session.close()
    return deleted


async def _renew_stamps(pool: Pool, session: DatabaseSession, cursor: str, now_ms: int, patience: float) -> int:
    """Restarts the age of the records whose transactions the peer has. Returns a time before their publication."""
    connection, oldest_ms, after = pool.connect(), now_ms, 0

    async def read_page() -> dict[str, Any]:
        nonlocal after
        # A retry starts over, because it may reach another peer, which has other positions.
        position, after = after, 0
        return await connection.json(f"GET /v1/transactions?after={position}&limit={STEP}", "transactions")

    try:
        while True:
            page = await connection.retry(patience, read_page, stays=after > 0)
            if ids := [each["id"] for each in page["transactions"]]:
                async with session.begin() as statements:
                    if await statements.change(f"{_RENEW} ({_format_parameters(ids)})", now_ms, cursor, *ids):
                        oldest_ms = min(oldest_ms, *(each["publishedUnixMs"] for each in page["transactions"]))
            if (after := page["next"]) >= page["head"]:
                return oldest_ms
    finally:
        connection.close()


async def _delete_ids(statements: Statements, cursor: str, ids: list[str]) -> int:
    if not statements.is_sqlite:
        # Two cursors that prune at once would each leave the shared row to the other.
        await statements.execute(f"SELECT {ADVISORY_LOCK}")
    listed = f"id IN ({_format_parameters(ids)})"
    own = f"{listed} AND cursor_name = {{}}"
    deleted = await statements.change(f"DELETE FROM sorcha_processed_by WHERE {own}", *ids, cursor)
    unused = "NOT EXISTS (SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id)"
    await statements.execute(f"DELETE FROM sorcha_processed WHERE {listed} AND {unused}", *ids)
    await statements.execute(f"DELETE FROM sorcha_processed_at WHERE {own}", *ids, cursor)
    return deleted


async def _delete_keys(statements: Statements, cursor: str, keys: list[str], before_ms: int) -> None:
    # The time is checked again, because a worker may have recorded a new use of a key meanwhile.
    old = f"key_hash IN ({_format_parameters(keys)}) AND cursor_name = {{}} AND published_ms < {{}}"
    await statements.execute(f"DELETE FROM sorcha_processed_keys WHERE {old}", *keys, cursor, before_ms)


def _format_parameters(values: list[str]) -> str:
    return ", ".join(["{}"] * len(values))
