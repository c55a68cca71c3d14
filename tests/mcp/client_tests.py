"""The official clients find the provider, sign in as an end user, and list and call tools."""

import asyncio
import json
import subprocess
from pathlib import Path

import httpx2
import pytest
from mcp import Client
from mcp.client.auth.extensions.client_credentials import ClientCredentialsOAuthProvider
from mcp.client.streamable_http import streamable_http_client

from processes import TIMEOUT

NAMES = [
    *("Note_crash", "Note_save", "Note_share", "add_to_cart"),
    *("refund", "refund_cancel", "refund_status"),
]
REFUSAL = "BAD_QUANTITY: the quantity must be positive"


class Storage:
    tokens = None

    async def get_tokens(self):
        return self.tokens

    async def set_tokens(self, tokens):
        self.tokens = tokens

    async def get_client_info(self):
        return None

    async def set_client_info(self, _info):
        pass


@pytest.mark.parametrize(("mode", "revision"), [("auto", "2026-07-28"), ("legacy", "2025-11-25")])
def test_the_python_client(shop, mode, revision):
    async def scenario():
        auth = ClientCredentialsOAuthProvider(
            shop.url, Storage(), "ann", "only-for-tests", issuer=shop.issuer
        )
        async with (
            httpx2.AsyncClient(auth=auth, timeout=TIMEOUT, trust_env=False) as http,
            Client(streamable_http_client(shop.url, http_client=http), mode=mode) as client,
        ):
            assert client.protocol_version == revision
            assert [tool.name for tool in (await client.list_tools()).tools] == NAMES
            added = await client.call_tool("add_to_cart", {"sku": revision, "quantity": 2})
            assert added.structured_content[revision] == 2
            refused = await client.call_tool("add_to_cart", {"sku": "tea", "quantity": 0})
            assert (refused.is_error, refused.content[0].text) == (True, REFUSAL)
            run = await client.call_tool("refund", {"order": 1})
            assert run.structured_content["result"] == "refunded 1"

    asyncio.run(scenario())
    assert shop.client.states("Cart")["ann"][revision] == 2


@pytest.mark.parametrize(
    ("mode", "revision"), [("auto", "2026-07-28"), ("legacy", "2025-11-25"), ("v1", "2025-11-25")]
)
def test_the_typescript_clients(shop, mode, revision):
    command = ["node", Path(__file__).with_name("client.mjs"), shop.url, mode]
    seen = json.loads(subprocess.check_output(command, timeout=TIMEOUT))
    assert (seen["revision"], seen["names"]) == (revision, NAMES)
    assert seen["added"]["structuredContent"][mode] == 2
    assert (seen["refused"]["isError"], seen["refused"]["content"][0]["text"]) == (True, REFUSAL)
    assert seen["run"]["structuredContent"]["result"] == "refunded 1"
    assert shop.client.states("Cart")["ann"][mode] == 2
