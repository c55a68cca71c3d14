"""The ways in which languages and web frameworks encode the same document."""

import gzip
import json
import zlib

import pytest

from endpoint import callback, response
from processes import eventually, request

ENCODINGS = {
    "gzip": ("gzip", gzip.compress),
    "gzip in two members": ("GZIP", lambda body: gzip.compress(body[:5]) + gzip.compress(body[5:])),
    "zlib": ("deflate", zlib.compress),
    "deflate without a header": ("deflate", lambda body: zlib.compress(body, wbits=-15)),
    "both": ("deflate, gzip", lambda body: gzip.compress(zlib.compress(body))),
}


def test_a_state_is_written_only_if_its_values_or_their_order_change(node, endpoint, start_proxy):
    def put(turn):
        return response(b'{"state": %b}' % turn["argument"].encode())

    endpoint.actions["put"] = put
    endpoint.actions["keys"] = lambda turn: {"reply": list(turn["state"]["in"][0])}
    start_proxy().ready()
    node.call("T/k/put", '{"in":[{"a/ä":1.0,"b\\"":"x y"}]}')
    stored = request(f"http://{node.address}/v1/default/T/k")[1]
    node.call("T/k/put", '{ "in": [ {"a\\/\\u00e4": 1.0,\n "b\\"": "x y"} ] }')
    assert request(f"http://{node.address}/v1/default/T/k")[1] == stored
    node.call("T/k/put", '{"in":[{"b\\"":"x y","a/ä":1.0}]}')
    assert node.call("T/k/keys") == ['b"', "a/ä"]
    for text in ['{"in":[{"b\\"":"xy","a/ä":1.0}]}', '{"in":[{"b\\"":"xy","a/ä":1.00}]}']:
        node.call("T/k/put", text)
        assert request(f"http://{node.address}/v1/default/T/k")[1].decode().strip() == text


@pytest.mark.parametrize("name", ENCODINGS)
def test_compressed_manifests_results_and_callbacks_are_read(node, endpoint, start_proxy, name):
    encoding, compress = ENCODINGS[name]

    def ask(turn):
        call = json.dumps({"index": 0, "type": "T", "key": "b", "action": "add", "argument": 2})
        headers = {"Content-Encoding": encoding}
        return json.loads(
            request(f"{turn['callback_url']}/call", compress(call.encode()), headers)[1]
        )

    endpoint.actions["ask"] = ask
    endpoint.encode = lambda body: response(
        compress(body), headers=f"Content-Encoding: {encoding}\r\n"
    )
    start_proxy().ready()
    assert node.call("T/a/ask") == 2


def test_the_stray_bytes_and_whole_floats_of_php_are_accepted(node, endpoint, start_proxy):
    bom = "\ufeff".encode()
    endpoint.encode = lambda body: response(
        gzip.compress(bom + b"\n" + bom + body) + b"\n", headers="Content-Encoding: gzip\r\n"
    )
    start_proxy().ready()
    tell = {"type": "T", "key": "b", "action": "add", "argument": 1}
    node.call("T/a/result", {"tells": [tell | {"delay_ms": 10.0}]})
    eventually(lambda: node.state("T/b") == 1)
    assert "delay_ms" in node.fail("T/a/result", {"tells": [tell | {"delay_ms": 0.5}]})[1]


@pytest.mark.parametrize("empty", [[], {}], ids=["as in PHP", "as in Lua"])
def test_an_empty_map_and_an_empty_list_may_have_either_form(node, endpoint, start_proxy, empty):
    call = {"type": "T", "key": "b", "action": "add", "argument": 1, "metadata": empty}
    endpoint.actions["ask"] = lambda turn: callback(turn, "call", index=0, **call)[1]
    endpoint.actions["tags"] = lambda turn: {"reply": turn["tags"]}
    settings = ["log", "state_schema", "timers", "subscriptions", "indexes", "queries", "sources"]
    endpoint.settings = dict.fromkeys(settings, empty)
    endpoint.settings["actions"] = [
        {"name": name, "retry": empty, "argument_schema": empty} for name in endpoint.actions
    ]
    start_proxy().ready()
    assert node.call("T/a/ask") == 1
    assert node.call("T/a/result", empty) is None
    node.call("T/a/result", {"state": 0, "tags": {"tier": "free"}})
    lists = dict.fromkeys(["tells", "broadcasts", "timers", "log"], empty)
    node.call("T/a/result", {"tags": empty, "reply_metadata": empty} | lists)
    assert node.call("T/a/tags") == {}
    effects = {
        "tells": [call],
        "broadcasts": [{"channel": "c", "metadata": empty}],
        "timers": [{"name": "t", "action": "add", "argument": 5, "metadata": empty}],
    }
    node.call("T/a/result", effects)
    eventually(lambda: (node.state("T/a"), node.state("T/b")) == (5, 2))
    error = {"reason": "NO", "message": "no", "metadata": empty, "details": empty}
    assert node.fail("T/a/result", {"error": error}) == ("NO", "no")
    node.call("T/a/result", {"state": empty})
    assert node.state("T/a") == empty
