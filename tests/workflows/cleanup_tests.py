"""The order of clean-ups and stopped steps, and the warnings for work that a run leaves out."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from processes import eventually
from programs import (
    DAY,
    THROW,
    catch,
    child,
    fail,
    first,
    op,
    parallel,
    race,
    shielded,
    signal,
    sleep,
    step,
    version,
)
from script_app import Run


def effects(run):
    lines = map(json.loads, (run.app.folder / "events").read_text().splitlines())
    return [(it["event"], it["name"]) for it in lines if it["run"] == run.id]


def warnings(run, status):
    return [it["reason"] for it in run.reaches(status).get("warnings", [])]


def test_an_undo_waits_for_a_later_step_that_has_none(app):
    work = parallel([step("b", ms=9000)], [signal("go"), fail("NO")])
    run = app.start(step("a", undo={}), work)
    run.logs("b").signal("go")
    assert run.failure() == "NO"
    assert effects(run)[-2:] == [("ended", "b"), ("undo", "a")]


@pytest.mark.parametrize("ms", [4000, 9000])
def test_the_clean_up_of_a_cancelled_branch_waits_for_its_step(app, ms):
    branch = [catch(step("a", ms=ms)), shielded(step("unlock"))]
    run = app.start(first(branch, [signal("go")]), signal("end"))
    run.logs("a").signal("go")
    run.logs("unlock")
    assert effects(run) == [("step", "a"), ("ended", "a"), ("step", "unlock")]


@pytest.mark.parametrize("stop", ["cancel", "race", "timeout"])
def test_a_clean_up_waits_for_a_step_that_ignores_its_abort(app, stop):
    options = {"timeout_ms": 500, "attempts": 1} if stop == "timeout" else {}
    work = [catch(step("a", ms=9000, **options)), shielded(step("unlock"))]
    run = app.start(race("r", work=work, stop=[signal("stop")])).logs("r/work/a")
    if stop != "timeout":
        run.call("cancel" if stop == "cancel" else "signal.stop")
    assert warnings(run, "cancelled" if stop == "cancel" else "completed") == []
    assert effects(run)[1:] == [("ended", "r/work/a"), ("step", "r/work/unlock")]


def test_a_clean_up_that_stops_waiting_for_a_step_is_reported(app):
    slow = step("a", ms=45_000, timeout_ms=200, attempts=1)
    run = app.start(catch(slow), shielded(step("unlock"))).waits("unlock")
    [warning] = run.reaches("completed")["warnings"]
    assert 'the clean-up "unlock" has begun while the step "a"' in warning["message"]


def test_a_clean_up_does_not_wait_for_another_that_has_timed_out(app):
    slow = step("a", ms=9000, timeout_ms=200, attempts=1)
    run = app.start(shielded(catch(slow), step("b")))
    assert warnings(run, "completed") == []
    assert effects(run) == [("step", "a"), ("step", "b")]


@pytest.mark.parametrize("width", [1, 5])
def test_a_branch_that_does_not_know_of_the_cancellation_gives_no_warning(app, width):
    later = parallel(*([step(f"b{it}")] for it in range(width)))
    run = app.start(parallel([step("a", ms=2000), later], [catch(signal("never"))]))
    run.logs("a").waits("never").call("cancel")
    assert (warnings(run, "cancelled"), run.names()) == ([], ["a"])


def test_the_end_of_a_cancelled_run_does_not_wait_for_a_long_sleep(app):
    work = [catch(sleep("a", DAY)), shielded(sleep("drain", 120_000), step("unlock"))]
    run = app.start(race("r", work=work, stop=[signal("stop")])).waits("r/work/a")
    run.call("cancel")
    assert (warnings(run, "cancelled"), run.names()) == (["STEP_NOT_AWAITED"], [])


def test_the_time_outside_its_sleeps_does_not_shorten_a_clean_up(app):
    clean_up = shielded(step("drain", ms=2000), sleep("cool", 500), step("unlock"))
    run = app.start(race("r", work=[catch(signal("a")), clean_up], stop=[signal("stop")]))
    run.waits("r/work/a").signal("stop")
    run.logs("r/work/drain")
    app.node.advance(120_000)
    assert (warnings(run, "completed"), run.names()[-1]) == ([], "r/work/unlock")


def test_the_sleeps_of_a_clean_up_delay_the_end_for_a_minute_in_total(app):
    clean_up = shielded(sleep("first", 40_000), step("a"), sleep("second", 40_000), step("b"))
    run = app.start(race("r", work=[catch(signal("x")), clean_up], stop=[signal("stop")]))
    run.waits("r/work/x").signal("stop")
    run.waits("r/work/first")
    app.node.advance(41_000)
    assert (warnings(run, "completed"), run.names()) == (["STEP_NOT_AWAITED"], ["r/work/a"])


@pytest.mark.parametrize("name", ["request", "other"])
def test_an_unread_signal_is_reported(app, key, name):
    run = app.start(signal("request", timeout_ms=0), step("last", until=key)).logs("last")
    run.signal(name)
    app.release(key)
    assert warnings(run, "completed") == ["SIGNAL_UNREAD"]


@pytest.mark.parametrize("timeout_ms", [0, 20])
def test_a_function_that_returns_for_lack_of_signals_leaves_none_unread(app, timeout_ms):
    def send_until_refused(run):
        while (reply := app.node.post(f"{run.actor}/signal.late"))[0] < 300:
            pass
        assert "RUN_FINISHED" in str(reply[1])

    for _ in range(30):
        run = app.start(signal("go"), signal("request", timeout_ms=timeout_ms)).waits("go")
        with ThreadPoolExecutor() as senders:
            sending = senders.submit(send_until_refused, run)
            run.signal("go")
            sending.result()
        last = run.journal()[-1]
        assert (last["event"], last["name"]) == ("ended", "request")


def test_a_parent_learns_that_the_clean_up_of_its_child_has_failed(app, key):
    work = child("c", catch(signal("never")), shielded(step("unlock", fail="NO")), id=key + "-c")
    run = app.start(work).waits("c")
    Run(app, key + "-c").waits("never")
    run.call("cancel")
    run.reaches("cancelled")
    [warning] = eventually(lambda: run.state().get("warnings"))
    assert warning["reason"] == "CLEAN_UP_FAILED"
    assert f"in the child Script/{key}-c" in warning["message"]


def test_only_viewers_see_the_exception_of_a_clean_up(app):
    run = app.start(catch(signal("never")), THROW).waits("never")
    run.call("cancel")
    assert "Traceback" in run.reaches("cancelled")["error"]["stackTrace"]
    assert "Traceback" in app.node.run("workflows", "describe", run.actor)
    assert "Traceback" not in json.dumps(run.call("status")) + str(
        app.node.fail(f"{run.actor}/result")
    )


def test_the_cancellation_of_a_blocked_run_warns_of_its_clean_up(app):
    run = app.start(step("lock"), THROW)
    run.reaches("blocked")
    run.call("cancel")
    assert warnings(run, "cancelled") == ["CLEAN_UP_FAILED"]


def test_a_cancelled_run_warns_if_its_function_cancels_a_clean_up(app):
    slow = [catch(signal("a")), shielded(signal("never"))]
    run = app.start(first(slow, [catch(signal("b")), shielded(signal("go"))]))
    run.waits("a").waits("b").call("cancel")
    run.waits("never").signal("go")
    [warning] = run.reaches("cancelled")["warnings"]
    assert 'shielded operation "never"' in warning["message"]


@pytest.mark.parametrize("deployed", ["v1", "v2"])
def test_a_run_warns_of_an_undo_that_was_added_too_late(app, deployed):
    book = version(v1=[step("a")], v2=[step("a", undo={})])
    run = app.start(book, catch(step("b", fail="NO", undo={})), signal("go"), fail("NO"))
    run.suspends("go")
    app.deploy(deployed)
    run.signal("go")
    assert warnings(run, "failed") == ["UNDO_SKIPPED"] * (deployed == "v2")
    [row] = [it for it in app.node.run("workflows", "list").splitlines() if run.actor in it]
    assert ("UNDO_SKIPPED" in row) == (deployed == "v2")


@pytest.mark.parametrize("deployed", ["v1", "v2"])
def test_a_run_warns_if_a_rollback_ignores_its_patch(app, deployed):
    app.deploy("v2")
    fee = version(v1=[], v2=[op("patched", "fee", new=[], old=[])])
    run = app.start(fee, step("charge"), signal("go"), step("refund")).suspends("go")
    app.deploy(deployed)
    run.signal("go")
    assert warnings(run, "completed") == ["PATCH_IGNORED"] * (deployed == "v1")


@pytest.mark.parametrize(
    ("old", "new", "warns"), [(None, DAY, True), (DAY, None, True), (DAY, 2 * DAY, False)]
)
def test_a_run_warns_if_a_deploy_adds_or_removes_a_timeout(app, old, new, warns):
    def wait(ms):
        return [signal("go", **({"timeout_ms": ms} if ms else {}))]

    run = app.start(parallel([version(v1=wait(old), v2=wait(new))], [signal("a"), signal("b")]))
    run.suspends("go")
    app.deploy("v2")
    run.signal("a")
    run.waits("b").signal("b")
    run.signal("go")
    assert warnings(run, "completed") == ["TIMEOUT_CHANGED"] * warns


HANDLERS = {
    "a step": ([signal("mail"), step("send", until="never")], True),
    "a later step": ([signal("mail"), step("a"), step("send", until="never")], True),
    "a refused step": ([signal("mail"), catch(step("send", until="never")), step("b")], True),
    "a shielded step": ([signal("mail"), shielded(step("send", ms=1000))], False),
    "a finished step": ([signal("mail"), step("send"), signal("more")], False),
    "no signal": ([step("send", until="never")], False),
}


@pytest.mark.parametrize("case", HANDLERS)
def test_a_loser_that_has_not_finished_the_work_for_its_signal_gives_a_warning(app, case):
    handler, warns = HANDLERS[case]
    run = app.start(signal("begin"), race("r", a=handler, b=[signal("end")]))
    run.signal("begin")
    if case != "no signal":
        run.signal("mail")
    run.logs("r/a/send")
    if case == "a finished step":
        run.waits("r/a/more")
    run.signal("end")
    found = [it["message"] for it in run.reaches("completed").get("warnings", [])]
    assert ['has received the signal "r/a/mail"' in it for it in found] == [True] * warns


def test_the_loser_of_a_shielded_race_is_no_clean_up(app):
    run = app.start(shielded(race("r", ack=[signal("ack")], timeout=[sleep("timeout", 300)])))
    assert (run.result()[0][0]["winner"], run.state().get("warnings")) == ("timeout", None)
