"""An operator's repairs: the action `retry`, and imports of runs that wait for other actors."""

from functools import partial

import pytest

from processes import eventually
from programs import HOUR, THROW, call, child, fail, limit, parallel, signal, step, version
from script_app import EphemeralNode

FAILS_IN_V1 = version(v1=[step("ship", fail="NO")], v2=[step("ship")])


def children(run):
    return [run.app.run(it["child"]) for it in run.journal() if it["event"] == "sent"]


def test_a_retry_continues_from_the_failed_operation(app, key):
    run = app.start(step("a"), step("b", until=key, timeout_ms=500, attempts=1, value=2))
    run.reaches("failed")
    app.release(key)
    assert run.rejection("retry") == "RUN_CONFLICT"
    app.cli("workflows", "retry", run.actor, "--force")
    assert run.result() == [None, 2]
    assert run.names() == ["a", "b", "b"]


def test_a_retry_ends_the_delay_of_a_failing_step(app):
    run = app.start(step("a", throws=1, pause_ms=60_000)).waits("a", "retrying")
    due_at = run.state()["waiting"][0]["dueAt"]
    run.call("retry")
    assert run.reaches("completed")["finishedAt"] < due_at


def test_a_compensated_run_cannot_continue(app):
    run = app.start(step("a", undo={}), step("b", fail="NO"))
    run.reaches("failed")
    assert run.rejection("retry") == "RUN_FINISHED"
    assert app.run().rejection("fork", {"from": run.id, "before": "b"}) == "INVALID_ARGUMENT"


@pytest.mark.parametrize("is_child_retried_first", [False, True])
def test_a_retry_continues_the_failed_child(app, is_child_retried_first):
    parent = app.start(child("c", step("charge", value=1), FAILS_IN_V1))
    parent.reaches("failed")
    [inner] = children(parent)
    app.deploy("v2")
    if is_child_retried_first:
        inner.call("retry")
    parent.call("retry")
    assert parent.result() == [[1, [None]]]
    assert {it.id for it in children(parent)} == {inner.id}
    assert inner.names() == ["charge", "ship", "ship"]


def test_a_retry_replaces_a_child_that_has_compensated(app):
    parent = app.start(child("c", step("charge", undo={}), FAILS_IN_V1))
    parent.reaches("failed")
    app.deploy("v2")
    parent.call("retry")
    parent.reaches("completed")
    assert [it.state()["status"] for it in children(parent)] == ["failed", "completed"]


def test_an_aborted_single_attempt_in_a_child_is_repeated_only_by_force(app, key):
    paying = child("c", step("reserve"), step("pay", until=key, attempts=1))
    parent = app.start(parallel([paying], [signal("go"), FAILS_IN_V1])).waits("c")
    [inner] = children(parent)
    inner.logs("pay")
    parent.signal("go")
    parent.reaches("failed")
    inner.reaches("cancelled")
    app.deploy("v2")
    app.release(key)
    parent.call("retry")
    assert parent.failure() == "RUN_CONFLICT"
    assert inner.names() == ["reserve", "pay"]
    parent.call("retry", {"force": True})
    parent.reaches("completed")
    assert inner.names() == ["reserve", "pay", "pay"]


def test_a_retry_does_not_revive_a_child_that_a_caller_has_cancelled(app, key):
    parent = app.start(child("c", signal("never"), id=key))
    app.run(key).waits("never").call("cancel")
    assert f"the child Script/{key} " in parent.reaches("failed")["error"]["message"]
    parent.call("retry")
    assert parent.failure() == "RUN_CANCELLED"


def test_an_operator_discards_the_signal_that_has_blocked_a_run(app):
    run = app.start(signal("go"), version(v1=[THROW], v2=[signal("end")])).waits("go")
    assert run.rejection("retry", {"skipSignal": True}) == "RUN_CONFLICT"
    run.signal("go", "invalid")
    assert "--skip-signal" in run.blocked()["message"]
    app.cli("workflows", "retry", run.actor, "--skip-signal")
    run.waits("go")
    app.deploy("v2")
    run.signal("go", "valid")
    run.suspends("end").signal("end")
    assert run.result() == ["valid", [None]]


def test_a_signal_that_a_step_may_have_used_cannot_be_discarded(app):
    run = app.start(signal("go"), step("a"), THROW)
    run.signal("go")
    run.blocked()
    assert run.rejection("retry", {"skipSignal": True}) == "RUN_CONFLICT"


def test_a_removed_compensation_is_named(app):
    run = app.start(version(v1=[step("a", undo={})], v2=[step("a")]), signal("go"), fail("NO"))
    run.waits("go")
    app.deploy("v2")
    run.signal("go")
    assert '"a" must be compensated' in run.blocked()["message"]


@pytest.mark.parametrize("trigger", ["time", "retry"])
def test_imported_runs_do_not_wait_forever_for_lost_messages(app, own, key, tmp_path, trigger):
    slot = limit("slot", key, concurrency=1)
    app.start(slot, signal("never")).waits("never")
    queued = app.start(slot).waits("slot")
    parent = app.start(child("c", signal("never"))).waits("c")
    caller = app.start(call("c", "Unhosted/k/add")).waits("c")
    ids = [queued.id, parent.id, caller.id]
    app.cli("export", tmp_path / "runs", *(f"--key={it}" for it in ids))
    own.use(EphemeralNode())
    own.cli("import", tmp_path / "runs")
    if trigger == "time":
        own.node.advance(HOUR)
    else:
        for it in ids:
            own.run(it).call("retry")
    assert own.run(queued.id).result() == [None]
    assert own.run(parent.id).failure() == "UNKNOWN_RUN"
    assert own.run(caller.id).failure() == "OUTCOME_UNKNOWN"


def test_a_retry_asks_a_purged_limit_again(app, key):
    slot = limit("slot", key, concurrency=1)
    app.start(slot, signal("never")).waits("never")
    queued = app.start(slot).suspends("slot")
    app.cli("purge", "--key", f"$limit/{key}", "--yes")
    queued.call("retry")
    assert queued.result() == [None]


def test_runs_imported_into_another_system_leave_the_originals_alone(own, tmp_path, monkeypatch):
    own.use(EphemeralNode())
    slot = limit("slot", "k", concurrency=1)
    parent = own.start(slot, child("c", signal("go"), id="inner")).suspends("c")
    queued = own.start(slot).suspends("slot")
    own.cli("export", tmp_path / "runs")
    monkeypatch.setenv("CALLBOARD_SYSTEM", "staging")
    own.deploy("v1", "v2")
    own.cli("import", tmp_path / "runs", "--into-system", "staging")
    staging = partial(own.cli, "--system=staging", "workflows")
    staging("cancel", parent.actor)
    eventually(lambda: staging("describe", queued.actor)["status"] == "completed")
    assert staging("describe", "Script/inner")["status"] == "cancelled"
    assert {it.state()["status"] for it in (parent, queued, own.run("inner"))} == {"running"}
