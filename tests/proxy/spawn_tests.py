"""Spawn's dialect."""

import contextlib
import gzip
import json
import threading
import time

import pytest

from endpoint import callback, response
from processes import TIMEOUT, Proxy, eventually, request
from spawn import (
    ACTOR_NOT_FOUND,
    ERROR,
    POOLED,
    PROJECTION,
    SYSTEM,
    UNNAMED,
    Message,
    SpawnError,
    encode,
    invocation,
    result,
)


def failure(function, *arguments, **options):
    with pytest.raises(SpawnError) as caught:
        function(*arguments, **options)
    return caught.value.args


def test_an_actor_starts_from_its_registered_state_and_keeps_its_tags(app):
    app.actions["tag"] = lambda turn: result(tags=turn.get(3).map(5) | {"seen": "yes"})
    assert app.register().get(1, 2) == b"Accepted"
    assert app.invoke("Till", "getState") == 0
    app.invoke("Till", "tag")
    assert app.invoke("Till", "add", 5) == 5
    state = Message(request(f"http://{app.proxy.address}/api/v1/system/shop/actors/Till")[1])
    assert (state.json(2), state.map(1)) == (5, {"tier": "free", "seen": "yes"})


def test_protobuf_noop_and_omitted_replies_pass_unchanged(app):
    value = {1: "type.googleapis.com/shop.Item", 2: b"\x08\x80\x00"}
    app.actions |= {
        "keep": lambda turn: {3: {1: turn.get(4)}, 6: {}},
        "read": lambda turn: {3: {}, 4: turn.get(3, 1)},
        "nothing": lambda _: {3: {}},
    }
    app.register()
    keep, read, nothing = (
        app.send("/x/actors/x/invoke", invocation("Till", action) | {4: value})
        for action in ("keep", "read", "nothing")
    )
    assert (keep.all(5), read.get(4), nothing.all(4) + nothing.all(5)) == ([b""], encode(value), [])


def test_spawned_actors_are_found_by_name_after_the_proxy_restarts(node, app):
    app.register()
    assert failure(app.spawn, "a", "Crat")[0] == ACTOR_NOT_FOUND
    app.spawn("a", "Cart")
    app.invoke("b/店", "add", 2, ref="Cart")
    node.call("Cart/c/add", 3, system=SYSTEM)
    app.proxy.kill()
    with Proxy(node, *app.flags, env=app.env) as app.proxy:
        assert [app.invoke(name, "add", 10) for name in ("a", "b/店", "c")] == [10, 12, 13]
        assert app.turns[-1].get(1) == encode({1: "c", 2: SYSTEM, 3: "Cart"})
        assert failure(app.invoke, "d", "add")[0] == ACTOR_NOT_FOUND


def deactivate(node, actor):
    actors = ["-o", "json", "--system", SYSTEM, "actors"]
    node.run(*actors, "deactivate", actor)
    eventually(lambda: not json.loads(node.run(*actors, "get", actor))["active"])


def test_a_revision_applies_only_to_an_actor_that_is_not_in_memory(node, app):
    app.register()
    for amount in (1, 10, 100):
        app.invoke("a", "add", amount, ref="Cart")
    deactivate(node, "Cart/a")
    for expected in (1011, 2011):
        app.spawn("a", "Cart", "?revision=2")
        assert app.invoke("a", "add", 1000) == expected


def test_an_unknown_revision_gives_the_latest_state_or_a_new_actor(node, app):
    app.register()
    app.invoke("old", "add", 5, ref="Cart")
    deactivate(node, "Cart/old")
    for name, revision, expected in [("old", 99, 6), ("new", 2, 1), ("negative", -1, 1)]:
        app.spawn(name, "Cart", f"?revision={revision}")
        assert app.invoke(name, "add", 1) == expected


@pytest.mark.parametrize("field", [3, 4], ids=["pipe", "forward"])
def test_a_missing_next_actor_is_named_instead_of_the_called_one(app, field):
    app.actions["pay"] = lambda _: result(1, workflow={field: {1: "Printer", 2: "print"}})
    app.register()
    status, message = failure(app.invoke, "Till", "pay")
    assert status == ERROR and '"Printer"' in message and "Till" not in message
    status, message = failure(app.invoke, "Printer", "print")
    assert status == ACTOR_NOT_FOUND and 'no actor "Printer"' in message


def test_idle_spawned_actors_keep_their_timers_and_subscriptions(node, app):
    meter = app.actor("Meter", UNNAMED, timers={1: 300, 2: {1: "add"}})
    meter[3][4] = {1: {1: 10}}  # deactivate after 10 ms
    app.register(meter, app.actor("Cart", UNNAMED, channels={1: "news", 2: "add"}))
    app.spawn("m", "Meter")
    app.invoke("a", "add", 1, ref="Cart")
    deactivate(node, "Cart/a")
    request(f"http://{node.address}/v1/channels/news?system={SYSTEM}", b"10")
    eventually(lambda: node.state("Cart/a", SYSTEM) == 11)
    eventually(lambda: (node.state("Meter/m", SYSTEM) or 0) >= 5)


def test_an_effect_can_use_the_name_that_an_earlier_effect_spawned(node, app):
    effects = [{1: invocation("a", "add", 1, ref="Cart")}, {1: invocation("a", "add", 10)}]
    app.actions["both"] = lambda _: result(workflow={1: effects})
    app.register()
    app.invoke("Till", "both")
    eventually(lambda: node.state("Cart/a", SYSTEM) == 11)


def test_a_call_with_an_idempotency_key_is_applied_once(app):
    app.register()
    metadata = {"idempotency-key": "order-1", "user": "ada"}
    assert [app.invoke("Till", "add", 5, metadata=metadata) for _ in range(2)] == [5, 5]
    assert app.turns[0].get(3).map(4) == {"user": "ada", "callboard-call-id": "order-1"}


def test_one_way_and_scheduled_calls_run_when_they_are_due(node, app):
    app.register()
    now = int(time.time() * 1000)
    assert app.invoke("Till", "add", 1, one_way=True) is None
    for amount, at in [(1000, now + 3_600_000), (1000, 3_600_000), (10, now + 50), (100, 50)]:
        assert app.invoke("Till", "add", amount, at=at) is None
    eventually(lambda: app.invoke("Till", "get") == 111)
    schedules = ["--system", SYSTEM, "schedule", "list", "-o", "jsonl"]
    eventually(lambda: len(node.run(*schedules).splitlines()) == 2)


def test_effects_pipes_and_forwards_reach_spawned_actors(app):
    effect = invocation("a", "add", 100, metadata={"own": "2"})
    app.actions |= {
        "effect": lambda _: result(workflow={1: {1: effect}}),
        "pipe": lambda _: result(reply=10, workflow={3: {1: "a", 2: "add"}}),
        "forward": lambda _: result(reply=10, workflow={4: {1: "b", 2: "add", 3: "Cart"}}),
    }
    app.register()
    app.spawn("a", "Cart")
    app.invoke("Till", "effect", metadata={"user": "ada", "own": "1"})
    eventually(lambda: app.invoke("a", "get") == 100)
    assert app.turns[-1].get(3).map(4).items() >= {"user": "ada", "own": "2"}.items()
    assert app.invoke("Till", "pipe", 2, metadata={"user": "bob"}) == 110
    assert (app.turns[-1].get(6, 1), app.turns[-1].get(3).map(4).get("user")) == (b"Till", "bob")
    assert app.invoke("Till", "forward", 2) == 2


def test_a_broadcast_reaches_both_forms_of_subscription(app):
    app.actions["receive"] = app.actions["add"]
    app.actions["shout"] = lambda turn: result(workflow={2: {1: "news", 3: turn.get(4)}})
    stateless = app.actor("Old", stateful=False, channels="news")
    app.register(app.actor("New", channels={1: "news", 2: "add"}), stateless)
    app.invoke("Old", "get")
    app.invoke("New", "shout", 7)
    eventually(lambda: (app.invoke("New", "get"), app.invoke("Old", "get")) == (7, 7))


def test_init_and_timers_run_without_a_call(node, app):
    app.actions["init"] = lambda _: result(1000)
    app.register(app.actor("Clock", timers={1: 20, 2: {1: "add"}}))
    eventually(lambda: (node.state("Clock", SYSTEM) or 0) >= 1003)
    assert [(turn.get(6, 1), turn.all(5)) for turn in app.turns[:2]] == [(b"Clock", [b""])] * 2


def test_a_pooled_actor_runs_calls_concurrently(app, threads):
    barrier = threading.Barrier(3, timeout=TIMEOUT)
    app.actions["meet"] = lambda _: result(reply=barrier.wait())
    app.register(app.actor("Pool", POOLED, stateful=False))
    assert sorted(threads.map(app.invoke, ["Pool"] * 3, ["meet"] * 3)) == [0, 1, 2]
    assert {turn.get(1, 1) for turn in app.turns} == {b"Pool"}


def test_spawn_and_native_actors_call_each_other(app, endpoint, start_proxy):
    call = {"index": 0, "type": "Cart", "key": "a", "action": "add", "argument": 4}
    endpoint.actions["back"] = lambda turn: callback(turn, "call", **call)[1]
    start_proxy("--system", SYSTEM).ready()
    app.register()
    assert (app.invoke("k", "back", ref="T"), app.invoke("T/k", "back")) == (4, 8)


@pytest.mark.parametrize(
    ("sdk", "cause", "answer"),
    [
        ("nodejs_sdk", "HTTP 400", response(b"", "400 Bad Request")),
        ("python", "HTTP 500", response(b"<html>", "500 Internal Server Error")),
        ("jvm-std-sdk", "closed the connection", b""),
        ("other", "empty body", response(b"")),
        ("other", "complete ActorInvocationResponse", response(encode(result(99, 99))[:-3])),
    ],
)
def test_a_failed_action_runs_once_and_changes_nothing(app, sdk, cause, answer):
    app.actions["bad"] = lambda _: answer
    app.register(sdk=sdk)
    app.invoke("Till", "add", 1)
    status, message = failure(app.invoke, "Till", "bad")
    assert status == ERROR and cause in message and app.env["USER_FUNCTION_PORT"] in message
    assert (len(app.turns), app.invoke("Till", "get")) == (2, 1)


def test_truncated_requests_are_errors_that_the_sdks_can_read(app):
    app.register()
    requests = {
        "": app.registration(),
        "/shop/actors/spawn": {1: {1: "a", 2: SYSTEM, 3: "Cart"}},
        "/shop/actors/Till/invoke": invocation("Till", "add", 5),
    }
    for path, message in requests.items():
        assert "truncated" in failure(app.send, path, encode(message)[:-7])[1]
        assert failure(app.send, path, b"")[0] == ERROR
    assert app.invoke("Till", "add", 1) == 1


def test_the_node_sdk_is_not_sent_more_than_it_can_read(app):
    app.actions["grow"] = lambda _: result("x" * 70_000)
    app.register(sdk="nodejs_sdk")
    assert "Node SDK" in failure(app.invoke, "Till", "add", "x" * 70_000)[1]
    assert app.turns == []
    assert "new state" in failure(app.invoke, "Till", "grow")[1]
    assert app.invoke("Till", "add", 1) == 1


def test_a_refused_registration_names_the_actor_and_can_be_corrected(app):
    assert '"View"' in failure(app.register, app.actor("View", PROJECTION))[1]
    assert "Fast" in failure(app.register, app.actor("Fast", timers={1: 1, 2: {1: "add"}}))[1]
    app.register()
    assert app.invoke("Till", "add", 1) == 1
    for path in ("", "liveness", "readiness"):
        assert json.loads(request(f"http://{app.proxy.address}/health/{path}")[1]) == {
            "status": "up"
        }


def test_the_registration_is_answered_with_gzip_which_the_java_sdk_needs(app):
    url = f"http://{app.proxy.address}/api/v1/system"
    headers = {"Accept-Encoding": "gzip"}
    _, body = request(url, encode(app.registration()), headers)
    assert Message(gzip.decompress(body)).get(1, 2) == b"Accepted"


def test_register_only_runs_no_action(node, app):
    app.actions["init"] = lambda _: result(1000)
    with Proxy(node, "--spawn", "--register-only", env=app.env) as app.proxy:
        # The proxy may exit before it has answered.
        with contextlib.suppress(OSError):
            app.register()
        assert app.proxy.process.wait(TIMEOUT) == 0
    assert "Till" in node.run("--system", SYSTEM, "types", "list")
    assert app.turns == []
