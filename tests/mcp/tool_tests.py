"""Schemas, arguments, results and workflows."""

from pathlib import Path

import jsonschema
import pytest

from endpoint import Endpoint
from processes import eventually, run

HERE = Path(__file__).parent


def test_a_tool_has_the_schemas_of_its_action(shop):
    tools = shop.admin.tools() | shop.user("ann").tools()
    add = tools["add_to_cart"]
    assert add["description"] == "Adds an item to the user's cart."
    assert add["inputSchema"]["properties"]["quantity"]["type"] == "integer"
    assert add["inputSchema"]["required"] == ["sku"]
    assert tools["Note_save"]["inputSchema"]["required"] == ["key", "argument"]
    assert tools["Note_save"]["outputSchema"]["properties"]["result"]["type"] == "string"
    read_only = {name for name, tool in tools.items() if tool["annotations"]["readOnlyHint"]}
    assert read_only == {"Note_all", "Note_crash", "refund_status"}


@pytest.mark.parametrize("text", ["", 'é😀\n"\\', "<script>alert(1)</script>", '"},"isError":true'])
def test_text_stays_text(shop, text):
    result = shop.admin.result("Note_save", {"key": "a/b c", "argument": text})
    assert result["content"] == [{"type": "text", "text": text}]
    assert result["structuredContent"] == {"result": text}
    assert shop.client.states("Note")["a/b c"] == {"text": text}


def test_a_query_is_a_tool_and_a_key_may_be_a_number(shop):
    shop.admin.call("Note_save", {"key": 42, "argument": "x"})
    assert {"key": "42"} in shop.admin.call("Note_all", {})["rows"]


@pytest.mark.parametrize(
    ("name", "arguments", "cause"),
    [
        ("Note_save", {"argument": "x"}, "`key`"),
        ("Note_save", {"key": "", "argument": "x"}, "`key`"),
        ("Note_save", {"key": "k", "text": "x"}, '"argument"'),
        ("Note_save", {"key": "ann:" + "k" * 5_000, "argument": "x"}, "key"),
        ("Note_save", ["k", "x"], "must be an object"),
        ("add_to_cart", {"sku": "tea", "quantity": "many"}, "quantity"),
    ],
)
def test_the_model_is_told_what_is_wrong_with_its_arguments(shop, name, arguments, cause):
    assert cause in shop.user("ann").failure(name, arguments)


def test_a_call_with_an_idempotency_key_runs_once(shop):
    ann = shop.user("ann")
    key = {"io.callboard/idempotencyKey": "k1"}
    assert ann.call("add_to_cart", {"sku": "once"}, meta=key)["once"] == 1
    assert ann.call("add_to_cart", {"sku": "once"}, meta=key)["once"] == 1
    assert ann.call("add_to_cart", {"sku": "once"}, headers={"Idempotency-Key": "k1"})["once"] == 1
    assert ann.failure("add_to_cart", {"sku": "other"}, meta=key).startswith("REQUEST_ID_REUSED")
    assert ann.call("add_to_cart", {"sku": "once"})["once"] == 2


def test_a_long_run_is_followed_by_its_id(shop):
    ann = shop.user("ann")
    options = {"headers": {"Idempotency-Key": "r1", "Callboard-Timeout": "2s"}}
    started = ann.call("refund", {"order": 7, "needs_approval": True}, **options)
    assert started["status"] == "running"
    again = ann.call("refund", {"order": 7, "needs_approval": True}, **options)
    assert again["id"] == started["id"]
    shop.client.send(f"/refund/ann:{started['id']}/signal.approved", True)
    eventually(lambda: ann.call("refund_status", {"id": again["id"]}).get("result") == "refunded 7")


def test_a_run_can_be_cancelled_and_can_fail(shop):
    ann = shop.user("ann")
    started = ann.call("refund", {"order": 8, "needs_approval": True})
    assert [it["name"] for it in started["waiting"]] == ["approved"]
    assert ann.call("refund_cancel", {"id": started["id"]})["status"] == "cancelled"
    assert "NO_SUCH_ORDER" in ann.failure("refund", {"order": -1})


def test_tools_of_a_proto_have_its_comments_and_fields(app):
    out = app.folder / "generated"
    result = run("gen", "--lang", "python", "-I", HERE, "--out", out, HERE / "stock.proto")
    assert result.returncode == 0, result.stderr
    [address] = app.start(MCP__ENABLED="true").addresses
    app.run_host(HERE / "stock.py", app.folder)
    endpoint = Endpoint(address)
    tools = endpoint.tools()
    assert tools.keys() == {"Stock_Receive", "Stock_Inspect", "low_stock"}
    assert tools["Stock_Receive"]["description"] == "Adds a delivery to the stock."
    fields = tools["Stock_Receive"]["inputSchema"]["properties"]
    assert fields["unitCount"]["description"] == "The number of delivered units."
    level = endpoint.call("Stock_Receive", {"key": "tea", "unitCount": 2**53 + 1})
    assert level == {"units": str(2**53 + 1)}
    endpoint.call("Stock_Receive", {"key": "jam", "unit_count": "3"})
    assert endpoint.call("low_stock", {"below": 10})["levels"] == [{"units": "3"}]
    odd = endpoint.call("Stock_Inspect", {"key": "tea"})
    assert odd == {"grade": 7, "weight": "NaN"}
    jsonschema.validate(odd, tools["Stock_Inspect"]["outputSchema"])


def test_the_list_follows_deploys_and_survives_a_restart(app):
    client = app.start(MCP__ENABLED="true")
    endpoint = Endpoint(client.addresses[0])
    assert endpoint.tools() == {}
    host = app.run_host(HERE / "shop.py", version="")
    tools = endpoint.tools()
    assert "Cart_clear" in tools
    app.stop(host)
    app.restart(app.nodes[0])
    assert endpoint.tools() == tools
    source = (HERE / "shop.py").read_text().replace("""tool=Tool("Empties any user's cart.")""", "")
    app.run_host("-c", source, version="")
    assert tools.keys() - endpoint.tools().keys() == {"Cart_clear"}
    assert "error" in endpoint.send("tools/call", name="Cart_clear", arguments={"key": "a"}).json


def test_a_bound_key_needs_a_caller_who_has_signed_in(app):
    client = app.start(MCP__ENABLED="true")
    app.run_host(HERE / "shop.py")
    assert "{subject}" in Endpoint(client.addresses[0]).failure("add_to_cart", {"sku": "tea"})
    assert client.states("Cart") == {}


def test_a_canary_and_an_old_host_change_no_tool(app):
    client = app.start(MCP__ENABLED="true")
    endpoint = Endpoint(client.addresses[0])
    first = (HERE / "shop.py").read_text()
    second = first.replace("text: str) -> str", "text: int) -> int")
    second = second.replace("def crash", "def break_down")
    old = app.run_host("-c", first, version="1")
    tools = endpoint.tools()
    client.run("rollout", "set", "Note", "2=0")
    app.run_host("-c", second, version="2")
    assert endpoint.tools() == tools
    assert "swordfish" in endpoint.failure("Note_crash", {"key": "a"})
    client.run("rollout", "set", "Note", "2=100")
    eventually(lambda: "Note_break_down" in endpoint.tools())
    tools = endpoint.tools()
    assert tools["Note_save"]["inputSchema"]["properties"]["argument"]["type"] == "integer"
    app.stop(old)
    app.run_host("-c", first, version="1")
    assert endpoint.tools() == tools
