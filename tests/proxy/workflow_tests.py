"""The proxy's part of workflows. The level in tests/workflows covers the operations."""

import itertools
import json
import queue
import random
import re
from collections.abc import Callable

import pytest

from endpoint import callback
from processes import OPENER, ROOT, TIMEOUT, eventually

VALUE_BYTES_MAX = 1 << 20


@pytest.fixture
def serve(endpoint, start_proxy):
    def serve(execute, *flags):
        endpoint.actions = {"$execute": execute}
        endpoint.settings = {"actions": None, "workflow": {}}
        start_proxy(*flags).ready()

    return serve


@pytest.fixture
def execution(node, serve):
    """Starts the run T/r. Returns the queues of the endpoint's turns, and of their results."""
    turns = queue.Queue()
    results = queue.Queue()
    serve(lambda turn: turns.put(turn) or results.get())
    node.call("T/r/start")
    return turns, results


def ask(turn, index, **fields):
    status, body = callback(turn, "workflow", index=index, **fields)
    while body.get("repeat"):
        status, body = callback(turn, "workflow", index=index)
    return body | {"status": status}


def test_the_manuals_workflow_is_suspended_and_replayed(node, serve):
    code = re.findall(r"```python\n(.*?)```", (ROOT / "docs/http-hosts.md").read_text(), re.S)[1]
    names = {"itertools": itertools, "json": json, "urlopen": OPENER.open, "Callable": Callable}
    names["random"] = random.Random(1)
    exec(code, names)
    results = []
    serve(lambda turn: results.append(names["execute"](turn)) or results[-1])
    node.call("T/r/start")
    eventually(lambda: results)
    node.call("T/r/signal.answer", random.Random(1).randrange(10_000))
    assert node.call("T/r/result") is True


def test_an_execution_is_not_idle_until_the_endpoint_repeats_a_request(node, execution):
    turn = execution[0].get(timeout=TIMEOUT)
    wait = {"name": "go", "signal": {"signal": "go"}}
    assert callback(turn, "workflow", index=0, **wait) == (200, {"repeat": True})
    # The skipped index delays this request for longer than the proxy's wait for other branches.
    assert ask(turn, 2, name="slow-branch", sleep={})["sequence"] == 0
    assert ask(turn, 0)["status"] == 410


def test_a_closed_connection_leads_to_a_new_execution(node, execution):
    turns, results = execution
    first = turns.get(timeout=TIMEOUT)
    ask(first, 0, name="s", step={})
    ask(first, 1, name="s", report={"value": 7})
    results.put(b"")
    second = turns.get(timeout=TIMEOUT)
    assert second["callback_url"] != first["callback_url"]
    assert ask(second, 0, name="s", step={})["value"] == 7
    ask(second, 1, finish={})
    results.put({"reply": 7})
    assert node.call("T/r/result") == 7


def test_a_value_can_have_the_full_size_but_no_more(execution):
    turn = execution[0].get(timeout=TIMEOUT)
    assert turn["execution"] == {"value_bytes_max": VALUE_BYTES_MAX}
    text = "x" * (VALUE_BYTES_MAX - 2)
    ask(turn, 0, name="fits", step={})
    assert ask(turn, 1, name="fits", report={"value": text})["value"] == text
    ask(turn, 2, name="large", step={})
    error = ask(turn, 3, name="large", report={"value": text + "x"})["error"]
    assert error["reason"] == "INVALID_STEP_RESULT"
    assert ask(turn, 4, restart={"argument": text + "x"})["status"] == 400


def test_a_mistake_in_a_request_is_named_and_the_execution_continues(execution):
    turn = execution[0].get(timeout=TIMEOUT)
    for index, fields, message in [
        (0, {"sleep": {"duration": 1}}, "unknown field `duration`"),
        (1, {"sleep": {}, "step": {}}, "exactly one field"),
        (1, {"sleep": {}}, "already answered"),
    ]:
        response = ask(turn, index, name="n", **fields)
        assert response["status"] == 400
        assert message in response["error"]["message"]
    assert callback(turn, "call", index=0, type="T", key="k", action="status")[0] == 400
    assert ask(turn, 2, name="n", patch=[])["patched"] is True


def test_a_result_without_finish_blocks_the_run(node, serve):
    serve(lambda turn: {"reply": 1})
    reason, message = node.fail("T/r/run")
    assert reason == "RUN_BLOCKED"
    assert "`finish`" in message


def test_a_child_needs_neither_its_parents_permit_nor_a_new_manifest(node, endpoint, serve):
    def execute(turn):
        depth = turn["argument"]
        child = {"child": {"type": "T", "argument": depth - 1}} if depth else {"sleep": {}}
        response = ask(turn, 0, name="n", **child)
        ask(turn, 1, finish={})
        return {"reply": response.get("value", 0) + 1}

    serve(execute, "--concurrency", 1)
    assert node.call("T/r/run", 19) == 20
    assert endpoint.manifest_reads < 19
