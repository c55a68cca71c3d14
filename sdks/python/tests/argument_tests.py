"""Arguments that a caller omits. A node passes an empty HTTP body as JSON null."""

import asyncio
import json
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest

from callboard import CallError, Context, JsonActor, action
from callboard.testing import TestKit
from real_node import TIMEOUT, served


class Pages(JsonActor[dict[str, Any]]):
    @action
    async def optional(self, ctx: Context[Any], limit: int = 5) -> int:
        return limit

    @action
    async def nullable(self, ctx: Context[Any], limit: int | None = 5) -> str:
        return str(limit)

    @action
    async def needed(self, ctx: Context[Any], limit: int) -> int:
        return limit


async def an_empty_body_means_the_default_unless_the_type_accepts_none(server: str) -> None:
    def post(name: str) -> Any:
        url = f"http://{server.removeprefix('http://')}/v1/default/Pages/p/{name}"
        with build_opener(ProxyHandler({})).open(url, b"", TIMEOUT) as response:
            return json.load(response)

    async with served(server, Pages):
        assert await asyncio.to_thread(post, "optional") == 5
        assert await asyncio.to_thread(post, "nullable") == "None"


async def the_test_kit_applies_a_default_only_in_place_of_none() -> None:
    kit = TestKit(Pages)
    assert await kit.call("optional", None) == 5
    for name, argument in (("optional", "null"), ("needed", None)):
        with pytest.raises(CallError, match="INVALID_ARGUMENT_PAYLOAD"):
            await kit.call(name, argument)
