"""The revisions of the protocol, and messages that break it."""

import json

import pytest

from endpoint import CURRENT

MESSAGE_BYTES_MAX = 4 * 1024 * 1024
PING = {"jsonrpc": "2.0", "id": 1, "method": "ping"}


def encoded(message):
    return message if isinstance(message, bytes) else json.dumps(message).encode()


@pytest.mark.parametrize(
    ("requested", "agreed"),
    [("2025-11-25", "2025-11-25"), ("2025-06-18", "2025-06-18"), ("2024-11-05", "2025-11-25")],
)
def test_an_older_client_begins_with_initialize(shop, requested, agreed):
    params = {"protocolVersion": requested, "capabilities": {}}
    response = shop.admin.post(encoded(PING | {"method": "initialize", "params": params}))
    assert response.json["result"]["protocolVersion"] == agreed
    headers = {"MCP-Protocol-Version": agreed}
    notification = {"jsonrpc": "2.0", "method": "notifications/initialized"}
    assert shop.admin.post(encoded(notification), headers).status == 202
    params = {"name": "Note_save", "arguments": {"key": "k", "argument": agreed}}
    call = PING | {"id": "é", "method": "tools/call", "params": params}
    reply = shop.admin.post(encoded(call), headers).json
    assert (reply["id"], reply["result"]["structuredContent"]) == ("é", {"result": agreed})


def test_an_unknown_revision_is_refused_with_the_supported_ones(shop):
    meta = {"io.modelcontextprotocol/protocolVersion": "2099-01-01"}
    response = shop.admin.send("tools/list", {"MCP-Protocol-Version": "2099-01-01"}, meta)
    assert (response.status, response.json["error"]["code"]) == (400, -32022)
    assert response.json["error"]["data"]["supported"] == [CURRENT, "2025-11-25", "2025-06-18"]


@pytest.mark.parametrize(
    ("body", "code"),
    [
        (b"", -32600),
        (b'{"jsonrpc": "2.0", "id": 1', -32700),
        (b"null", -32600),
        ([], -32600),
        ([PING, PING], -32600),
        (PING | {"jsonrpc": "1.0"}, -32600),
        (PING | {"id": None}, -32600),
        (PING | {"id": {}}, -32600),
        (PING | {"id": "x" * 2_000}, -32600),
        (PING | {"method": 7}, -32600),
        (PING | {"params": [1]}, -32602),
        (PING | {"method": "tools/call", "params": {"name": 7}}, -32602),
    ],
    ids=lambda value: str(value)[:40],
)
def test_a_malformed_message_gets_a_json_rpc_error(shop, body, code):
    response = shop.admin.post(encoded(body))
    assert (response.status, response.json["error"]["code"]) == (400, code)


def test_a_byte_order_mark_is_ignored(shop):
    assert shop.admin.post(b"\xef\xbb\xbf" + encoded(PING)).json["result"] == {}


def test_deeply_nested_arguments_do_not_stop_the_node(shop):
    nested = "[" * 200_000 + "]" * 200_000
    params = {"name": "Note_save", "arguments": {"key": "k", "argument": "NESTED"}}
    text = json.dumps(PING | {"method": "tools/call", "params": params})
    assert shop.admin.post(text.replace('"NESTED"', nested).encode()).json["result"]["isError"]


def test_an_oversized_message_is_refused(shop):
    response = shop.admin.post(encoded(PING).ljust(MESSAGE_BYTES_MAX + 1))
    assert response.status == 413
    assert response.json["error"]["data"] == {"reason": "PAYLOAD_TOO_LARGE"}


def test_headers_that_differ_from_the_body_are_refused(shop):
    arguments = {"key": "smuggled", "argument": "x"}
    response = shop.admin.send(
        "tools/call", {"Mcp-Name": "Note_all"}, name="Note_save", arguments=arguments
    )
    assert (response.status, response.json["error"]["code"]) == (400, -32020)
    assert "smuggled" not in shop.client.states("Note")


def test_other_methods_are_refused(shop):
    assert shop.admin.send("resources/list").json["error"]["code"] == -32601
    response = shop.admin.post(None)
    assert (response.status, response.headers["Allow"]) == (405, "POST")
