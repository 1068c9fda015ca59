"""Waits for the holders of stored transactions by their ids, so that no body is sent again."""

import json
from typing import Any
from urllib.parse import quote_plus

from sorcha.connection import Connection
from sorcha.duration import format_duration
from sorcha.errors import Refused


def encode_ack(ack: int | str | None, wait: float) -> str:
    """The parameters that say when the peer answers. It takes a wait of 0 for its default."""
    return f"wait={format_duration(max(wait, 0.001))}" + ("" if ack is None else f"&ack={quote_plus(str(ack))}")


async def ask_holders(
    connection: Connection, ids: list[str], ack: int | str | None, wait: float
) -> list[dict[str, Any]] | None:
    """Returns `holders` and `pending` for each id. `None`: this peer cannot tell, so submit them again."""
    target = f"POST /v1/holders?{encode_ack(ack, wait)}"
    body = json.dumps({"ids": ids}).encode()
    try:
        answer = await connection.json(target, "results", "Content-Type: application/json\r\n", body, wait)
    except Refused:
        return None
    results = answer["results"]
    is_valid = isinstance(results, list) and all(isinstance(each, dict) and "pending" in each for each in results)
    return results if is_valid and len(results) == len(ids) else None
