"""The behaviour of workflows that involves the host, in every language."""

import re

import pytest

from processes import TIMEOUT, eventually
from programs import (
    DAY,
    HOUR,
    THROW,
    call,
    catch,
    caught,
    child,
    fail,
    limit,
    op,
    parallel,
    race,
    repeat,
    restart,
    scope,
    shielded,
    signal,
    sleep,
    step,
    tell,
    version,
)
from script_app import LANGUAGES

VALUES = [None, False, 0, "", [], {}, -1.5, 2**53 - 1, 'é😀\n"', {"a": [1, None, {"b": True}]}]


@pytest.fixture(scope="module", params=LANGUAGES)
def language(request):
    return request.param


def test_a_replay_returns_the_stored_outcomes_and_repeats_nothing(app, key):
    run = app.start(
        *(step(f"s{index}", value=value) for index, value in enumerate(VALUES)),
        catch(step("rejected", fail="NO")),
        call("call", f"Ledger/{key}/add", 5),
        tell("tell", f"Ledger/{key}/add", 6),
        child("child", step("inner", value=7)),
        signal("go"),
    )
    run.suspends("go").signal("go", VALUES)
    assert run.result() == [*VALUES, caught("NO"), 5, None, [7], VALUES]
    assert len(run.names()) == len(VALUES) + 1
    assert app.ledger(key) == [5, 6]


def test_an_empty_program_completes(app):
    assert app.run().call("run", []) == []


def test_the_attempts_of_a_step_share_a_key(app):
    run = app.start(step("a", throws=2, pause_ms=1, value=1), scope("s", scope("t", step("a"))))
    other = app.start(step("a"))
    assert run.result() == [1, [[None]]]
    attempts = [(it["name"], it["attempt"]) for it in run.events()]
    assert attempts == [("a", 1), ("a", 2), ("a", 3), ("s/t/a", 1)]
    keys = [it["key"] for it in run.events() + other.logs("a").events()]
    assert len(set(keys[:3])) == 1 and len(set(keys)) == 3
    assert all(re.fullmatch("[0-9a-f]{32}", key) for key in keys)


def test_a_step_fails_after_ten_attempts(app):
    run = app.start(step("a", throws=99)).waits("a", "retrying")
    app.node.advance(HOUR)
    assert "boom" in run.reaches("failed")["error"]["message"]
    assert [it["attempt"] for it in run.events()] == list(range(1, 11))


def test_sleeps_follow_the_clock_of_the_node(app):
    start = app.node.advance(0)
    until = op("sleep", "b", until_ms=start + 3 * DAY)
    run = app.start(op("now", "t0"), sleep("a", DAY), op("now", "t1"), until, op("now", "t2"))
    run.suspends("a")
    app.node.advance(4 * DAY)
    assert [(time - start) // HOUR for time in run.result()[::2]] == [0, 24, 72]


def test_early_signals_are_received_once_and_in_order(app):
    run = app.start(signal("go"), *(scope(name, signal("item", timeout_ms=0)) for name in "abcd"))
    for value in (1, None, 3):
        run.signal("item", value)
    app.cli("invoke", run.actor, "signal.go")
    assert run.result() == [None, [1], [None], [3], ["timeout"]]


def test_a_signal_after_a_timeout_goes_to_the_next_wait(app):
    run = app.start(signal("a", timeout_ms=DAY), scope("again", signal("a"))).waits("a")
    app.node.advance(DAY)
    run.signal("a", 1)
    assert run.result() == ["timeout", [1]]


def test_calls_and_children_raise_their_errors(app, key):
    run = app.start(catch(call("a", f"Ledger/{key}/reject")), child("b", fail("NO"), id=key))
    assert run.failure() == "NO"
    assert app.run(key).failure() == "NO"
    assert app.start(call("a", f"Ledger/{key}/reject")).failure() == "REJECTED"


def test_parallel_steps_overlap_and_replay(app, key):
    slow = [step("a", until=key, value=1), step("c", value=3)]
    run = app.start(parallel(slow, [step("b", value=2), step("d", value=4)]), signal("go"))
    run.logs("a").logs("d")
    app.release(key)
    run.suspends("go").signal("go")
    assert run.result() == [[[1, 3], [2, 4]], None]
    assert sorted(run.names()) == ["a", "b", "c", "d"]


def test_many_steps_run_in_parallel_and_in_a_loop(app):
    branches = ([step(f"s{index}", value=index)] for index in range(50))
    run = app.start(parallel(*branches), repeat("r", 100, step("a", value=1)))
    assert run.result() == [[[index] for index in range(50)], [1]]
    assert len(set(run.names())) == len(run.names()) == 150


def test_a_failing_branch_stops_the_others(app):
    slow = [step("a", until="never", undo={}), step("b")]
    run = app.start(parallel(slow, [signal("go"), fail("NO")]))
    run.logs("a").signal("go")
    assert run.failure() == "NO"
    assert run.names() == run.names("aborted") == run.names("undo") == ["a"]


def test_a_race_stops_its_losers_and_keeps_its_winner(app, key):
    slow = [catch(step("a", until="never")), step("b")]
    nested = [child("c", signal("never"), id=key)]
    run = app.start(race("r", slow=slow, nested=nested, fast=[signal("win")]), signal("go"))
    inner = app.run(key).waits("never")
    run.logs("r/slow/a").signal("win", 1)
    inner.reaches("cancelled")
    run.suspends("go").signal("go")
    assert run.result() == [{"winner": "fast", "value": [1]}, None]
    assert run.names() == run.names("aborted") == ["r/slow/a"]


def test_a_race_raises_the_error_of_its_winner(app):
    inner = race("inner", bad=[step("a", fail="NO")], late=[sleep("b", DAY)])
    assert app.start(race("outer", nested=[inner], late=[signal("never")])).failure() == "NO"


def test_the_signal_of_a_losing_branch_is_kept(app):
    run = app.start(signal("go"), *(race(name, a=[signal("a")], b=[signal("b")]) for name in "xy"))
    for name in ("a", "b", "go"):
        run.signal(name, name)
    assert sorted(it["value"] for it in run.result()[1:]) == [["a"], ["b"]]


def test_compensations_run_newest_first_and_until_they_succeed(app, key):
    run = app.start(
        scope("s", step("a", value={"id": 1}, undo={})),
        call("b", f"Ledger/{key}/add", 5, undo="subtract"),
        step("c", value=3, undo={"throws": 11}),
        step("d", fail="NO", undo={}),
    )
    run.logs("c", "undo").reaches("compensating")
    assert app.ledger(key) == [5]
    app.node.advance(HOUR)
    assert run.failure() == "NO"
    assert run.undone() == [("c", 3)] * 12 + [("s/a", {"id": 1})]
    assert run.names() == ["s/a", "c", "d"]
    assert app.ledger(key) == [5, -5]


def test_a_step_that_may_have_taken_effect_is_compensated_without_a_result(app):
    run = app.start(step("a", throws=2, attempts=2, pause_ms=1, value=1, undo={}))
    run.reaches("failed")
    assert run.undone() == [("a", None)]


def test_a_cancellation_reaches_steps_children_and_waits(app, key):
    branches = [step("b", until="never", undo={})], [child("c", sleep("d", DAY), id=key)]
    run = app.start(step("a", value=1, undo={}), parallel(*branches, [signal("never")]))
    inner = app.run(key).waits("d")
    run.logs("b").call("cancel")
    assert run.failure("cancelled") == inner.failure("cancelled") == "RUN_CANCELLED"
    assert run.names("aborted") == ["b"]
    assert run.undone() == [("b", None), ("a", 1)]


def test_only_shielded_operations_run_after_a_cancellation(app):
    cleanup = shielded(sleep("pause", 1), scope("s", step("cleanup")))
    run = app.start(step("a", undo={}), catch(signal("never")), catch(step("b")), cleanup)
    run.suspends("never").call("cancel")
    assert run.failure("cancelled") == "RUN_CANCELLED"
    assert run.names() == ["a", "s/cleanup"]
    assert run.names("undo") == ["a"]


def test_a_termination_aborts_steps_without_compensation(app):
    run = app.start(step("a", undo={}), catch(step("b", until="never")), step("c"))
    run.logs("b").call("terminate")
    assert run.failure("terminated") == "RUN_CANCELLED"
    eventually(lambda: run.names("aborted"))
    assert run.names() == ["a", "b"] and not run.undone()


def test_a_restart_keeps_signals_and_forgets_the_journal(app):
    second = restart(step("a", value=2, undo={}), signal("kept"), fail("END"))
    run = app.start(step("a", value=1, undo={}), signal("go"), catch(second), step("never"))
    run.signal("kept")
    run.signal("go")
    assert run.failure() == "END"
    assert run.names() == ["a", "a"]
    assert len({it["key"] for it in run.events()}) == 2
    assert run.undone() == [("a", 2)]


def test_a_run_holds_its_permit_and_a_step_returns_it(app, key):
    holder = app.start(limit("slot", key, concurrency=1), signal("go")).waits("go")
    limited = step("a", limit={"key": key, "concurrency": 1})
    waiter = app.start(limited, signal("go")).suspends("a")
    assert waiter.names() == []
    holder.signal("go")
    waiter.waits("go")
    assert app.start(limited).result() == [None]


def test_a_rate_limit_delays_steps(app, key):
    rate = {"key": key, "rate": 2, "period_ms": HOUR}
    run = app.start(*(step(name, limit=rate) for name in "abc")).waits("c")
    app.node.advance(HOUR // 2)
    assert run.names() == ["a", "b"]
    app.node.advance(HOUR)
    assert run.result() == [None] * 3


def test_runs_continue_after_their_host_is_killed(app, key):
    run = app.start(step("a", value=1), call("b", f"Ledger/{key}/add"), step("c", until=key))
    once = app.start(step("a", until=key, attempts=1, undo={})).logs("a")
    undoing = app.start(step("a", value=1, undo={"until": key}), step("b", undo={}), fail("NO"))
    run.logs("c")
    undoing.logs("a", "undo")
    app.deploy()
    app.release(key)
    app.deploy("v1")
    assert run.result() == [1, 1, None]
    assert run.names() == ["a", "c", "c"]
    assert len({it["key"] for it in run.events()}) == 2
    assert app.ledger(key) == [1]
    once.reaches("failed")
    assert once.names() == once.names("undo") == ["a"]
    assert undoing.failure() == "NO"
    assert undoing.undone() == [("b", None), ("a", 1), ("a", 1)]


def test_a_draining_host_finishes_its_step(app, key):
    run = app.start(step("a", until=key), signal("go")).logs("a")
    app.hosts["v1"].terminate()
    eventually(lambda: any(it["draining"] for it in app.cli("hosts", "list")["items"]))
    app.release(key)
    app.hosts["v1"].wait(TIMEOUT)
    app.deploy()
    app.deploy("v1")
    run.signal("go")
    assert run.result() == [None, None]
    assert run.names() == ["a"]


def test_a_race_without_its_stored_winner_blocks_the_run(app):
    run = app.start(version(v1=[race("r", a=[])], v2=[race("r", b=[])]), signal("go")).waits("go")
    app.deploy("v2")
    run.signal("go")
    assert re.search("race.*winn", run.blocked()["exception"]["message"])
    app.deploy("v1")
    assert run.result()[0][0]["winner"] == "a"


def test_changed_code_blocks_runs_until_a_corrected_deploy(app):
    old = [step("a", value=1)]
    changes = {"b": [catch(step("b"))], "new": [step("new"), *old], "a": [sleep("a", 1)], "go": []}
    runs = {name: app.start(version(v1=old, v2=new), signal("go")) for name, new in changes.items()}
    for run in runs.values():
        run.waits("go")
    app.deploy("v2")
    for run in runs.values():
        run.signal("go")
    for requested, run in runs.items():
        blocked = run.blocked()
        assert blocked["reason"] == "CODE_CHANGED"
        assert (blocked["recorded"], blocked["requested"]) == ("a", requested)
        assert run.rejection("result") == "RUN_BLOCKED"
    app.deploy("v1")
    for run in runs.values():
        assert run.result() == [[1], None]
        assert run.names() == ["a"]


def test_compatible_changes_apply_to_unfinished_runs(app, key):
    old = [step("a", value=1), signal("go")]
    patch = version(v1=old, v2=[op("patched", "p", new=[step("b", value=2)], old=old)])
    patched = app.start(patch).waits("go")
    new = [limit("slot", key, concurrency=1), step("a", value=9), signal("go"), step("b", value=2)]
    extended = app.start(version(v1=old, v2=new)).waits("go")
    broken = app.start(step("a", undo={}), version(v1=[THROW], v2=[]))
    assert "boom" in broken.blocked()["exception"]["message"]
    app.deploy("v2")
    patched.signal("go")
    extended.signal("go")
    assert patched.result() == [[[1, None]]]
    assert app.start(patch).result() == [[[2]]]
    assert extended.result() == [[None, 1, None, 2]]
    assert broken.result() == [None, []]
    assert broken.names() == ["a"] and not broken.undone()


def test_a_repeated_name_blocks_the_run(app):
    run = app.start(step("a"), catch(step("a")), step("b"))
    blocked = run.blocked()
    assert (blocked["reason"], blocked["requested"]) == ("REPEATED_NAME", "a")
    assert run.names() == ["a"]


@pytest.mark.parametrize("body", [{"bytes": 2**20}, {"bytes": 5 * 2**20}, {"unencodable": True}])
def test_an_invalid_result_blocks_the_run_without_a_repetition(app, body):
    run = app.start(step("a", value=1, undo={}), catch(step("b", undo={}, **body)), step("c"))
    blocked = run.blocked()
    assert (blocked["reason"], blocked["requested"]) == ("INVALID_STEP_RESULT", "b")
    app.node.advance(5000)
    assert run.rejection("retry") == "RUN_CONFLICT"
    assert run.names() == ["a", "b"]
    assert run.call("retry", {"force": True})["repeats"] == ["b"]
    run.blocked()
    run.call("cancel")
    run.reaches("cancelled")
    assert run.names() == ["a", "b", "b"]
    assert run.undone() == [("b", None), ("a", 1)]


def test_an_oversized_result_of_the_function_blocks_the_run(app):
    run = app.start(step("a", bytes=600_000), step("b", bytes=600_000))
    run.blocked()
    assert run.names() == ["a", "b"]


def test_a_step_that_exceeds_its_timeout_is_aborted_and_retried(app):
    run = app.start(step("a", until="never", timeout_ms=500, attempts=2, pause_ms=1))
    assert run.failure() == "STEP_TIMED_OUT"
    assert run.names() == ["a", "a"]
    eventually(lambda: run.names("aborted") == ["a", "a"])


def test_a_hanging_step_holds_up_neither_a_timeout_nor_a_cancellation(app):
    cancelled = app.start(step("a", hang=True, undo={}))
    cancelled.logs("a").call("cancel")
    run = app.start(catch(step("a", hang=True, timeout_ms=300, attempts=1)), step("b", value=1))
    assert run.result() == [caught("STEP_TIMED_OUT"), 1]
    cancelled.until(lambda state: state.get("stragglers"))
    app.node.advance(HOUR)
    cancelled.reaches("cancelled")
    assert cancelled.undone() == [("a", None)]


def test_code_that_catches_everything_cannot_outlive_a_suspension(app):
    run = app.start(catch(signal("go")), catch(step("a", value=2))).suspends("go")
    assert run.names() == []
    run.signal("go", 1)
    assert run.result() == [[1], [2]]
    assert run.names() == ["a"]


def test_an_endless_loop_that_catches_everything_can_be_cancelled(app):
    run = app.start(step("a", undo={}), repeat("r", 10**9, catch(sleep("nap", DAY))))
    run.suspends("r-0/nap").call("cancel")
    run.reaches("cancelled")
    assert run.names("undo") == ["a"]
    assert app.start(step("a", value=1)).result() == [1]


def test_an_operation_inside_a_step_fails_the_step(app):
    run = app.start(step("a", nested=True, attempts=1))
    run.reaches("failed")
    assert {it["kind"] for it in run.journal() if "kind" in it} == {"step"}
