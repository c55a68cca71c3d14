"""Flow control, and the limits on the size of a run."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from processes import eventually
from programs import (
    DAY,
    HOUR,
    call,
    fail,
    limit,
    op,
    parallel,
    race,
    repeat,
    restart,
    signal,
    sleep,
    step,
)


def test_a_step_that_would_wait_for_its_own_run_blocks_it(app, key):
    slot = limit("slot", key, concurrency=1)
    run = app.start(slot, step("a", limit=slot["limit"]))
    assert "use another key" in run.blocked()["message"]


def test_hundreds_of_waiters_get_their_permits_in_order(app, key):
    slot = limit("slot", key, concurrency=1)
    holder = app.start(slot, signal("go")).waits("go")
    runs = []
    for number in range(300):
        runs.append(app.start(slot, call("a", f"Ledger/{key}/add", number)).waits("slot"))
        app.node.advance(0)
    for run in runs[::7]:
        run.call("cancel")
    runs[-1].suspends("slot")
    assert app.ledger(key) == []
    holder.signal("go")
    runs[-1].result()
    assert app.ledger(key) == [number for number in range(300) if number % 7]


def test_the_concurrency_is_reached_but_not_exceeded(app, key):
    work = call("in", f"Ledger/{key}/add"), sleep("a", HOUR), call("out", f"Ledger/{key}/subtract")
    runs = [app.start(limit("slot", key, concurrency=5), *work) for _ in range(40)]
    app.node.advance(9 * HOUR)
    assert max(run.result()[1] for run in runs) == 5


def test_no_period_has_more_permits_than_the_rate(app, key):
    slot = limit("slot", key, rate=10, period_ms=DAY)
    runs = [app.start(slot, op("now", "at")) for _ in range(40)]
    app.node.advance(4 * DAY)
    times = sorted(run.result()[1] for run in runs)
    assert [round((time - times[0]) / DAY) for time in times] == sorted([0, 1, 2, 3] * 10)


@pytest.mark.parametrize("is_on_step", [False, True])
def test_permits_do_not_pile_up_while_no_host_runs(app, key, is_on_step):
    slot = limit("slot", key, rate=1, period_ms=1000)
    use = [step("slot", limit=slot["limit"])] if is_on_step else [slot]
    runs = [app.start(*use, op("now", "at")) for _ in range(12)]
    runs[-1].until(lambda state: state["operations"])
    app.deploy()
    eventually(lambda: all(it["state"] != "queued" for run in runs for it in waiting(run)))
    late = [run for run in runs if run.state()["status"] != "completed"]
    app.deploy("v1")
    times = sorted(run.result()[1] for run in late)
    # One run may have received its permit just before the host was killed.
    assert times[-1] - times[0] >= 1000 * (len(late) - 3) > 0


@pytest.mark.parametrize("end", ["race", "restart", "timeout"])
def test_a_signal_whose_handler_never_gets_its_permit_gives_a_warning(app, key, end):
    slot = limit("slot", key, concurrency=1)
    app.start(slot, signal("never")).waits("never")
    handler = [signal("mail"), slot]
    programs = {
        "race": [race("r", a=handler, b=[signal("end")])],
        "restart": [parallel(handler, [signal("end"), restart()])],
        "timeout": [signal("mail"), race("r", a=[slot], b=[signal("end")])],
    }
    run = app.start(*programs[end])
    run.signal("mail")
    run.until(lambda state: any(it["state"] == "queued" for it in state.get("waiting", [])))
    run.signal("end")
    warnings = [it["message"] for it in run.reaches("completed").get("warnings", [])]
    assert ["has received the signal" in it for it in warnings] == [True] * (end != "timeout")


def waiting(run):
    return run.state().get("waiting", [])


@pytest.mark.parametrize("action", ["cancel", "terminate", "signal.fail", "signal.restart"])
def test_every_end_releases_a_permit_that_two_workflows_share(app, key, action):
    ends = parallel([signal("fail"), fail("NO")], [signal("restart"), restart(signal("never"))])
    holder = app.start(limit("slot", key, concurrency=1), ends).waits("fail")
    waiter = app.run(workflow="Brief")
    waiter.call("start", key)
    waiter.suspends("slot")
    holder.call(action)
    waiter.reaches("completed")


def test_the_permit_of_a_purged_run_is_recovered(app, key):
    slot = limit("slot", key, concurrency=1)
    holder = app.start(slot, signal("never")).waits("never")
    waiter = app.start(slot).waits("slot")
    app.cli("purge", "--key", holder.id, "--yes")
    app.node.advance(DAY)
    waiter.reaches("completed")


def test_the_newest_request_sets_the_numbers(app, key):
    app.start(limit("slot", key, concurrency=1), signal("never")).waits("never")
    assert app.start(limit("slot", key, concurrency=2)).result() == [None]


@pytest.mark.parametrize(
    "invalid",
    [step(""), step("x" * 257), step("a\nb"), limit("a", ""), limit("a", "k", concurrency=2049)],
)
def test_an_invalid_operation_blocks_the_run(app, invalid):
    run = app.start(step("x" * 256), invalid)
    assert run.blocked()["reason"] == "INVALID_OPERATION"
    assert len(run.names()) == 1


def test_operations_beyond_the_parallel_limit_wait(app):
    run = app.start(parallel(*([sleep(f"s{index}", HOUR)] for index in range(1100))))
    assert len(run.waits("s1023").state()["waiting"]) == 1024
    app.node.advance(3 * HOUR)
    assert run.result() == [[[None]] * 1100]


@pytest.mark.parametrize(("count", "size"), [(10_000, 1), (8, 1_000_000)])
def test_signals_beyond_the_limit_are_rejected(app, count, size):
    value = "x" * size
    run = app.start(signal("go"), signal("item")).waits("go")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(run.signal, ["item"] * count, [value] * count))
    assert run.rejection("signal.item", value) == "QUOTA_EXCEEDED"
    assert run.state()["unreadSignals"] == count
    run.signal("go")
    assert run.result() == [None, value]


@pytest.mark.parametrize(
    ("work", "operations"),
    [
        (step("large", bytes=1_000_000), 69),
        (parallel(*([op("now", f"t{index}")] for index in range(500))), 100_000),
    ],
)
def test_a_full_journal_blocks_the_run(app, work, operations):
    run = app.start(step("first"), repeat("r", 1000, work))
    for share in range(1, 10):
        run.until(lambda state, share=share: state["operations"] >= operations * share // 10)
    assert run.blocked()["reason"] == "JOURNAL_FULL"
    assert run.state()["operations"] == operations
    assert len(set(run.names())) == len(run.names())
