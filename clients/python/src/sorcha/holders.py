"""Waits for the holders of stored transactions by their ids, so that no body is sent again."""

import contextlib
import json
from typing import Any
from urllib.parse import quote_plus

from sorcha.connection import SMALL_BODY_BYTES, Connection
from sorcha.duration import format_duration
from sorcha.errors import Refused, is_unknown_route

HOLDERS_ROUTE = "/v1/holders"


def encode_ack(ack: int | str | None, wait: float) -> str:
    """The parameters that say when the peer answers. It takes a wait of 0 for its default."""
    return f"wait={format_duration(max(wait, 0.001))}" + ("" if ack is None else f"&ack={quote_plus(str(ack))}")


async def _check_route(connection: Connection) -> None:
    """Raises the refusal of an older peer, which would close the connection during a long list of ids."""
    try:
        await connection.json(f"GET {HOLDERS_ROUTE}", "results")
    except Refused as refused:
        if refused.status != 405:
            raise


async def ask_holders(
    connection: Connection, ids: list[str], ack: int | str | None, wait: float
) -> list[dict[str, Any]] | None:
    """Returns `holders` and `pending` for each id. `None`: this peer cannot tell, so submit them again."""
    endpoint, host = connection.endpoint, connection.route.host
    if endpoint.supports(host, HOLDERS_ROUTE):
        target, body = f"POST {HOLDERS_ROUTE}?{encode_ack(ack, wait)}", json.dumps({"ids": ids}).encode()
        try:
            if len(body) > SMALL_BODY_BYTES:
                await _check_route(connection)
            answer = await connection.json(target, "results", "Content-Type: application/json\r\n", body, wait)
        except Refused as refused:
            if not is_unknown_route(refused):
                return None
            endpoint.note_unsupported(host, HOLDERS_ROUTE)
        else:
            results = answer["results"]
            is_valid = isinstance(results, list) and all(
                isinstance(each, dict) and "pending" in each for each in results
            )
            return results if is_valid and len(results) == len(ids) else None
    # A peer before 0.4.0 counts the holders of one transaction, if the application may read it.
    if len(ids) == 1 and (wanted := str(ack or 1)).isdigit():
        with contextlib.suppress(Refused):
            target = f"GET /v1/transactions/{ids[0]}/holders?wanted={wanted}&{encode_ack(None, wait)}"
            holders = (await connection.json(target, "holders", wait=wait))["holders"]
            return [{"holders": holders, "pending": holders < int(wanted)}]
    return None
