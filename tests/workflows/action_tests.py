"""The built-in actions of a run, and its calls to actors."""

import json
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request

import pytest

from processes import OPENER, TIMEOUT
from programs import (
    DAY,
    HOUR,
    THROW,
    call,
    catch,
    caught,
    child,
    fail,
    parallel,
    race,
    restart,
    scope,
    signal,
    sleep,
    step,
    tell,
)


def test_a_start_is_idempotent(app):
    run = app.run()
    program = [step("a", value=1), signal("go")]
    with ThreadPoolExecutor(8) as pool:
        replies = list(pool.map(run.call, ["start"] * 8, [program] * 8))
    assert sum(it["created"] for it in replies) == 1
    assert run.rejection("start", []) == run.rejection("run", []) == "RUN_CONFLICT"
    run.signal("go")
    assert run.call("run", program) == [1, None]
    assert run.call("start", program) == {"id": run.id, "status": "completed", "created": False}
    assert run.names() == ["a"]


def test_an_input_that_cannot_be_decoded_is_reported(app):
    run = app.run()
    assert run.rejection("run", "no program") == "INVALID_ARGUMENT_PAYLOAD"


@pytest.mark.parametrize(
    "action", ["result", "status", "signal.go", "cancel", "terminate", "retry"]
)
def test_an_unknown_run_is_not_created(app, action):
    run = app.run()
    assert run.rejection(action) == "UNKNOWN_RUN"
    assert run.state() == {}


@pytest.mark.parametrize("action", ["signal.go", "cancel", "terminate", "retry"])
def test_a_completed_run_does_not_change(app, action):
    run = app.start(step("a"))
    before = run.reaches("completed"), run.journal()
    assert run.rejection(action) == "RUN_FINISHED"
    assert (run.state(), run.journal()) == before


def test_the_status_shows_the_waits_and_the_reason(app):
    run = app.start(sleep("nap", DAY)).waits("nap")
    status = run.call("status")
    [wait] = status["waiting"]
    assert (status["id"], status["status"], wait["kind"]) == (run.id, "running", "sleep")
    assert DAY <= wait["dueAt"] - status["startedAt"] < DAY + HOUR
    run.call("cancel", {"reason": "out of stock"})
    run.reaches("cancelled")
    run.call("cancel")
    status = run.call("status")
    assert status["finishedAt"] >= status["startedAt"] and not status["waiting"]
    assert "out of stock" in app.node.fail(f"{run.actor}/result")[1]


def test_an_undeclared_signal_is_rejected(app):
    assert app.run(workflow="Brief").rejection("signal.other") == "UNKNOWN_ACTION"


def test_runs_start_and_terminate_without_a_host(app, key):
    parent = app.start(child("c", signal("never"), id=key))
    inner = app.run(key).waits("never")
    app.deploy()
    parent.call("terminate")
    assert parent.failure("terminated") == "RUN_CANCELLED"
    run = app.start(signal("go"))
    run.signal("go", 1)
    app.deploy("v1")
    assert run.result() == [1]
    inner.reaches("cancelled")


def test_a_fork_runs_only_the_later_operations(app):
    source = app.start(step("a", value=1), signal("go"), step("b", value=3))
    source.signal("go", 2)
    source.result()
    fork = app.run()
    assert fork.rejection("fork", {"from": "nobody", "before": "b"}) == "UNKNOWN_RUN"
    assert fork.rejection("fork", {"from": source.id, "before": "z"}) == "INVALID_ARGUMENT"
    fork.call("fork", {"from": source.id, "before": "b"})
    assert fork.result() == [1, 2, 3]
    assert fork.names() == ["b"]
    assert fork.events()[0]["key"] != source.events()[1]["key"]
    assert source.rejection("fork", {"from": fork.id, "before": "b"}) == "RUN_CONFLICT"


def test_a_fork_suggests_the_name_with_its_scope(app):
    source = app.start(scope("item", step("pack")))
    source.result()
    request = {"from": source.id, "before": "pack"}
    assert 'one is named "item/pack"' in app.node.fail(f"{app.run().actor}/fork", request)[1]


def test_a_fork_waits_for_its_own_signal(app):
    source = app.start(signal("first"), signal("approved"))
    source.signal("approved", "early")
    source.signal("first", 1)
    source.result()
    fork = app.run()
    fork.call("fork", {"from": source.id, "before": "approved"})
    fork.waits("approved").signal("approved", "own")
    assert fork.result() == [1, "own"]


def test_of_two_kept_signals_the_earlier_one_wins_a_race(app):
    run = app.start(signal("go"), race("r", yes=[signal("yes")], no=[signal("no")]), signal("yes"))
    for name in ["no", "yes", "go"]:
        run.signal(name, name)
    assert run.result()[2] == "yes"
    assert [it["target"] for it in run.journal() if it.get("kind") == "race"] == ["no"]


def test_a_told_run_outlives_its_starter(app, key):
    assert app.start(tell("a", f"Script/{key}/start", [signal("go")]), fail("NO")).failure() == "NO"
    other = app.run(key).waits("go")
    app.start(call("a", f"Script/{key}/signal.go", 5)).result()
    assert other.result() == [5]


def test_a_restart_leaves_children_running(app, key):
    waiting = child("c", signal("go"), id=key)
    run = app.start(parallel([waiting], [signal("again"), restart(step("a"), waiting)]))
    inner = app.run(key).waits("go")
    run.signal("again")
    run.logs("a")
    inner.signal("go", 1)
    assert run.result() == [None, [1]]
    assert app.start(child("c", id=key)).failure() == "RUN_CONFLICT"


def test_a_tell_that_starts_nothing_gives_a_warning(app, key):
    program = [step("a", value=1)]
    first = app.start(tell("a", f"Script/{key}/start", program), signal("never"))
    app.run(key).logs("a")
    app.run(key).reaches("completed")
    for argument, cause in [(program, "had already finished"), ([], "has another input")]:
        run = app.start(tell("a", f"Script/{key}/start", argument), signal("never"))
        [warning] = run.until(lambda state: state.get("warnings"))["warnings"]
        assert warning["reason"] == "CHILD_REUSED"
        assert cause in warning["message"]
    assert "warnings" not in first.state()


def test_only_a_child_that_had_already_finished_gives_a_warning(app, key):
    def warnings():
        run = app.start(child("c", step("a", value=1), id=key))
        assert run.result() == [[1]]
        return [it["reason"] for it in run.state().get("warnings", [])]

    assert warnings() == []
    assert warnings() == ["CHILD_REUSED"]
    assert app.run(key).names() == ["a"]


@pytest.mark.parametrize("actor_type", ["Ledger", "Cache"])
@pytest.mark.parametrize(
    ("action", "argument", "result"),
    [
        ("add", 2, [2]),
        ("subtract", 2, [None]),
        ("entries", None, [[]]),
        ("relay", "add", [7]),
        ("relay", "reject", caught("REJECTED")),
        ("reject", None, caught("REJECTED")),
        ("crash", None, caught("ACTION_ERROR")),
    ],
)
def test_a_call_gets_the_outcome_of_its_action(app, key, actor_type, action, argument, result):
    run = app.start(catch(call("a", f"{actor_type}/{key}/{action}", argument)))
    assert run.result() == [result]


def test_a_call_to_an_unknown_action_fails(app):
    assert app.start(call("a", "Ledger/a/missing")).failure() == "UNKNOWN_ACTION"


@pytest.mark.parametrize(("action", "entries"), [("reject", []), ("crash", [-1])])
def test_a_failed_call_is_compensated_only_after_a_crash(app, key, action, entries):
    app.start(call("a", f"Ledger/{key}/{action}", undo="subtract")).reaches("failed")
    assert app.ledger(key) == entries


def test_a_retried_call_completes_before_a_cancelled_run_compensates(app, key):
    run = app.start(call("a", f"Ledger/{key}/first", undo="subtract")).suspends("a")
    run.call("cancel")
    run.suspends("a")
    app.node.call(f"Ledger/{key}/add", 5)
    run.reaches("cancelled")
    assert app.ledger(key) == [5, -1]


def test_a_schedule_starts_a_new_run_each_time(app, key):
    program = json.dumps([call("a", f"Ledger/{key}/add")])
    app.cli("schedule", "create", key, f"Script/{key}", "startNew", "-d", program, "--every", "1h")
    app.node.advance(3 * HOUR + HOUR // 2)
    app.cli("schedule", "pause", key)
    assert app.ledger(key) == [1, 1, 1]


def test_only_finished_runs_expire(app, key):
    brief = app.run(workflow="Brief")
    brief.call("run", key)
    waiting = app.start(signal("go")).waits("go")
    run = app.start(step("a"))
    run.result()
    app.node.advance(29 * DAY)
    assert brief.rejection("status") == "UNKNOWN_RUN"
    assert run.result() == [None]
    app.node.advance(2 * DAY)
    assert run.rejection("status") == "UNKNOWN_RUN"
    assert run.call("run", [step("a", value=2)]) == [2]
    waiting.signal("go", 1)
    assert waiting.result() == [1]


def test_runs_are_listed_by_status_and_live(app):
    runs = []
    for _ in range(2):
        runs.append(app.start(THROW))
        runs[-1].blocked()
    listed = app.node.state("Script:runs?status=blocked")["rows"]
    assert [row["id"] for row in listed] == [run.id for run in reversed(runs)]
    url = f"http://{app.node.address}/v1/default/Script:runs?status=blocked"
    watch = Request(url, headers={"Accept": "application/x-ndjson"})
    with OPENER.open(watch, timeout=TIMEOUT) as lines:
        assert runs[0].id.encode() in next(filter(bytes.strip, lines))
        later = app.start(THROW)
        assert any(later.id.encode() in line for line in lines)


def test_a_call_with_an_unreadable_argument_fails_after_its_retries(app, key):
    run = app.start(call("a", f"Ledger/{key}/add", "text")).waits("a")
    app.node.advance(HOUR)
    assert run.failure() == "INVALID_ARGUMENT_PAYLOAD"


def test_a_journal_reads_the_same_before_and_after_it_outgrows_the_runs_row(app):
    run = app.start(step("a", value=1), step("b", value=2), signal("go")).suspends("go")
    queries = ["limit=2", "after=1&before=4", "before=4&limit=1&newestFirst=true"]

    def pages():
        return [app.node.state(f"{run.actor}/:log?{query}") for query in queries]

    before = pages()
    assert [[it["position"] for it in page["entries"]] for page in before] == [[1, 2], [2, 3], [3]]
    run.signal("go", "x" * 5000)
    assert run.result() == [1, 2, "x" * 5000]
    assert pages() == before


def test_a_cancellation_is_not_listed_as_a_failure(app):
    cancelled = app.start(signal("never")).waits("never")
    cancelled.call("cancel")
    cancelled.reaches("cancelled")
    failed = app.start(fail("NO"))
    failed.reaches("failed")
    listed = json.dumps(app.cli("failures"))
    assert failed.id in listed and cancelled.id not in listed
