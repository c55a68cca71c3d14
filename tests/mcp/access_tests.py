"""Who may list and call which tools."""

import json

import pytest

from deployment import CallError, Client
from endpoint import Endpoint
from processes import request


def test_the_endpoint_is_off_by_default(app):
    [address] = app.start().addresses
    assert request(f"http://{address}/mcp", b'{"jsonrpc":"2.0","id":1,"method":"ping"}')[0] == 404


def test_a_request_without_a_token_learns_where_to_sign_in(shop):
    response = Endpoint(shop.address).send("tools/list")
    url = f"http://{shop.address}/.well-known/oauth-protected-resource/mcp"
    assert response.status == 401
    assert (
        response.headers["WWW-Authenticate"] == f'Bearer resource_metadata="{url}", scope="tools"'
    )
    metadata = json.loads(request(url)[1])
    assert (metadata["resource"], metadata["authorization_servers"]) == (shop.url, [shop.issuer])


def test_a_token_for_another_audience_is_refused(shop):
    assert "add_to_cart" in shop.user("ann", "urn:shop").tools()
    response = shop.user("ann", "https://other.example/mcp").send("tools/list")
    assert response.status == 401
    assert 'error="invalid_token"' in response.headers["WWW-Authenticate"]


def test_a_token_for_the_endpoint_works_nowhere_else(shop):
    Client([shop.address], shop.token("ann", "urn:shop")).call("Cart/ann/add", sku="rest")
    token = shop.token("ann")
    Endpoint(shop.address, token).tools()
    with pytest.raises(CallError, match="UNAUTHENTICATED"):
        Client([shop.address], token).call("Cart/ann/add", sku="rest")


def test_a_foreign_origin_is_refused(shop):
    ann = shop.user("ann")
    call = {"name": "add_to_cart", "arguments": {"sku": "origin"}}
    assert ann.send("tools/call", {"Origin": "https://evil.example"}, **call).status == 403
    allowed = ann.send("tools/call", {"Origin": "https://shop.example"}, **call)
    assert allowed.json["result"]["structuredContent"]["origin"] == 1
    assert allowed.headers["Access-Control-Allow-Origin"] == "https://shop.example"


def test_a_caller_sees_only_the_tools_that_it_may_call(shop):
    ann = shop.user("ann").tools().keys()
    assert shop.admin.tools().keys() - ann == {"Cart_clear", "Note_all"}
    # Bob's token has no claim `org`.
    assert ann - shop.user("bob").tools().keys() == {"Note_share"}


def test_a_forbidden_tool_looks_like_an_unknown_one(shop):
    ann = shop.user("ann")
    errors = [
        json.dumps(ann.send("tools/call", name=name, arguments={"key": "ann"}).json["error"])
        .replace(name, "")
        for name in ("Cart_clear", "Cart_audit", "nothing")
    ]  # fmt: skip
    assert errors == [errors[0]] * 3
    assert "-32602" in errors[0]


def test_a_call_for_the_key_of_another_user_is_denied(shop):
    bob = shop.user("bob")
    assert bob.call("Note_save", {"key": "bob:1", "argument": "mine"}) == {"result": "mine"}
    assert bob.failure("Note_save", {"key": "ann:1", "argument": "x"}).startswith(
        "PERMISSION_DENIED"
    )
    assert "ann:1" not in shop.client.states("Note")


def test_a_bound_key_cannot_be_chosen_by_the_model(shop):
    assert "key" not in shop.user("bob").tools()["add_to_cart"]["inputSchema"]["properties"]
    shop.user("bob").result("add_to_cart", {"key": "ann", "sku": "forged"})
    assert "forged" not in shop.client.states("Cart").get("ann", {})
    shop.user("ann").call("Note_share", {"key": "plan", "argument": "ours"})
    assert shop.client.states("Note")["acme:plan"] == {"text": "ours"}


def test_a_run_belongs_to_its_user(shop):
    key = {"io.callboard/idempotencyKey": "same"}
    run = shop.user("ann").call("refund", {"order": 1}, meta=key)
    bob = shop.user("bob")
    assert "refunded" not in bob.failure("refund_status", {"id": run["id"]})
    assert bob.call("refund", {"order": 2}, meta=key)["result"] == "refunded 2"


def test_the_message_of_an_exception_is_hidden_from_end_users(shop):
    assert "swordfish" in shop.admin.failure("Note_crash", {"key": "ann:1"})
    assert "swordfish" not in shop.user("ann").failure("Note_crash", {"key": "ann:1"})


def test_a_user_learns_nothing_about_another_system(shop):
    other = Endpoint(shop.address, shop.token("ann"), "?system=other")
    assert other.send("tools/list").status == 403


def test_a_workflow_is_listed_only_if_a_rule_allows_the_ids_that_the_node_chooses(shop):
    carl = Endpoint(
        shop.address, shop.client.create_user("carl", "caller", "--on", "refund/carl:x*").token
    )
    assert carl.tools().keys() == {"refund_cancel", "refund_status"}
