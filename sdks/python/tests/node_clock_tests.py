"""Tests the context's time against the test clock of a real node."""

from __future__ import annotations

import json
import time
from contextlib import closing
from http.client import HTTPConnection

from callboard import Context, JsonActor, action
from real_node import TIMEOUT, callboard, served

DAY = 86_400


class Watch(JsonActor[int]):
    def initial(self) -> int:
        return 0

    @action()
    async def read(self, ctx: Context[int]) -> list[float]:
        return [ctx.now().timestamp(), ctx.deadline.timestamp()]


def advance(admin: str, seconds: int) -> None:
    with closing(HTTPConnection(admin, timeout=TIMEOUT)) as connection:
        body = json.dumps({"ms": seconds * 1000})
        connection.request("POST", "/clock/advance", body, {"Content-Type": "application/json"})
        assert connection.getresponse().status == 200


async def the_time_and_the_deadline_follow_the_test_clock() -> None:
    with callboard("dev", "--ephemeral", "--port", "0", "--admin-port", "0") as node:
        assert node.stdout
        started = json.loads(node.stdout.readline())
        advance(started["adminAddress"], DAY)
        async with served(started["address"], Watch) as client:
            before = time.time()
            now, deadline = await client.call("Watch", "w", "read")
            assert before <= now - DAY <= time.time()
            assert deadline > now
