"""The proxy's part of workflows. The level in tests/workflows covers the operations."""

import itertools
import json
import queue
import random
import re
import time
from collections.abc import Callable

import pytest

from endpoint import callback
from endpoint import response as http_response
from processes import CALLBOARD, OPENER, ROOT, TIMEOUT, Node, eventually, run

VALUE_BYTES_MAX = 1 << 20
ONCE = {"retry": {"attempts_max": 1}}


@pytest.fixture
def serve(endpoint, start_proxy):
    def serve(execute, *flags):
        endpoint.actions = {"$execute": execute}
        endpoint.settings = {"actions": None, "workflow": {}}
        start_proxy(*flags).ready()

    return serve


@pytest.fixture
def execution(node, serve, request):
    """Starts the run T/r. Returns the queues of the endpoint's turns, and of their results."""
    turns = queue.Queue()
    results = queue.Queue()
    serve(lambda turn: turns.put(turn) or results.get(), *getattr(request, "param", []))
    node.call("T/r/start")
    return turns, results


def ask(turn, index, **fields):
    status, body = callback(turn, "workflow", index=index, **fields)
    while body.get("repeat"):
        status, body = callback(turn, "workflow", index=index)
    return body | {"status": status}


def warnings(node):
    return [it["reason"] for it in node.call("T/r/status").get("warnings", [])]


def manuals_execute(old="", new=""):
    code = re.findall(r"```python\n(.*?)```", (ROOT / "docs/http-hosts.md").read_text(), re.S)[1]
    names = {"itertools": itertools, "json": json, "urlopen": OPENER.open, "Callable": Callable}
    names["random"] = random.Random(1)
    exec(code.replace(old, new), names)
    return names["execute"]


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("random.randrange(10_000)", "{1}", "cannot be stored"),
        ("random.randrange(10_000)", "'x' * 9_000_000", "cannot be stored"),
        ('{"signal": "answer"}', '{"singal": "answer"}', "singal"),
        ('{"signal": "answer"}', "{}['typo']", "KeyError"),
    ],
)
def test_the_manuals_workflow_is_blocked_by_a_mistake(node, serve, old, new, cause):
    serve(manuals_execute(old, new))
    assert node.fail("T/r/run")[0] == "RUN_BLOCKED"
    assert cause in node.run("workflows", "describe", "T/r")


def test_the_manuals_workflow_is_suspended_and_replayed(node, serve):
    execute = manuals_execute()
    results = []
    serve(lambda turn: results.append(execute(turn)) or results[-1])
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


def test_a_value_can_have_the_full_size_but_no_more(node, execution):
    turn = execution[0].get(timeout=TIMEOUT)
    assert turn["execution"] == {"value_bytes_max": VALUE_BYTES_MAX, "protocol_minor": 5}
    text = "x" * (VALUE_BYTES_MAX - 2)
    ask(turn, 0, name="fits", step={})
    assert ask(turn, 1, name="fits", report={"value": text})["value"] == text
    assert ask(turn, 2, restart={"argument": text + "x"})["status"] == 400
    ask(turn, 3, name="large", step={})
    assert ask(turn, 4, name="large", report={"value": text + "x"})["status"] == 410
    assert eventually(lambda: node.state("T/r").get("blocked"))["reason"] == "INVALID_STEP_RESULT"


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


def restart(node, tmp_path):
    node.kill()
    return Node(tmp_path / "data", port=node.address.rsplit(":", 1)[1])


def test_a_step_without_newer_fields_survives_its_node(node, execution, threads, tmp_path):
    first = execution[0].get(timeout=TIMEOUT)
    ask(first, 0, name="s", step=ONCE)
    watch = threads.submit(ask, first, 1, name="s", watch={})
    with restart(node, tmp_path):
        second = execution[0].get(timeout=TIMEOUT)
        replayed = threads.submit(ask, second, 0, name="s", step=ONCE)
        assert callback(first, "heartbeat")[0] == 200
        assert not watch.done()
        assert ask(first, 2, name="s", report={"value": 7})["status"] == 410
        response = replayed.result()
        while response["status"] == 410:
            response = ask(execution[0].get(timeout=TIMEOUT), 0, name="s", step=ONCE)
        assert response["value"] == 7


def test_a_watch_is_answered_after_its_turn(node, execution, tmp_path):
    turn = execution[0].get(timeout=TIMEOUT)
    ask(turn, 0, name="s", step=ONCE)
    with restart(node, tmp_path) as restarted:
        restarted.call("T/r/terminate")
        response = ask(turn, 1, name="s", watch={})
        assert (response["sequence"], response["stop_within_ms"]) == (1, 5000)


@pytest.mark.parametrize("execution", [[], ["--", "sleep", "600"]], indirect=True)
def test_the_attempt_of_a_dead_endpoint_is_counted_and_retried(node, execution):
    turns, results = execution
    first = turns.get(timeout=TIMEOUT)
    ask(first, 0, name="s", step={})
    assert callback(first, "attempt", name="s", number=1, checkpoint="x" * (16 << 10))[0] == 400
    results.put(b"")
    while (response := ask(turns.get(timeout=TIMEOUT), 0, name="s", step={}))["status"] == 410:
        pass
    assert response["attempt"]["number"] == 2
    assert warnings(node) == ["ATTEMPT_LOST"]


def test_an_error_may_end_in_half_of_a_surrogate_pair(execution):
    turn = execution[0].get(timeout=TIMEOUT)
    ask(turn, 0, name="s", step=ONCE)
    error = {"kind": "exception", "message": "ab\ud83d", "stack_trace": "\ud83d"}
    assert "ab\ufffd" in ask(turn, 1, name="s", report={"error": error})["error"]["message"]


def test_a_malformed_report_blocks_the_run_with_its_cause(node, execution):
    turn = execution[0].get(timeout=TIMEOUT)
    ask(turn, 0, name="s", step={})
    assert ask(turn, 1, name="s", report={"error": {"metadata": {"status": 503}}})["status"] == 410
    assert node.fail("T/r/result")[0] == "RUN_BLOCKED"
    assert "metadata.status" in node.run("workflows", "describe", "T/r")


def test_parallel_waits_without_idle_checks_get_a_warning(node, execution, threads):
    turn = execution[0].get(timeout=TIMEOUT)
    threads.submit(ask, turn, 0, name="late", sleep={"duration_ms": 60_000})
    node.call("T/r/signal.go", 7)
    assert ask(turn, 1, name="go", signal={"signal": "go"})["value"] == 7
    assert warnings(node) == ["IDLE_NOT_REPORTED"]


def test_a_replay_gets_the_same_responses(execution):
    turns, results = execution
    error = {"reason": "NO", "metadata": dict.fromkeys("hgfedcba", "x")}
    first = turns.get(timeout=TIMEOUT)
    ask(first, 0, name="r/a/s", step={})
    failed = ask(first, 1, name="r/a/s", report={"error": error})
    won = ask(first, 2, name="r", race_branch="a")
    ask(first, 3, name="now", sleep={})
    results.put(b"")
    second = turns.get(timeout=TIMEOUT)
    replayed = ask(second, 0, name="r/a/s", step={})
    assert list(replayed["error"]["metadata"]) == list(failed["error"]["metadata"])
    assert ask(second, 1, name="r", race_branch="a")["ended_at_ms"] == won["ended_at_ms"]


def test_a_check_refuses_the_port_of_the_deployed_endpoint(node, endpoint, execution):
    program = [CALLBOARD, "proxy", endpoint.url, "--", "sleep", "600"]
    checked = run("--server", node.address, "types", "check", "T", "--", *program)
    assert checked.returncode == 1
    assert "already listens" in checked.stderr


def test_a_busy_endpoint_gets_the_delay_that_it_requests(node, serve):
    times = []

    def execute(turn):
        times.append(time.monotonic())
        if len(times) == 1:
            return http_response(b"", "503 Service Unavailable", "Retry-After: 2\r\n")
        ask(turn, 0, finish={})
        return {"reply": 7}

    serve(execute)
    assert node.call("T/r/run") == 7
    assert times[1] - times[0] >= 2


def test_a_redeployed_endpoint_does_not_get_the_old_versions_runs(node, endpoint, serve):
    def execute(turn):
        ask(turn, 0, finish={})
        return {"reply": node.run("hosts", "list")}

    endpoint.manifest = {"version": "stable"}
    serve(execute, "--discovery-interval", "1h")
    endpoint.manifest = {"version": "canary"}
    assert "canary" in node.call("T/r/run")


def test_a_body_that_outlives_its_connection_is_reported_again(node, execution):
    turns, results = execution
    first = turns.get(timeout=TIMEOUT)
    ask(first, 0, name="s", step={})
    results.put(b"")
    second = turns.get(timeout=TIMEOUT)
    assert callback(first, "attempt", name="s", number=1)[0] == 200
    assert ask(first, 1, name="s", report={"value": 7})["status"] == 410
    eventually(lambda: not node.call("T/r/status")["waiting"])
    assert ask(second, 0, name="s", step={})["value"] == 7
    assert warnings(node) == ["RESULT_AFTER_ABORT"]


def test_the_result_of_an_overdue_body_can_overtake_its_report(node, execution):
    turn = execution[0].get(timeout=TIMEOUT)
    step = {"timeout_ms": 200, "retry": {"attempts_max": 2}}
    ask(turn, 0, name="s", step=step)
    assert ask(turn, 1, name="s", watch={})["stop_within_ms"] == 0
    assert callback(turn, "attempt", name="s", number=1, report={"value": 7})[0] == 200
    assert ask(turn, 2, name="s", report={"running": True})["value"] == 7
    assert warnings(node) == ["RESULT_AFTER_TIMEOUT"]


@pytest.mark.parametrize("execution", [["--discovery-interval", "100ms"]], indirect=True)
def test_a_lost_attempt_is_reported_after_a_new_manifest(node, endpoint, execution):
    turns, results = execution
    first = turns.get(timeout=TIMEOUT)
    ask(first, 0, name="s", step=ONCE)
    results.put(b"")
    second = turns.get(timeout=TIMEOUT)
    endpoint.manifest = {"version": "next"}
    results.put({"error": {"kind": "platform", "reason": "BUSY", "retry": True}})
    eventually(
        lambda: ["next" in it for it in node.run("hosts", "list").splitlines()[1:]] == [True]
    )
    assert callback(second, "heartbeat")[0] == 410
    assert callback(first, "attempt", name="s", number=1, report={"value": 7})[0] == 200
    while (response := ask(turns.get(timeout=TIMEOUT), 0, name="s", step=ONCE))["status"] == 410:
        pass
    assert response["value"] == 7


def test_a_replay_that_calls_another_system_warns(node, execution):
    turns, results = execution
    tell = {"type": "T", "key": "other", "action": "cancel"}
    ask(turns.get(timeout=TIMEOUT), 0, name="t", tell=tell)
    for system, expected in [("default", []), ("staging", ["ARGUMENTS_CHANGED"])]:
        results.put(b"")
        ask(turns.get(timeout=TIMEOUT), 0, name="t", tell=tell | {"system": system})
        eventually(lambda expected=expected: warnings(node) == expected)


def test_a_run_warns_if_it_compensates_an_attempt_that_may_still_run(node, execution):
    turns, results = execution
    step = {"name": "s", "step": ONCE, "has_undo": True}
    ask(turns.get(timeout=TIMEOUT), 0, **step)
    results.put(b"")
    while (response := ask(turn := turns.get(timeout=TIMEOUT), 0, **step))["status"] == 410:
        pass
    assert warnings(node) == []
    assert ask(turn, 1, finish={"failure": response["error"]})["undo"]["of"] == "s"
    assert warnings(node) == ["ATTEMPT_LOST"]


def test_a_result_counts_after_the_proxy_has_closed_its_turn(node, execution):
    first = execution[0].get(timeout=TIMEOUT)
    ask(first, 0, name="s", step={"timeout_ms": 100})
    eventually(lambda: callback(first, "heartbeat")[0] == 410)
    assert ask(first, 1, name="s", report={"value": 7})["status"] == 410
    eventually(lambda: not node.call("T/r/status")["waiting"])
    entries = [it["value"] for it in node.state("T/r/:log")["entries"]]
    assert [it["value"] for it in entries if it["event"] == "ended"] == [{"json": 7}]


def test_the_proxy_answers_quick_checks_while_a_step_runs(node, execution):
    turn = execution[0].get(timeout=TIMEOUT)
    ask(turn, 0, name="s", step={})
    node.call("T/r/signal.go", 7)
    assert ask(turn, 1, name="go", signal={"signal": "go"})["value"] == 7


def test_the_proxy_answers_no_quick_check_before_the_function_has_started(execution):
    turns, results = execution
    ask(turns.get(timeout=TIMEOUT), 0, name="p", patch={})
    results.put(b"")
    replay = turns.get(timeout=TIMEOUT)
    time.sleep(1)  # The endpoint is slow to start.
    assert ask(replay, 0, idle={})["idle_check"]["quick"]


def test_a_signal_waits_for_an_endpoint_that_answers_idle_checks(node, execution, threads):
    turn = execution[0].get(timeout=TIMEOUT)
    node.call("T/r/signal.go", 7)
    wait = threads.submit(ask, turn, 1, name="go", signal={"signal": "go"})
    indexes = itertools.count(2)
    check = ask(turn, 0, idle={})["idle_check"]
    while not check["quick"]:
        check = ask(turn, next(indexes), idle={"number": check["number"]})["idle_check"]
    assert node.call("T/r/status")["unreadSignals"] == {"go": 1}
    ask(turn, next(indexes), idle={"number": check["number"]})
    assert wait.result()["value"] == 7


def test_a_missed_operation_wakes_a_suspended_run(execution):
    turn = execution[0].get(timeout=TIMEOUT)
    assert ask(turn, 0, name="go", signal={"signal": "go"})["status"] == 410
    assert callback(turn, "missed", name="late")[0] == 200
    assert execution[0].get(timeout=TIMEOUT)
    assert callback(turn, "missed", name="late")[0] == 410


def test_a_step_outlasts_the_drain_timeout_after_a_redeploy(node, endpoint, serve, monkeypatch):
    turns = queue.Queue()
    monkeypatch.setenv("CALLBOARD_HOST_DRAIN_SECONDS", "1")
    serve(lambda turn: turns.put(turn) or queue.Queue().get(), "--discovery-interval", "1s")
    node.call("T/r/start")
    turn = turns.get(timeout=TIMEOUT)
    ask(turn, 0, name="s", step=ONCE)
    endpoint.types = ["T", "Added"]
    eventually(lambda: "Added" in node.run("types", "list"))
    reads = endpoint.manifest_reads
    eventually(lambda: endpoint.manifest_reads > reads + 2)
    # The node stores the result, and continues the run with the new code.
    assert ask(turn, 1, name="s", report={"value": 7})["status"] == 410
    assert ask(turns.get(timeout=TIMEOUT), 0, name="s", step=ONCE)["value"] == 7
