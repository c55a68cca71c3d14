"""Permits in runs that are retried, forked, blocked or changed."""

import pytest

from processes import eventually
from programs import (
    catch,
    fail,
    limit,
    note,
    op,
    parallel,
    race,
    restart,
    scope,
    shielded,
    signal,
    step,
    version,
)

FAILS_IN_V1 = version(v1=[step("ship", fail="NO")], v2=[step("ship")])
RELEASE = op("release", "slot")


@pytest.mark.parametrize("repair", ["retry", "fork"])
def test_a_permit_that_is_acquired_again_keeps_its_place(app, key, repair):
    permit = note("first", limit("slot", key, concurrency=1))
    branches = parallel([permit], [note("second", signal("go"))])
    run = app.start(branches, step("use", observe=True), FAILS_IN_V1)
    run.logs("first", "note").signal("go")
    run.reaches("failed")
    app.deploy("v2")
    repaired = run if repair == "retry" else app.run()
    repaired.call(repair, {} if repair == "retry" else {"from": run.id, "before": "ship"})
    repaired.result()
    assert repaired.names("note")[-2:] == ["first", "second"]


def test_a_fork_that_waits_for_its_permit_compensates_when_it_is_cancelled(app, key):
    slot = limit("slot", key, concurrency=1)
    run = app.start(slot, step("a", value=1, undo={}), step("b"), signal("go")).waits("go")
    fork = app.run()
    fork.call("fork", {"from": run.id, "before": "b"})
    fork.waits("slot").call("cancel")
    fork.waits("$undo/a", "queued")
    run.signal("go")
    assert fork.failure("cancelled") == "RUN_CANCELLED"
    assert fork.undone() == [("a", 1)]


def test_a_run_compensates_when_it_is_cancelled_behind_an_added_limit(app, key):
    slot = limit("slot", key, concurrency=1)
    holder = app.start(slot, signal("end")).waits("end")
    run = app.start(version(v1=[], v2=[slot]), step("a", value=1, undo={}), signal("go"))
    run.waits("go")
    app.deploy("v2")
    run.signal("go")
    run.waits("slot").call("cancel")
    run.waits("$undo/a", "queued")
    holder.signal("end")
    assert (run.failure("cancelled"), run.undone()) == ("RUN_CANCELLED", [("a", 1)])


def test_a_fork_compensates_a_loser_behind_a_limit(app, key):
    work = [limit("slot", key, concurrency=1), step("a", until=key, undo={})]
    ending = version(v1=[step("b", ms=1000), step("c")], v2=[step("b"), fail("NO")])
    run = app.start(race("r", work=work, stop=[signal("stop")]), ending)
    run.logs("r/work/a").signal("stop")
    run.result()
    app.deploy("v2")
    fork = app.run()
    fork.call("fork", {"from": run.id, "before": "c"})
    assert (fork.failure(), fork.undone()) == ("NO", [("r/work/a", None)])


def test_a_retry_continues_with_fewer_permits_than_the_run_had(app, key):
    slot = version(v1=[limit("slot", key, concurrency=2)], v2=[limit("slot", key, concurrency=1)])
    work = [slot, step("a"), signal("go"), FAILS_IN_V1, RELEASE]
    run = app.start(parallel([scope("x", *work)], [scope("y", *work)]))
    run.waits("x/go").waits("y/go").signal("go")
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    run.signal("go")
    run.result()
    assert [run.names().count(it) for it in ("x/a", "y/a")] == [1, 1]


def test_more_branches_wait_for_a_permit_than_a_run_can_hold(app, key):
    work = [limit("slot", key, concurrency=20), step("a"), RELEASE]
    run = app.start(parallel(*([scope(f"n{at}", *work)] for at in range(300))), FAILS_IN_V1)
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    run.result()
    assert len(run.names()) == 302


def test_a_blocked_run_does_not_keep_the_permit_of_a_step(app, key):
    holder = app.start(limit("slot", key, concurrency=1), signal("end")).waits("end")
    limited = step("a", limit={"key": key, "concurrency": 1})
    run = app.start(version(v1=[step("old")], v2=[step("new")]), limited).waits("a", "queued")
    app.deploy("v2")
    holder.signal("end")
    assert run.blocked()["reason"] == "CODE_CHANGED"
    assert app.start(limited).result() == [None]
    app.deploy("v1")
    assert run.result() == [[None], None]


@pytest.mark.parametrize(
    "ending",
    [[], [fail("NO")], [RELEASE, signal("never")], [restart(signal("never"))]],
    ids=["return", "failure", "release", "restart"],
)
def test_a_step_that_ignores_its_timeout_keeps_the_permit_of_its_run(app, key, ending):
    slot = limit("slot", key, concurrency=1)
    slow = step("slow", ms=3000, timeout_ms=200, attempts=1)
    holder = app.start(slot, catch(slow), *ending)
    eventually(holder.events)
    app.start(slot).result()
    assert holder.names("ended") == ["slow"]


def test_a_terminated_run_keeps_its_permit_until_its_step_ends(app, key):
    slot = limit("slot", key, concurrency=1)
    holder = app.start(slot, step("slow", ms=3000), signal("never")).logs("slow")
    holder.call("terminate")
    app.start(slot).result()
    assert holder.names("ended") == ["slow"]


def test_a_purge_returns_the_permits_of_running_steps(app, key):
    slot = limit("slot", key, concurrency=1)
    own = {"key": f"{key}-step", "concurrency": 1}
    holder = app.start(slot, step("a", until=key, limit=own)).logs("a")
    app.cli("purge", "--type", "Script", "--key", holder.id, "--yes")
    assert app.start(slot, step("a", limit=own)).result() == [None, None]


@pytest.mark.parametrize("deployed", ["v1", "v2"])
def test_a_run_warns_if_new_code_holds_a_released_permit(app, key, deployed):
    early = version(v1=[RELEASE], v2=[])
    run = app.start(limit("slot", key, concurrency=1), early, signal("go"), step("a"), signal("b"))
    run.suspends("go")
    app.deploy(deployed)
    run.signal("go")
    warnings = run.suspends("b").state().get("warnings", [])
    assert [it["reason"] for it in warnings] == ["PERMIT_RELEASED"] * (deployed == "v2")


def test_a_renamed_limit_does_not_wait_for_its_own_permit(app, key):
    slot = version(v1=[limit("old", key, concurrency=1)], v2=[limit("new", key, concurrency=1)])
    holder = app.start(slot, step("a"), signal("go")).suspends("go")
    waiter = app.start(slot, step("a"), signal("go")).suspends("old")
    app.deploy("v2")
    for run in holder, waiter:
        run.signal("go")
    for run in holder, waiter:
        run.reaches("completed")
        assert run.names() == ["a"]


def test_a_limit_can_move_to_a_step(app, key):
    limited = step("a", limit={"key": key, "concurrency": 1})
    slot = version(v1=[limit("slot", key, concurrency=1)], v2=[])
    run = app.start(slot, signal("go"), limited).suspends("go")
    app.deploy("v2")
    run.signal("go")
    run.reaches("completed")


def test_a_run_that_waits_for_its_own_permit_is_blocked_until_it_releases_it(app, key):
    fix = version(v1=[], v2=[RELEASE])
    run = app.start(limit("slot", key, concurrency=1), fix, limit("again", key, concurrency=1))
    blocked = run.blocked()
    assert "holds all permits" in blocked["message"]
    tries = run.state()["executions"] + 2
    later = run.until(lambda state: state["executions"] >= tries and "blocked" in state)
    assert later["blocked"]["since"] == blocked["since"], "a try must not unblock the run"
    app.deploy("v2")
    run.reaches("completed")


def test_a_step_waits_for_the_permit_that_the_loser_of_a_race_releases(app, key):
    holder = [limit("slot", key, concurrency=1), catch(signal("never"))]
    clean_up = [shielded(step("unlock", until=key)), RELEASE]
    work = race("r", holder=holder + clean_up, other=[signal("go")])
    run = app.start(work, step("a", limit={"key": key, "concurrency": 1}))
    run.waits("r/holder/never").signal("go")
    run.waits("a", "queued")
    app.release(key)
    run.result()
    assert run.names() == ["r/holder/unlock", "a"]
