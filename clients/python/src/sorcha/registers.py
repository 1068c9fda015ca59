"""Creates a private register."""

import contextlib
import json

from sorcha.duration import Duration, to_seconds
from sorcha.pool import Pool


async def create_register(pool: Pool, name: str, patience: Duration) -> str:
    body = json.dumps({"name": name}).encode()
    with contextlib.closing(pool.connect()) as connection:
        answer = await connection.retry(
            to_seconds(patience),
            lambda: connection.json("POST /v1/registers", "name", "Content-Type: application/json\r\n", body),
        )
    return str(answer["name"])
