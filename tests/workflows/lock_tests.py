"""What a limit protects: undos, stopped steps and children, and repaired runs."""

import contextlib
import signal as signals

import pytest

from programs import (
    call,
    catch,
    child,
    fail,
    limit,
    op,
    parallel,
    race,
    scope,
    shielded,
    signal,
    sleep,
    step,
    version,
)
from script_app import wait_seconds

FAILS_IN_V1 = version(v1=[step("ship", fail="NO")], v2=[step("ship")])
RELEASE = op("release", "slot")
#: The ways to acquire and release the lock with a key.
LOCKS = {
    "plain": lambda key: (limit("slot", key, concurrency=1), RELEASE),
    "helper": lambda key: (scope("s", limit("slot", key, concurrency=1)), scope("s", RELEASE)),
    "helper with a step": lambda key: (
        scope("s", limit("slot", key, concurrency=1), step("audit")),
        scope("s", RELEASE),
    ),
    "timeout": lambda key: (
        race("get", ok=[limit("slot", key, concurrency=1)], late=[sleep("t", 60_000)]),
        op("release", "get/ok/slot"),
    ),
}


@contextlib.contextmanager
def frozen(process):
    process.send_signal(signals.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signals.SIGCONT)


def reasons(run):
    return [it["reason"] for it in run.state().get("warnings", [])]


def test_an_undo_waits_for_the_limit_of_its_step(app, key):
    lock = {"key": key, "concurrency": 1}
    run = app.start(step("a", value=1, limit=lock, undo={"until": key}), signal("go"), fail("NO"))
    run.waits("go")
    holder = app.start(limit("slot", key, concurrency=1), signal("end")).waits("end")
    run.signal("go")
    run.suspends("$undo/a")
    app.node.advance(200_000)
    assert run.waits("$undo/a", "queued").undone() == []
    holder.signal("end")
    run.logs("a", "undo")
    other = app.start(step("b", limit=lock)).waits("b", "queued")
    app.release(key)
    assert (run.failure(), other.result(), reasons(run)) == ("NO", [None], [])


def test_an_undo_uses_the_permit_that_its_run_holds(app, key):
    limited = step("a", value=1, limit={"key": key, "concurrency": 1}, undo={})
    run = app.start(limited, limit("slot", key, concurrency=1), fail("NO"))
    assert (run.failure(), run.undone(), reasons(run)) == ("NO", [("a", 1)], [])


def test_an_undo_keeps_the_order_of_its_locks(app, key):
    first, second = limit("slot", key, concurrency=1), limit("second", f"{key}-2", concurrency=1)
    run = app.start(first, step("a", value=1, undo={}), RELEASE, second, signal("go"), fail("NO"))
    run.waits("go")
    other = app.start(first, second).waits("second")
    run.signal("go")
    assert (run.failure(), run.undone(), reasons(run)) == ("NO", [("a", 1)], [])
    other.result()


def test_undos_wait_only_once_for_a_holder_that_never_ends(app, key):
    steps = [step(it, limit={"key": key, "concurrency": 1}, undo={}) for it in "ab"]
    run = app.start(*steps, signal("go"), fail("NO")).waits("go")
    app.start(limit("slot", key, concurrency=1), signal("never")).waits("never")
    run.signal("go")
    run.suspends("$undo/b")
    app.node.advance(310_000)
    assert (run.failure(), run.names("undo")) == ("NO", ["b", "a"])
    assert reasons(run) == ["PERMIT_MISSING"]


def test_an_undo_takes_only_the_lock_of_its_own_branch(app, key):
    def branch(name):
        work = [signal("go"), step("a", undo={}), signal("leave"), RELEASE]
        return [scope(name, limit("slot", f"{key}-{name}", concurrency=1), *work)]

    run = app.start(parallel(branch("x"), branch("y")), fail("NO")).waits("x/go").waits("y/go")
    for name in "go", "go", "leave", "leave":
        run.signal(name)
    assert (run.failure(), len(run.undone()), reasons(run)) == ("NO", 2, [])


def test_a_permit_that_stops_waiting_for_a_step_is_reported(app, key):
    slot = limit("slot", key, concurrency=1)
    holder = app.start(slot, catch(step("slow", ms=80_000, timeout_ms=200, attempts=1)))
    holder.result()
    waiter = app.start(slot)
    wait_seconds(30)
    waiter.result()
    assert reasons(holder) == ["PERMIT_MISSING"]


@pytest.mark.parametrize("lock", LOCKS)
def test_an_undo_acquires_the_lock_that_its_run_has_released(app, key, lock):
    acquire, release = LOCKS[lock](key)
    run = app.start(acquire, step("a", value=1, undo={}), release, signal("go"), fail("NO"))
    run.waits("go")
    holder = app.start(limit("slot", key, concurrency=1), signal("end")).waits("end")
    run.signal("go")
    assert run.waits("$undo/a", "queued").undone() == []
    holder.signal("end")
    assert (run.failure(), run.undone(), reasons(run)) == ("NO", [("a", 1)], [])


@pytest.mark.parametrize("taken", "abcdef")
def test_an_undo_acquires_all_its_locks(app, key, taken):
    locks = {it: limit(it, f"{key}-{it}", concurrency=1) for it in "abcdef"}
    own = locks["f"]["limit"]
    work = [*(locks[it] for it in "abcde"), step("work", value=1, limit=own, undo={})]
    run = app.start(*work, *(op("release", it) for it in "abcde"), signal("go"), fail("NO"))
    run.waits("go")
    holder = app.start(locks[taken], signal("end")).waits("end")
    run.signal("go")
    assert run.suspends("$undo/work").undone() == []
    holder.signal("end")
    assert (run.failure(), run.undone(), reasons(run)) == ("NO", [("work", 1)], [])
    app.start(*locks.values()).result()


def test_no_run_enters_a_section_that_is_half_undone(app, key):
    slot = limit("slot", key, concurrency=1)
    section = [slot, step("a", undo={}), step("b", undo={"until": key}), RELEASE]
    run = app.start(step("before", undo={"until": f"{key}-end"}), *section, fail("NO"))
    run.logs("b", "undo")
    other = app.start(slot, signal("never")).suspends("slot")
    app.release(key)
    other.waits("never")
    assert run.logs("before", "undo").names("undo") == ["b", "a", "before"]
    app.release(f"{key}-end")
    assert (run.failure(), reasons(run)) == ("NO", [])


@pytest.mark.parametrize("is_released", [True, False])
def test_the_undo_of_a_call_acquires_its_lock(app, key, is_released):
    slot = limit("slot", key, concurrency=1)
    work = call("a", f"Ledger/{key}/add", 5, undo="subtract")
    run = app.start(slot, work, RELEASE, signal("go"), fail("NO")).waits("go")
    holder = app.start(slot, signal("end")).waits("end")
    before = app.ledger(key)
    run.signal("go")
    run.suspends("$undo/a")
    assert app.ledger(key) == before
    if is_released:
        holder.signal("end")
    else:
        app.node.advance(301_000)
    assert (run.failure(), reasons(run)) == ("NO", [] if is_released else ["PERMIT_MISSING"])
    assert app.ledger(key) != before


def test_the_undos_of_parallel_branches_take_their_locks_in_one_order(app, key):
    def start(*names):
        locks = [[limit(it, f"{key}-{it}", concurrency=1)] for it in names]
        work = [step("a", undo={}), *(op("release", it) for it in names)]
        return app.start(parallel(*locks), *work, signal("go"), fail("NO")).waits("go")

    runs = [start("x", "y"), start("y", "x")]
    both = [limit(it, f"{key}-{it}", concurrency=1) for it in "xy"]
    holder = app.start(*both, signal("end")).waits("end")
    for run in runs:
        run.signal("go")
        run.suspends("$undo/a")
    holder.signal("end")
    assert [(it.failure(), reasons(it)) for it in runs] == [("NO", [])] * 2


@pytest.mark.parametrize("lock", LOCKS)
def test_a_lock_protects_a_later_scope_with_a_limit_of_its_own(app, key, lock):
    acquire, release = LOCKS[lock](key)
    pay = scope("pay", limit("slot", f"{key}-rate", rate=100), step("a", undo={}))
    run = app.start(acquire, pay, release, signal("go"), fail("NO")).waits("go")
    holder = app.start(limit("slot", key, concurrency=1), signal("end")).waits("end")
    run.signal("go")
    assert run.waits("$undo/pay/a", "queued").undone() == []
    holder.signal("end")
    assert (run.failure(), reasons(run)) == ("NO", [])


@pytest.mark.parametrize("is_contended", [True, False])
def test_an_undo_gives_up_an_inner_lock_only_to_end_a_deadlock(app, key, is_contended):
    outer, inner = (limit(it, f"{key}-{it}", concurrency=1) for it in ("outer", "inner"))
    work = [step("a", undo={}), op("release", "outer"), signal("go"), fail("NO")]
    run = app.start(outer, inner, *work).waits("go")
    other = app.start(*[outer] * is_contended, inner).waits("inner")
    run.signal("go")
    assert (run.failure(), reasons(run)) == ("NO", ["PERMIT_RELEASED"] * is_contended)
    other.result()


@pytest.mark.parametrize("is_own", [True, False])
def test_an_undo_under_a_limit_waits_for_its_slow_step(app, key, is_own):
    options = {"limit": {"key": key, "concurrency": 1}} if is_own else {}
    slow = step("a", ms=38_000, value=1, undo={}, **options)
    run = app.start(*[limit("slot", key, concurrency=1)] * (not is_own), slow).logs("a")
    run.call("cancel")
    run.logs("a", "ended")
    assert (run.failure("cancelled"), run.undone()) == ("RUN_CANCELLED", [("a", 1)])


@pytest.mark.parametrize("lock", LOCKS)
def test_a_released_permit_waits_for_a_stopped_step(app, key, lock):
    acquire, release = LOCKS[lock](key)
    slow = step("slow", ms=3000, timeout_ms=200, attempts=1)
    holder = app.start(acquire, scope("work", catch(slow)), release, signal("never"))
    holder.logs("work/slow")
    app.start(limit("slot", key, concurrency=1)).result()
    assert holder.names("ended") == ["work/slow"]


@pytest.mark.parametrize("ending", ["return", "release", "terminate"])
def test_a_permit_waits_for_a_stopped_child(app, key, ending):
    slot = limit("slot", key, concurrency=1)
    work = child("c", step("a", undo={"until": key}), signal("never"), id=key)
    rest = [RELEASE, signal("never")] * (ending == "release")
    parent = app.start(slot, race("r", work=[work], stop=[signal("stop")]), *rest)
    parent.waits("r/work/c")
    app.run(key).waits("never")
    parent.call("terminate" if ending == "terminate" else "signal.stop")
    app.run(key).logs("a", "undo")
    parent.until(lambda state: "permits" not in state)
    waiter = app.start(slot).suspends("slot")
    app.release(key)
    waiter.result()
    assert reasons(parent) == []


@pytest.mark.parametrize("ending", ["return", "release", "terminate"])
def test_a_permit_waits_for_a_stopped_call(app, key, ending):
    slot = limit("slot", key, concurrency=1)
    work = race("r", work=[call("c", f"Ledger/{key}/first")], stop=[signal("stop")])
    run = app.start(slot, work, *[RELEASE, signal("never")] * (ending == "release"))
    run.waits("r/work/c").call("terminate" if ending == "terminate" else "signal.stop")
    run.until(lambda state: "permits" not in state)
    waiter = app.start(slot).suspends("slot")
    app.node.call(f"Ledger/{key}/add", 1)
    waiter.result()


@pytest.mark.parametrize("lock", LOCKS)
@pytest.mark.parametrize("loser", [signal("never"), step("slow", until="never")])
def test_a_released_permit_waits_for_the_clean_up_of_a_loser(app, key, lock, loser):
    acquire, release = LOCKS[lock](key)
    clean_up = shielded(
        step("first", throws=1, pause_ms=3000), sleep("pause", 1500), step("last", until=key)
    )
    work = race("r", work=[catch(loser), clean_up], stop=[signal("stop")])
    run = app.start(acquire, work, release, signal("never")).waits(f"r/work/{loser['name']}")
    waiter = app.start(limit("slot", key, concurrency=1)).suspends("slot")
    run.signal("stop")
    run.logs("r/work/last")
    waiter.suspends("slot")
    app.release(key)
    waiter.result()
    assert reasons(run) == []


def test_a_clean_up_that_outlasts_its_permit_is_reported(app, key):
    work = race("r", work=[catch(signal("never")), shielded(signal("late"))], stop=[signal("stop")])
    slot = limit("slot", key, concurrency=1)
    run = app.start(slot, work, RELEASE, signal("end")).waits("r/work/never")
    run.signal("stop")
    app.start(slot).result()
    assert reasons(run) == ["PERMIT_MISSING"]


def test_a_released_permit_waits_for_a_step_that_is_still_running(app, key):
    slot = limit("slot", key, concurrency=1)
    run = app.start(slot, parallel([step("a", until=key)], [signal("go"), RELEASE, signal("end")]))
    run.logs("a").waits("go").signal("go")
    run.waits("end")
    waiter = app.start(slot).suspends("slot")
    app.release(key)
    waiter.result()


def test_a_worker_returns_its_permit_while_the_others_are_working(app, key):
    def worker(name, until):
        slot = limit(f"slot-{name}", key, concurrency=2)
        return [slot, step(name, until=until), op("release", f"slot-{name}")]

    run = app.start(parallel(worker("a", key), worker("b", "never"))).logs("a").logs("b")
    app.release(key)
    app.start(limit("slot", key, concurrency=2)).result()
    assert [it["name"] for it in run.state()["waiting"]] == ["b"]


@pytest.mark.parametrize("depth", [1, 2])
def test_a_permit_waits_for_the_stopped_step_of_a_child(app, key, depth):
    slot = limit("slot", key, concurrency=1)
    work = child("c", catch(step("slow", ms=4000, timeout_ms=200, attempts=1)), id=key)
    app.start(slot, work if depth == 1 else child("outer", work)).until(lambda it: "permits" in it)
    app.start(slot).result()
    assert app.run(key).names("ended") == ["slow"]


def test_a_finished_child_withholds_its_result_from_a_repeated_request(app, key):
    work = child("c", catch(step("slow", ms=6000, timeout_ms=200, attempts=1)), id=key)
    app.start(limit("slot", key, concurrency=1), work).until(lambda it: "permits" in it)
    app.run(key).result()
    app.start(work).result()
    assert app.run(key).names("ended") == ["slow"]


def test_the_holder_is_warned_if_its_permit_stops_waiting_in_a_child(app, key):
    endless = child("inner", catch(signal("never")), shielded(signal("late")), id=f"{key}-inner")
    work = child("c", race("r", slow=[endless], stop=[signal("stop")]), id=key)
    run = app.start(limit("slot", key, concurrency=1), work).waits("c")
    app.run(key).waits("r/slow/inner")
    app.run(f"{key}-inner").waits("never")
    app.run(key).signal("stop")
    app.run(key).result()
    app.node.advance(301_000)
    run.result()
    assert reasons(run) == ["PERMIT_MISSING"]


def test_a_permit_stops_waiting_for_a_child_that_needs_it(app, key):
    slot = limit("slot", key, concurrency=1)
    work = child("c", catch(signal("never")), shielded(slot), id=key)
    parent = app.start(slot, race("r", work=[work], stop=[signal("stop")])).waits("r/work/c")
    app.run(key).waits("never")
    parent.signal("stop")
    parent.result()
    app.run(key).suspends("slot")
    app.node.advance(301_000)
    assert (app.run(key).failure("cancelled"), reasons(parent)) == (
        "RUN_CANCELLED",
        ["PERMIT_MISSING"],
    )


@pytest.mark.parametrize("is_first", [True, False])
def test_a_child_that_waits_for_the_permit_of_an_ancestor_is_reported(app, key, is_first):
    slot = limit("slot", key, concurrency=1)
    work = child("c", child("g", signal("go"), slot, id=key))
    run = app.start(slot, work) if is_first else app.start(parallel([work], [step("a"), slot]))
    run.until(lambda state: "permits" in state)
    app.run(key).waits("go").signal("go")
    run.until(lambda state: "warnings" in state)
    assert reasons(run) == ["CHILD_NEEDS_PERMIT"]


def test_a_child_reports_each_limit_for_which_it_waits(app, key):
    other, slot = (limit(it, f"{key}-{it}", concurrency=1) for it in ("other", "slot"))
    app.start(other, signal("never")).waits("never")
    run = app.start(slot, child("c", parallel([other], [slot])))
    run.until(lambda state: "warnings" in state)
    assert reasons(run) == ["CHILD_NEEDS_PERMIT"]


def test_a_child_may_wait_for_a_permit_that_its_parent_has_released(app, key):
    slot = limit("slot", key, concurrency=1)
    run = app.start(slot, RELEASE, signal("go"), child("c", slot, id=key)).waits("go")
    holder = app.start(slot, signal("end")).waits("end")
    run.signal("go")
    run.waits("c")
    app.run(key).suspends("slot")
    holder.signal("end")
    run.result()
    assert reasons(run) == reasons(app.run(key)) == []


@pytest.mark.parametrize(
    ("lock", "section", "warns"),
    [
        *((lock, [step("read"), FAILS_IN_V1], True) for lock in LOCKS),
        ("plain", [child("c", step("read"), FAILS_IN_V1)], True),
        ("plain", [step("read"), RELEASE, FAILS_IN_V1], False),
        ("plain", [FAILS_IN_V1], False),
    ],
)
def test_a_retry_inside_a_critical_section_is_reported(app, key, lock, section, warns):
    run = app.start(step("before"), LOCKS[lock](key)[0], *section)
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry")
    run.result()
    assert reasons(run) == ["PERMIT_RELEASED"] * warns


@pytest.mark.parametrize("is_held", [True, False])
def test_a_new_key_of_a_held_permit_is_reported(app, key, is_held):
    old, new = (limit("slot", it, concurrency=1) for it in (key, f"{key}-new"))
    run = app.start(version(v1=[old], v2=[new]), *[RELEASE] * (not is_held), signal("go"))
    run.suspends("go")
    app.deploy("v2")
    run.signal("go")
    run.result()
    assert reasons(run) == ["PERMIT_MISSING"] * is_held


@pytest.mark.parametrize("is_own", [True, False])
def test_a_frozen_host_causes_no_burst_of_a_rate(app, key, is_own):
    rate = {"key": key, "rate": 1, "period_ms": 1000}
    program = [step("a", limit=rate)] if is_own else [limit("slot", **rate), step("a")]
    runs = [app.start(*program) for _ in range(14)]
    runs[-1].until(lambda state: not state.get("active"))
    with frozen(app.hosts["v1"]):
        wait_seconds(10)
    ends = sorted(it.reaches("completed")["finishedAt"] for it in runs)
    # The permits of the last two seconds are still used.
    assert min(last - first for first, last in zip(ends, ends[6:], strict=False)) > 500, ends


def test_an_attempt_that_has_lost_its_permit_is_aborted_and_reported(app, key):
    lock = {"key": key, "concurrency": 1}
    run = app.start(step("a", until=key, limit=lock)).logs("a")
    run.waits("a", "running")
    holder = app.start(limit("slot", key, concurrency=1), signal("end")).waits("slot")
    with frozen(app.hosts["v1"]):
        app.deploy("v1", "v2")
        holder.waits("end")
    run.logs("a", "aborted")
    holder.signal("end")
    app.release(key)
    run.result()
    assert "PERMIT_MISSING" in reasons(run)
