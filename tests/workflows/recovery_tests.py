"""An operator's repairs: the action `retry`, and imports of runs that wait for other actors."""

from functools import partial

import pytest

from processes import TIMEOUT, eventually, kill_tree
from programs import (
    DAY,
    HOUR,
    THROW,
    call,
    catch,
    child,
    fail,
    limit,
    op,
    parallel,
    race,
    repeat,
    scope,
    shielded,
    signal,
    sleep,
    status,
    step,
    version,
)
from script_app import EphemeralNode
from script_cluster import ScriptCluster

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
    assert parent.rejection("retry") == "RUN_CONFLICT"
    parent.call("retry", {"force": True})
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
    assert parent.rejection("retry") == "RUN_CONFLICT"
    assert inner.names() == ["reserve", "pay"]
    parent.call("retry", {"force": True})
    parent.reaches("completed")
    assert inner.names() == ["reserve", "pay", "pay"]


def test_a_retry_does_not_revive_a_child_that_a_caller_has_cancelled(app, key):
    parent = app.start(child("c", signal("never"), id=key))
    app.run(key).waits("never").call("cancel")
    assert f"the child Script/{key} " in parent.reaches("failed")["error"]["message"]
    assert parent.id in str(app.cli("failures"))
    assert parent.rejection("retry") == "RUN_CONFLICT"


def fail_beside_child(app, wait, *program):
    """Returns a failed run, and the child that it has cancelled during the operation `wait`."""
    parent = app.start(parallel([child("c", *program)], [signal("go"), FAILS_IN_V1])).waits("c")
    [inner] = children(parent)
    inner.waits(wait)
    parent.signal("go")
    parent.reaches("failed")
    app.deploy("v2")
    return parent, inner


def test_a_cancellation_does_not_decide_the_race_of_a_retried_child(app):
    decision = race("r", approved=[signal("yes")], late=[sleep("day", DAY)])
    parent, inner = fail_beside_child(app, "r/late/day", decision)
    parent.call("retry")
    eventually(lambda: inner.state()["status"] == "running")
    inner.waits("r/late/day").signal("yes")
    assert inner.result()[0]["winner"] == "approved"


def test_a_retried_branch_races_again(app):
    work = version(v1=[step("a", fail="NO")], v2=[step("a", until="never")])
    run = app.start(race("r", work=[work], stop=[signal("stop")]))
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    run.signal("stop")
    assert run.result()[0]["winner"] == "stop"


def test_a_child_that_has_cleaned_up_does_not_continue(app):
    parent, _ = fail_beside_child(app, "work", catch(signal("work")), shielded(step("unlock")))
    assert parent.rejection("retry") == "RUN_CONFLICT"


def test_an_operator_discards_the_signal_that_has_blocked_a_run(app):
    run = app.start(signal("go"), version(v1=[THROW], v2=[signal("end")])).waits("go")
    assert run.rejection("retry", {"skipSignal": "go"}) == "RUN_CONFLICT"
    run.signal("go", "invalid")
    assert "--skip-signal" in run.blocked()["message"]
    app.cli("workflows", "retry", run.actor, "--skip-signal", "go")
    run.waits("go")
    app.deploy("v2")
    run.signal("go", "valid")
    run.suspends("end").signal("end")
    assert run.result() == ["valid", [None]]


def test_only_the_named_signal_of_parallel_waits_is_discarded(app):
    both = parallel([signal("a")], [signal("b")])
    run = app.start(race("r", x=[both, version(v1=[THROW], v2=[])], late=[sleep("day", DAY)]))
    for name, value in [("a", "invalid"), ("b", 2), ("a", 1)]:
        run.signal(name, value)
    run.blocked()
    app.deploy()
    run.call("retry", {"skipSignal": "r/x/a"})
    app.deploy("v2")
    assert run.result()[0]["value"] == [[[1], [2]], []]


def test_a_signal_that_a_step_may_have_used_cannot_be_discarded(app):
    run = app.start(signal("go"), step("a"), THROW)
    run.signal("go")
    run.blocked()
    assert run.rejection("retry", {"skipSignal": "go"}) == "RUN_CONFLICT"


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


def test_a_limit_keeps_its_queue_in_a_late_import(own, tmp_path):
    own.use(EphemeralNode())
    slot = limit("slot", "k", concurrency=1)
    holder = own.start(slot, signal("go")).waits("go")
    queued = own.start(slot).suspends("slot")
    own.cli("export", tmp_path / "runs")
    own.use(EphemeralNode())
    own.node.advance(DAY)
    own.cli("import", tmp_path / "runs")
    holder.signal("go")
    assert queued.result() == [None]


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


def test_a_retry_after_a_handler_needs_force(app):
    run = app.start(catch(FAILS_IN_V1), version(v1=[step("refund"), fail("OWN")], v2=[]))
    run.reaches("failed")
    reason, message = app.node.fail(f"{run.actor}/retry")
    assert reason == "RUN_CONFLICT" and '"ship"' in message and '"refund"' in message
    assert app.cli("workflows", "retry", run.actor, "--keep-errors")["repeats"] == []
    assert (run.failure(), run.names()) == ("OWN", ["ship", "refund"])
    app.deploy("v2")
    assert app.cli("workflows", "retry", run.actor, "--force")["repeats"] == ["ship"]
    run.result()
    assert run.names() == ["ship", "refund", "ship"]


def test_a_retry_repeats_all_failed_items_and_no_earlier_error(app):
    items = parallel(*([catch(scope(name, FAILS_IN_V1))] for name in "abc"), [step("good")])
    run = app.start(catch(step("optional", fail="NO")), items, version(v1=[fail("OWN")], v2=[]))
    run.reaches("failed")
    app.deploy("v2")
    assert sorted(run.call("retry")["repeats"]) == ["a/ship", "b/ship", "c/ship"]
    run.result()
    assert sorted(run.names()[5:]) == ["a/ship", "b/ship", "c/ship"]


def test_a_fork_names_what_it_repeats_and_explains_a_mismatch(app, key):
    calls = {name: [call("pay", f"Ledger/{key}-{name}/add")] for name in ("v1", "v2")}
    run = app.start(version(**calls), step("a"), sleep("pause", 1), step("b"))
    run.result()
    app.deploy("v2")
    assert app.cli("workflows", "fork", run.actor, key, "--before", "a")["repeats"] == ["a", "b"]
    assert f'a fork of "{run.id}"' in app.run(key).blocked()["message"]


def test_a_deploy_can_lower_the_attempts_of_a_waiting_step(app):
    old, new = ([step("a", throws=1, attempts=it, pause_ms=30_000)] for it in (5, 1))
    run = app.start(version(v1=old, v2=new)).waits("a", "retrying")
    app.deploy("v2")
    app.node.advance(60_000)
    error = run.reaches("failed")["error"]
    [attempt] = [it["error"] for it in run.journal() if it["event"] == "attemptFailed"]
    assert attempt["class"]
    assert [error[it] for it in ("class", "message")] == [attempt["class"], attempt["message"]]
    assert run.names() == ["a"]


def test_a_run_whose_step_keeps_failing_stands_out(app):
    failing = app.start(step("a", throws=3, pause_ms=10_000)).waits("a", "retrying")
    assert app.cli("workflows", "list", "--failing")["items"] == []
    app.node.advance(35_000)
    assert [it["id"] for it in app.cli("workflows", "list", "--failing")["items"]] == [failing.id]
    assert "running (failing)" in app.node.run("workflows", "list")
    failing.call("retry")
    failing.result()
    assert not failing.call("status")["failing"]


def test_a_run_that_keeps_killing_hosts_is_blocked_until_a_deploy(tmp_path):
    def is_blocked():
        return client.call("Script/bad/status")["status"] == "blocked"

    def next_try():
        return client.send("/Script/bad", None)["blocked"].get("retryAt")

    only_one = {"key": "k", "concurrency": 1}
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start()
        host = cluster.script_host("python")
        client.send(
            "/Script/bad/start",
            [version(v1=[step("a", exit=99, pause_ms=1, limit=only_one)], v2=[step("a")])],
        )
        while not is_blocked():
            host.wait(TIMEOUT)
            host = cluster.script_host("python")
        first_try = next_try()
        eventually(lambda: next_try() != first_try)
        assert client.send("/Script/good/run", [step("a", limit=only_one)]) == [None]
        assert is_blocked() and host.poll() is None
        assert 5 <= sum(it["run"] == "bad" for it in cluster.events()) < 10
        kill_tree(host)
        cluster.script_host("python", "v2")
        eventually(lambda: cluster.statuses()["bad"] == "completed")


def test_a_retried_run_returns_its_permits_and_updates_its_status(app, key):
    rounds = repeat("r", 3, limit("slot", key, concurrency=1), step("a"), op("release", "slot"))
    ending = version(v1=[status("failed"), fail("NO")], v2=[status("busy"), step("b", until=key)])
    run = app.start(rounds, ending)
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    assert run.logs("b").call("customStatus") == "busy"


def test_a_retry_clears_the_status_of_the_failure(app):
    run = app.start(version(v1=[status("failed"), fail("NO")], v2=[]))
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    run.result()
    assert run.call("status")["customStatus"] is None


def test_a_patch_is_old_for_a_step_that_ended_after_the_retried_error(app):
    old = step("charge", ms=2000)
    new = op("patched", "p", old=[old], new=[step("charge-2")])
    run = app.start(parallel([catch(FAILS_IN_V1)], [version(v1=[old], v2=[new])]), fail("NO"))
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    run.reaches("failed")
    assert sorted(run.names()) == ["charge", "ship", "ship"]


def test_a_fork_cannot_keep_a_step_that_its_source_is_going_to_undo(app, key):
    run = app.start(step("a", undo={}), step("b", undo={"until": key}), fail("NO"))
    run.logs("b", "undo")
    request = {"from": run.id, "before": "b"}
    assert app.run().rejection("fork", request) == "INVALID_ARGUMENT"
    run.call("terminate")
    assert app.run().call("fork", request)["repeats"] == ["b"]


def test_a_retried_run_can_be_forked_before_an_operation_that_its_failure_had_stopped(app):
    run = app.start(parallel([version(v1=[step("a", fail="NO")], v2=[step("a")])], [signal("go")]))
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    eventually(lambda: run.names() == ["a", "a"])
    run.suspends("go").signal("go", 1)
    run.result()
    fork = app.run()
    fork.call("fork", {"from": run.id, "before": "go"})
    fork.signal("go", 2)
    assert (fork.result(), fork.names()) == ([[[[None]], [2]]], [])


def test_a_fork_names_the_steps_that_have_no_outcome(app, key):
    run = app.start(step("a"), step("b", until=key)).waits("b", "running")
    for _ in range(2):
        forks = [app.run().call("fork", {"from": run.id, "before": it}) for it in "ab"]
        assert [it["repeats"] for it in forks] == [["a", "b"], ["b"]]
        run.call("terminate")


def test_a_clean_up_that_sleeps_past_the_end_of_the_run_gets_a_warning(app):
    loser = [catch(signal("never")), shielded(sleep("pause", DAY))]
    run = app.start(race("r", work=loser, quick=[step("a")]))
    [warning] = run.reaches("completed")["warnings"]
    assert "r/work/pause" in warning["message"]


def test_a_run_warns_of_a_loser_whose_undo_cannot_run(app, key):
    slow = call("a", f"Ledger/{key}/first", undo="subtract")
    run = app.start(race("r", work=[slow], stop=[signal("stop")]))
    run.waits("r/work/a").signal("stop")
    [warning] = run.reaches("completed")["warnings"]
    assert "r/work/a" in warning["message"]


def test_a_retry_and_a_fork_name_a_loser_only_if_its_race_is_decided_again(app, key):
    def contest(name, *winner):
        return race(name, a=[signal(name), *winner], b=[step("slow", until=key)])

    run = app.start(contest("won"), step("next"), contest("lost", FAILS_IN_V1))
    for name in ("won", "lost"):
        run.logs(f"{name}/b/slow").signal(name)
    run.reaches("failed")
    fork = app.run()
    forked = fork.call("fork", {"from": run.id, "before": "next"})
    assert sorted(forked["repeats"]) == ["lost/a/ship", "lost/b/slow", "next"]
    fork.call("terminate")
    assert run.call("retry")["repeats"] == ["lost/a/ship", "lost/b/slow"]
    run.call("terminate")
