"""Resumable streams, tools and call history, in every language."""

import json
import os

import pytest

from language_hosts import SDK_LANGUAGES
from processes import request
from programs import op, parallel, signal, step
from stream_reader import StreamReader

HOSTS = [*SDK_LANGUAGES, "typescript-http", "http"]
LANGUAGES = os.environ.get("LANGUAGES", ",".join(HOSTS)).split(",")
VALUES = [None, False, 0, "", [], {}, -1.5, 2**53 - 1, 'é😀\n"', "<b>", {"a": [1, None]}]


@pytest.fixture(scope="module", params=LANGUAGES)
def language(request):
    return request.param


@pytest.fixture
def reader(app, key):
    """A reader that has connected before the stream exists."""
    with StreamReader(app.node.address, f"Tokens/{key}") as reader:
        assert reader.next_page()["status"] == "absent"
        yield reader


def writing(name, key, values, **fields):
    return step(name, write={"key": key, "values": values}, **fields)


def end(key, **fields):
    return op("end_stream", "end", key=key, **fields)


def mcp(app, method, **params):
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
    status, reply = request(f"http://{app.node.address}/mcp", body)
    assert status == 200, reply
    return json.loads(reply)["result"]


def test_a_turn_writes_values_unchanged_and_its_commit_ends_the_stream(app, key, reader):
    reply = app.node.call(f"Writer/{key}/write", {"key": key, "values": VALUES})
    assert reply == {"stopped": False}
    assert reader.finish() == ("ended", VALUES)
    assert app.node.call(f"Writer/{key}/follow", key) == {"values": VALUES, "status": "ended"}


def test_values_are_batched_and_keep_their_order(app, key, reader):
    values = [f"{number:0300}" for number in range(3_000)]
    app.node.call(f"Writer/{key}/write", {"key": key, "values": values})
    assert reader.finish() == ("ended", values)
    assert reader.position < 1_000
    assert app.node.call(f"Writer/{key}/follow", key)["values"] == values


def test_a_repeated_turn_replaces_its_values(app, key, reader):
    argument = {"key": key, "values": ["a", "b"], "throws": True}
    app.node.call(f"Writer/{key}/write", argument, headers={"Prefer": "respond-async"})
    assert reader.finish() == ("ended", ["a", "b"])
    assert reader.resets == 1


def test_a_stop_reaches_the_writer_but_a_disconnection_does_not(app, key):
    argument = {"key": key, "values": [], "endless": True}
    app.node.call(f"Writer/{key}/write", argument, headers={"Prefer": "respond-async"})
    with StreamReader(app.node.address, f"Tokens/{key}") as first:
        first.until(lambda: first.values)
    with StreamReader(app.node.address, f"Tokens/{key}") as second:
        second.until(lambda: len(second.values) > len(first.values) + 20)
        app.node.call(f"Tokens/{key}/stop")
        status, values = second.finish()
    assert app.node.call(f"Writer/{key}/follow", key) == {"values": values, "status": status}
    assert status == "stopped"
    assert app.node.state(f"Writer/{key}/:calls")["calls"][-1]["reply"] == {"stopped": True}


def test_a_stream_can_be_stopped_before_its_writer_begins(app, key):
    app.node.call(f"Tokens/{key}/stop")
    assert app.node.call(f"Writer/{key}/write", {"key": key, "values": ["a"]}) == {"stopped": True}
    assert app.node.call(f"Writer/{key}/follow", key) == {"values": [], "status": "stopped"}


def test_an_ended_stream_refuses_a_second_writer(app, key, reader):
    app.node.call(f"Writer/{key}/write", {"key": key, "values": ["a"]})
    reader.finish()
    assert app.node.fail(f"Writer/{key}/write", {"key": key, "values": ["b"]})[0] == "STREAM_ENDED"


def test_a_retried_step_replaces_only_its_own_values(app, key, reader):
    retried = writing("second", key, ["c", "d"], throws=2, pause_ms=1)
    run = app.start(writing("first", key, ["a", "b"]), retried, signal("go"), end(key))
    run.suspends("go").signal("go")
    assert reader.finish() == ("ended", ["a", "b", "c", "d"])
    assert reader.resets > 0
    assert run.names() == ["first", "second", "second", "second"]
    assert app.node.call(f"Writer/{key}/follow", key)["values"] == ["a", "b", "c", "d"]


def test_a_step_that_lost_its_host_replaces_its_values(app, key, reader):
    app.start(writing("model", key, ["a", "b"], until=key, pause_ms=1), end(key))
    reader.until(lambda: reader.values == ["a", "b"])
    app.deploy()
    app.release(key)
    app.deploy("v1")
    assert reader.finish() == ("ended", ["a", "b"])
    assert reader.resets == 1


def test_parallel_steps_write_their_own_parts_and_a_run_can_fail_the_stream(app, key, reader):
    branches = [[writing(name, key, [name] * 3)] for name in "abc"]
    app.start(parallel(*branches), end(key, error="no luck"))
    status, values = reader.finish()
    assert (status, reader.error, sorted(values)) == ("failed", "no luck", list("aaabbbccc"))
    assert {part for part, _ in reader.received} == set("abc")


def test_a_signal_arrives_with_its_sender(app):
    run = app.start(op("sender", "approval"))
    run.signal("approval", 7)
    assert run.result() == [{"value": 7, "sender": ""}]


def test_the_declared_retentions_apply(app, key, reader):
    app.node.call(f"Writer/{key}/write", {"key": key, "values": ["a"]})
    reader.finish()
    app.node.advance(9 * 60_000)
    assert app.node.call(f"Tokens/{key}/read")["status"] == "ended"
    app.node.advance(2 * 60_000)
    assert app.node.call(f"Writer/{key}/follow", key) == {"values": [], "status": "expired"}
    calls = app.node.state(f"Writer/{key}/:calls")["calls"]
    assert [it["action"] for it in calls] == ["follow", "write"]
    assert calls[0]["argument"] == key
    app.node.advance(50 * 60_000)
    assert [it["action"] for it in app.node.state(f"Writer/{key}/:calls")["calls"]] == ["follow"]


def test_tools_have_their_names_descriptions_and_keys(app, key):
    tools = {it["name"]: it for it in mcp(app, "tools/list")["tools"]}
    assert tools.keys() == {"echo", "Writer_all", "Script", "Script_status", "Script_cancel"}
    assert tools["echo"]["description"] == "Returns its argument."
    assert tools["Writer_all"]["description"] == "Lists the writers."
    assert tools["Script"]["description"].startswith("Runs a program.")
    result = mcp(app, "tools/call", name="echo", arguments={"key": key, "argument": "hi"})
    assert result["content"] == [{"type": "text", "text": "hi"}]
    assert app.node.state(f"Writer/echo-{key}/:calls")["calls"][0]["reply"] == "hi"
