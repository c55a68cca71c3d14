"""Turns, side effects and callbacks of the JSON dialect."""

import os
import re
import shlex
import signal
import threading

from endpoint import add, callback, response
from processes import ROOT, TIMEOUT, Node, Proxy, descendants, eventually, is_running, request, run


def test_the_manuals_counter_runs_under_dev_and_under_proxy(tmp_path):
    page = (ROOT / "docs/http-hosts.md").read_text()
    (tmp_path / "counter.py").write_text(re.search(r"```python\n(.*?)```", page, re.S)[1])
    commands = re.findall(r"```sh\n(.*?)```", page.replace(":8080", ":0"), re.S)
    dev, invoke, proxy = (shlex.split(command)[1:] for command in commands)
    with Node(tmp_path / "data", *dev[1:], cwd=tmp_path) as node:
        eventually(lambda: "Counter" in run("--server", node.address, "types", "list").stdout)
        assert '"total": 2' in node.run(*invoke)
    with Node(tmp_path / "data") as node, Proxy(node, *proxy[1:], cwd=tmp_path):
        assert '"total": 4' in node.run(*invoke)


def test_numbers_keep_their_digits(node, endpoint, start_proxy):
    numbers = b"[9007199254740993,12345678901234567890.125,1.10]"
    seen = []
    result = response(b'\xef\xbb\xbf{"state":%b,"reply":%b}\r\n' % (numbers, numbers))
    endpoint.actions["put"] = lambda turn: seen.append(turn["body"]) or result
    start_proxy().ready()
    for _ in range(2):
        assert request(f"http://{node.address}/v1/default/T/k/put", numbers)[1].strip() == numbers
    assert seen[-1].count(numbers) == 2


def test_side_effects_are_delivered(node, endpoint, start_proxy):
    endpoint.settings["subscriptions"] = [{"channel": "c", "action": "add", "deliver": "every"}]
    start_proxy().ready()
    node.call("T/b/add", 1)
    result = {
        "state": 0,
        "tells": [{"type": "T", "key": "b", "action": "add", "argument": 10, "delay_ms": 1}],
        "broadcasts": [{"channel": "c", "message": 100}],
        "timers": [
            {"name": "cancelled", "action": "add", "argument": 7},
            {"name": "cancelled", "cancel": True},
            {"name": "kept", "action": "add", "argument": 1000, "delay_ms": 1},
        ],
    }
    node.call("T/a/result", result)
    eventually(lambda: (node.state("T/a"), node.state("T/b")) == (1100, 111))
    pipe = {"type": "T", "key": "b", "action": "add"}
    assert node.call("T/a/result", {"reply": 2, "pipe": pipe}) == 113


def test_a_state_keeps_its_version_and_cannot_go_back(node, endpoint, start_proxy):
    endpoint.settings["state_version"] = 2
    endpoint.actions["version"] = lambda turn: {"reply": turn["state_version"]}
    start_proxy().ready()
    node.call("T/k/result", {"state": 1, "state_version": 2})
    for result in ({"state": 5}, {"state": 5, "state_version": 1}):
        assert "state_version" in node.fail("T/k/result", result)[1]
    assert (node.call("T/k/version"), node.state("T/k")) == (2, 1)


def test_a_repeated_turn_applies_its_nested_calls_once_in_any_order(node, endpoint, start_proxy):
    orders = [[0, 1], [1, 0]]

    def pay(turn):
        for index in orders.pop():
            callback(turn, "call", index=index, type="T", key=f"n{index}", action="add", argument=5)
        return b"" if orders else {"state": "paid"}

    endpoint.actions["pay"] = pay
    start_proxy("--concurrency", 1).ready()
    node.call("T/k/pay")
    assert [node.state(f"T/{key}") for key in ("k", "n0", "n1")] == ["paid", 5, 5]


def test_a_fault_after_a_nested_call_asks_for_the_same_request_id(node, endpoint, start_proxy):
    results = [{"state": "paid"}, response(b"", "503 Service Unavailable")]

    def pay(turn):
        callback(turn, "call", index=0, type="T", key="bank", action="add", argument=5)
        return results.pop()

    endpoint.actions["pay"] = pay
    start_proxy().ready()
    headers = {"Idempotency-Key": "order-1"}
    _, error = node.post("T/k/pay", headers=headers)
    assert error["details"][0]["metadata"]["retry"] == "RETRY_SAME_ID"
    node.call("T/k/pay", headers=headers)
    assert [node.state("T/k"), node.state("T/bank")] == ["paid", 5]


def test_concurrent_nested_calls_run_in_the_order_of_their_index(
    node, endpoint, start_proxy, threads
):
    def fan_out(turn):
        def call(index):
            return callback(turn, "call", index=index, type="T", key="b", action="add", argument=1)

        # A log read has a higher index, which must not release the waiting calls.
        callback(turn, "call", index=10**6, type="T", key="a", action="$log")
        return {"reply": [result["reply"] for _, result in threads.map(call, [2, 1, 0])]}

    endpoint.actions["fan_out"] = fan_out
    start_proxy().ready()
    assert node.call("T/a/fan_out") == [3, 2, 1]


def test_an_error_of_a_nested_call_can_be_propagated(node, endpoint, start_proxy):
    error = {"error": {"reason": "NO_FUNDS", "message": "too poor"}, "state": 1}
    call = {"index": 0, "type": "T", "key": "b", "action": "result", "argument": error}
    endpoint.actions["ask"] = lambda turn: callback(turn, "call", **call)[1]
    start_proxy().ready()
    assert node.fail("T/a/ask") == ("NO_FUNDS", "too poor")
    assert node.state("T/b") is None


def test_a_rejected_nested_call_does_not_blame_the_outer_caller(node, endpoint, start_proxy):
    error = {"error": {"reason": "INVALID_ARGUMENT_PAYLOAD"}}
    call = {"type": "T", "key": "b", "action": "result", "argument": error}
    endpoint.actions["ask"] = lambda turn: callback(turn, "call", index=turn["argument"], **call)[1]
    start_proxy().ready()
    assert node.fail("T/a/ask", 0)[0] == "ACTION_ERROR"
    assert "at most 1024 nested calls" in node.fail("T/a/ask", 1024)[1]


def test_a_callback_url_expires_with_its_turn(node, endpoint, start_proxy):
    endpoint.actions["leak"] = lambda turn: {"reply": {"callback_url": turn["callback_url"]}}
    start_proxy().ready()
    turn = node.call("T/a/leak")
    assert callback(turn, "call", index=0, type="T", key="b", action="add", argument=1)[0] == 410
    assert node.state("T/b") is None


def test_heartbeats_and_queueing_do_not_time_a_turn_out(node, endpoint, start_proxy, threads):
    started = threading.Event()

    def work(turn):
        started.set()
        for _ in range(30):
            callback(turn, "heartbeat")
            threading.Event().wait(0.2)
        return {"reply": turn["attempt"]}

    endpoint.actions |= {"work": work, "attempt": lambda turn: {"reply": turn["attempt"]}}
    endpoint.settings["turn_timeout_ms"] = 4000
    start_proxy("--concurrency", 1).ready()
    long = threads.submit(node.call, "T/a/work")
    assert started.wait(TIMEOUT)
    assert (node.call("T/b/attempt"), long.result()) == (1, 1)


def test_concurrency_is_limited_and_connections_are_reused(node, endpoint, start_proxy, threads):
    barrier = threading.Barrier(3, lambda: threading.Event().wait(0.02))
    running = []

    def meet(turn):
        running.append(turn)
        barrier.wait(TIMEOUT)
        count = len(running)
        running.remove(turn)
        return {"reply": count}

    endpoint.actions["meet"] = meet
    start_proxy("--concurrency", 3).ready()
    assert max(threads.map(node.call, [f"T/{key}/meet" for key in range(60)])) == 3
    assert len(endpoint.connections) < 15


def test_a_changed_manifest_is_registered(node, endpoint, start_proxy):
    start_proxy("--discovery-interval", "100ms").ready()
    assert node.fail("T/k/plus", 1)[0] == "UNKNOWN_ACTION"
    endpoint.actions = endpoint.actions | {"plus": add}
    eventually(lambda: node.post("T/k/plus", 1) == (200, 1))


def test_a_redeployed_endpoint_can_use_its_new_actions_at_once(node, endpoint, start_proxy):
    endpoint.actions["call"] = lambda turn: callback(turn, "call", **turn["argument"])[1]
    start_proxy("--discovery-interval", "1h").ready()

    def deploy(action):
        endpoint.actions = endpoint.actions | {action: add}
        return {"type": "T", "key": action, "action": action}

    deploy("remind")
    node.call("T/a/result", {"timers": [{"name": "due", "action": "remind", "argument": 1}]})
    eventually(lambda: node.state("T/a") == 1)
    assert node.call("T/a/result", {"reply": 2, "pipe": deploy("piped")}) == 2
    assert node.call("T/a/call", deploy("nested") | {"index": 0, "argument": 3}) == 3
    node.call("T/a/result", {"tells": [deploy("told") | {"argument": 4}]})
    eventually(lambda: node.state("T/told") == 4)
    endpoint.types = ["T", "U"]
    call = {"index": 0, "type": "U", "key": "k", "action": "add", "argument": 5}
    assert node.call("T/a/call", call) == 5
    endpoint.types = ["T", "U", "V"]
    node.call("T/a/result", {"tells": [{"type": "V", "key": "k", "action": "add", "argument": 6}]})
    eventually(lambda: node.state("V/k") == 6)
    endpoint.actions["pass"] = lambda _: {"forward": deploy("forwarded")}
    node.call("T/a/result", {"timers": [{"name": "t", "action": "pass", "delay_ms": 3_600_000}]})
    assert node.call("T/a/pass", 7) == 7


def test_the_first_broadcast_reaches_a_new_subscription(node, endpoint, start_proxy):
    start_proxy("--discovery-interval", "1h").ready()
    assert node.call("T/b/add", 1) == 1
    endpoint.settings = {"subscriptions": [{"channel": "c", "action": "add", "deliver": "every"}]}
    node.call("T/a/result", {"broadcasts": [{"channel": "c", "message": 2}]})
    eventually(lambda: node.state("T/b") == 3)


def test_only_unknown_names_cause_a_read_of_the_manifest(node, endpoint, start_proxy):
    start_proxy("--discovery-interval", "1h").ready()
    timer = {"name": "due", "action": "add", "argument": 1, "delay_ms": 60_000}
    pipe = {"type": "T", "key": "b", "action": "add"}
    assert node.call("T/a/result", {"timers": [timer], "reply": 1, "pipe": pipe}) == 1
    assert endpoint.manifest_reads == 1
    assert (
        'no action "typo"' in node.fail("T/a/result", {"timers": [timer | {"action": "typo"}]})[1]
    )
    assert endpoint.manifest_reads == 2


def test_sigterm_finishes_the_running_turn(node, endpoint, start_proxy):
    def last(turn):
        proxy.process.terminate()
        eventually(proxy.problem)
        return {"reply": callback(turn, "heartbeat")[0]}

    endpoint.actions["last"] = last
    proxy = start_proxy().ready()
    assert node.call("T/k/last") == 200
    assert proxy.process.wait(TIMEOUT) == 0


def test_ctrl_c_stops_the_whole_command_after_the_last_turn(node, endpoint, start_proxy):
    def last(_):
        os.killpg(proxy.process.pid, signal.SIGINT)
        eventually(proxy.problem)
        return {"reply": all(map(is_running, command))}

    endpoint.actions["last"] = last
    proxy = start_proxy("--", "sh", "-c", "sleep 600; true").ready()
    eventually(lambda: len(descendants(proxy.process.pid)) == 3)
    command = descendants(proxy.process.pid)
    assert node.call("T/k/last") is True
    eventually(lambda: not any(map(is_running, command)))


def test_the_command_ends_when_the_proxy_is_killed(start_proxy):
    proxy = start_proxy("--", "sh", "-c", "sleep 600; true")
    # The wrapper, its child, and the proxy's watchdog.
    eventually(lambda: len(descendants(proxy.process.pid)) == 3)
    processes = descendants(proxy.process.pid)
    proxy.process.kill()
    eventually(lambda: not any(map(is_running, processes)))


def test_the_proxy_exits_with_its_command(node):
    assert run("--server", node.address, "proxy", "0", "--", "sh", "-c", "exit 9").returncode == 9


def test_a_turn_appends_to_its_log_and_reads_earlier_entries(node, endpoint, start_proxy):
    def note(turn):
        # PHP writes an empty object as [].
        call = {"type": "T", "key": "k", "action": "$log", "argument": []}
        page = callback(turn, "call", index=10**6, **call)[1]["reply"]
        return {"log": turn["argument"], "reply": [entry["value"] for entry in page["entries"]]}

    endpoint.actions["note"] = note
    endpoint.settings["log"] = {"max_entries": 2}
    start_proxy().ready()
    assert node.call("T/k/note", ["trimmed", None, 2**70 + 1]) == []
    assert node.fail("T/k/result", {"log": [1], "error": {"reason": "NO"}})[0] == "NO"
    assert node.call("T/k/note", []) == [None, 2**70 + 1]


def test_a_read_only_turn_cannot_append(node, endpoint, start_proxy):
    endpoint.settings["actions"] = [{"name": "result", "read_only": True}]
    start_proxy().ready()
    assert "read-only action cannot append" in node.fail("T/k/result", {"log": [1]})[1]


def test_a_turn_runs_a_declared_query(node, endpoint, start_proxy):
    sql = "SELECT _key WHERE price >= :min ORDER BY price"
    endpoint.settings["indexes"] = [{"name": "byPrice", "fields": "price"}]
    endpoint.settings["queries"] = [{"name": "above", "sql": sql, "page_size": 1}]
    endpoint.actions["find"] = lambda turn: callback(
        turn, "call", index=10**6, type="T", action="above", argument=turn["argument"]
    )[1]
    start_proxy().ready()
    for price, key in enumerate("cba", 2**60):
        node.call(f"T/{key}/result", {"state": {"price": price}})
    first = node.call("T/a/find", {"min": 2**60 + 1})
    second = node.call("T/a/find", {"min": 2**60 + 1, "cursor": first["nextCursor"]})
    assert [first["rows"], second["rows"]] == [[{"key": "b"}], [{"key": "a"}]]
    # PHP writes an empty object as [].
    assert node.fail("T/a/find", []) == node.fail("T/a/find", {})


def test_an_invalid_query_ends_the_proxy_and_is_named(node, endpoint):
    endpoint.settings["queries"] = [{"name": "cheap", "sql": "SELECT * WHERE price <"}]
    with Proxy(node, endpoint.url) as proxy:
        assert proxy.process.wait(TIMEOUT) != 0
        assert "INVALID_QUERY" in proxy.log() and "cheap" in proxy.log()
