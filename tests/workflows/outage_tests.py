"""A function receives the events of a period without hosts as if it had been running."""

import time

import pytest

from language_hosts import build
from processes import eventually
from programs import (
    DAY,
    catch,
    child,
    first,
    limit,
    note,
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
)
from script_app import LANGUAGES, wait_seconds
from script_cluster import ScriptCluster


@pytest.fixture(scope="module", params=LANGUAGES)
def language(request):
    return request.param


def send_without_host(run, *signals):
    run.app.deploy()
    for name, value in signals:
        run.signal(name, value)


def test_a_race_that_was_lost_during_an_outage_starts_no_step(app):
    work = race("r", approve=[signal("go"), step("pay")], reject=[signal("no")])
    run = app.start(work).suspends("r/reject/no").waits("r/approve/go")
    send_without_host(run, ("go", None), ("no", None))
    app.deploy("v1")
    assert (run.result()[0]["winner"], run.names()) == ("reject", [])


def listen(*reaction):
    return repeat("item", 9, signal("item"), *reaction)


DEBOUNCE = [signal("item"), signal("end", timeout_ms=300)]
#: Programs that receive "item" and later "end", each with the text of its warning.
DELAYED = {
    "step": ([race("r", a=[listen(step("price"))], b=[signal("end")])], 'step "r/a/item-0/price"'),
    "timeout": (DEBOUNCE, "its own timeout"),
    "sleep": ([signal("item"), race("r", a=[sleep("s", 300)], b=[signal("end")])], 'sleep "r/a/s"'),
    "limit": ([race("r", a=[listen(limit("l", "free", concurrency=99))], b=[signal("end")])], "/l"),
    "timeout after a step": ([DEBOUNCE[0], step("offer"), DEBOUNCE[1]], "its own timeout"),
    "timeout after a restart": ([DEBOUNCE[0], restart(DEBOUNCE[1])], "its own timeout"),
    "time": ([signal("item"), op("now", "at"), signal("end")], "has read a time"),
    "unread signal": ([signal("item")], "an unread signal has overtaken the end"),
    "long timeout": ([signal("item"), signal("end", timeout_ms=DAY)], None),
    "listener without a step": ([race("r", a=[listen()], b=[signal("end")])], None),
    "sequence": ([signal("item"), step("price"), signal("end")], None),
}


def test_a_run_warns_if_a_missed_event_overtakes_an_operation(app):
    app.deploy()
    runs = {name: app.start(*program) for name, (program, _) in DELAYED.items()}
    for name, gap in (("item", 1), ("end", 2)):
        for run in runs.values():
            run.signal(name)
        wait_seconds(gap)
    app.deploy("v1")
    for name, (_, text) in DELAYED.items():
        state = runs[name].reaches("completed")
        warnings = state.get("warnings", [])
        found = [(it["reason"], str(text) in it["message"]) for it in warnings]
        expected = [("EVENTS_MISSED", True)] * bool(text)
        # These branches have also taken a signal, and lose the race before its work is done.
        expected += [("STEP_NOT_AWAITED", True)] * (name in ("step", "limit"))
        expected += [("SIGNAL_UNREAD", False)] * ("unread" in state)
        assert found == expected, (name, warnings)


def test_a_child_inherits_the_delay_of_its_parent(app, key):
    run = app.start(signal("go"), child("c", op("now", "at"), id=key)).suspends("go")
    send_without_host(run, ("go", None))
    wait_seconds(2)
    app.deploy("v1")
    run.result()
    [warning] = app.run(key).state()["warnings"]
    assert '"at" has read a time' in warning["message"]


def test_a_run_warns_if_a_missed_signal_overtakes_an_interrupted_step(app, key):
    run = app.start(race("r", a=[step("work", until=key)], b=[signal("end")])).waits("r/a/work")
    app.deploy()
    wait_seconds(1)
    run.signal("end")
    wait_seconds(2)
    app.deploy("v1")
    messages = [it["message"] for it in run.reaches("completed")["warnings"]]
    assert any('has overtaken step "r/a/work"' in it for it in messages), messages


def test_a_run_stays_behind_after_an_interrupted_operation(app, key):
    """Without the outage, each run would have been ready well before the signal "end"."""
    lost = step("lost", until=key)
    endless = step("next", until="never")
    contest = race("r", a=[endless], b=[signal("end")])
    programs = {
        "step": [lost, contest],
        "child": [child("c", lost), contest],
        "grandchild": [child("c", child("c", lost)), contest],
        "restart": [lost, restart(contest)],
        "timeout": [lost, signal("end", timeout_ms=3000)],
        "child in a race": [race("r", a=[child("c", lost, endless)], b=[signal("end")])],
        "sequence": [lost, signal("end")],
        "caught up": [lost, signal("go"), contest],
    }
    runs = {name: app.start(*program) for name, program in programs.items()}
    for name in ("step", "restart", "timeout", "sequence", "caught up"):
        runs[name].waits("lost")
    app.deploy()
    wait_seconds(3)
    app.release(key)
    app.deploy("v1")
    runs["caught up"].waits("go").signal("go")
    for name in ("step", "child", "grandchild", "restart", "caught up"):
        runs[name].waits("r/a/next")
    wait_seconds(0.6)
    for run in runs.values():
        run.signal("end")
    warned = [name for name, run in runs.items() if "warnings" in run.reaches("completed")]
    assert warned == [name for name in programs if name not in ("sequence", "caught up")]


CANCELLED = {
    'step "book"': [step("book")],
    'tell "add"': [tell("add", "Ledger/cancelled/add")],
    'sleep "pause"': [sleep("pause", 100)],
    'step "flush"': [shielded(step("flush"))],
    "the end": [],
}


@pytest.mark.parametrize(("label", "rest"), CANCELLED.items())
def test_a_run_warns_if_a_missed_cancellation_overtakes_its_reaction(app, rest, label):
    run = app.start(signal("item"), *rest).suspends("item")
    send_without_host(run, ("item", None))
    wait_seconds(1)
    run.call("cancel")
    wait_seconds(1)
    app.deploy("v1")
    [warning] = run.reaches("cancelled")["warnings"]
    assert f"the cancellation has overtaken {label}" in warning["message"]


def test_signals_that_wait_for_a_slow_step_are_not_missed_events(app, key):
    branches = parallel([signal("item"), step("price")], [signal("end")])
    run = app.start(step("slow", until=key), branches).logs("slow")
    for name, gap in (("item", 1), ("end", 2)):
        run.signal(name)
        wait_seconds(gap)
    app.release(key)
    assert "warnings" not in run.reaches("completed")


def test_the_loser_of_a_race_does_not_see_a_timer_that_fired_after_the_decision(app):
    contest = race("r", paid=[signal("paid")], late=[note("expired", sleep("wait", 2000))])
    run = app.start(contest, signal("go")).waits("r/late/wait")
    send_without_host(run, ("paid", None))
    run.until(lambda state: all(it["kind"] != "sleep" for it in state["waiting"]))
    first_event = run.journal()[1]["event"]
    app.deploy("v1")
    run.suspends("go").signal("go")
    expected = ("paid", False) if first_event == "signal" else ("late", True)
    assert (run.result()[0]["winner"], bool(run.names("note"))) == expected


def test_a_listener_that_reads_the_time_receives_the_signals_before_its_rival(app):
    listener = [repeat("item", 9, signal("item"), op("now", "at"))]
    run = app.start(race("r", listener=listener, main=[signal("end")])).suspends("r/main/end")
    send_without_host(run, ("item", 1), ("item", 2), ("item", 3), ("end", None), ("item", 4))
    app.deploy("v1")
    assert run.result()[0]["winner"] == "main"
    ended = [it["name"] for it in run.journal() if it["event"] == "ended" and "error" not in it]
    assert sum(name.endswith("/at") for name in ended) == 3
    assert run.state()["unread"] == {"item": 1}


def test_a_cancelled_listener_first_receives_the_earlier_signals(app):
    listener = repeat("item", 9, note("got", signal("item")), op("now", "at"))
    run = app.start(catch(listener), catch(signal("item")), shielded(step("flush")))
    send_without_host(run.suspends("item-0/item"), ("item", 1), ("item", 2))
    run.call("cancel")
    run.signal("item", 3)
    app.deploy("v1")
    assert run.failure("cancelled") == "RUN_CANCELLED"
    assert [it["value"] for it in run.events("note")] == [[1], [2]]
    assert (run.names(), run.state()["unread"]) == (["flush"], {"item": 1})


def test_a_run_that_has_not_begun_receives_its_signal_before_a_cancellation(app):
    app.deploy()
    run = app.start(note("got", signal("item")), catch(signal("end")), shielded(step("flush")))
    run.signal("item", 1)
    run.call("cancel")
    app.deploy("v1")
    run.reaches("cancelled")
    assert (run.names("note"), run.names()) == (["got"], ["flush"])


def test_a_cancellation_reaches_a_function_that_restarts_after_each_signal(app):
    item = note("got", signal("item"))
    last = [catch(item), shielded(step("release"))]
    run = app.start(item, restart(item, restart(*last)))
    send_without_host(run.suspends("item"), ("item", 1), ("item", 2))
    run.call("cancel")
    run.signal("item", 3)
    app.deploy("v1")
    assert run.failure("cancelled") == "RUN_CANCELLED"
    assert [it["value"] for it in run.events("note")] == [[1], [2]]
    assert (run.names(), run.state()["unread"]) == (["release"], {"item": 1})


@pytest.mark.parametrize("native", [False, True])
def test_a_permit_that_arrives_after_its_wait_has_lost_is_returned(app, key, language, native):
    slot = limit("slot", key, concurrency=1)
    # TypeScript cannot cancel the loser of a native race.
    is_native = native and not language.startswith("typescript")
    branches = {"slot": [slot], "skip": [signal("skip")]}
    contest = first(*branches.values()) if is_native else race("r", **branches)
    holder = app.start(slot, signal("end")).waits("end")
    run = app.start(contest, signal("go")).suspends("skip" if is_native else "r/skip/skip")
    send_without_host(run, ("skip", None))
    holder.call("terminate")
    run.until(lambda state: state.get("permits"))
    app.deploy("v1")
    assert app.start(slot).result() == [None]
    run.suspends("go").signal("go")
    assert run.result()[0].get("winner", run.result()[0].get("index")) in ("skip", 1)
    assert "warnings" not in run.state()


def test_a_signal_before_a_cancellation_starts_no_effect(app, key):
    effects = parallel([step("pay")], [tell("tell", f"Ledger/{key}/add")])
    run = app.start(note("approved", signal("go")), effects).suspends("go")
    send_without_host(run, ("go", None))
    run.call("cancel")
    app.deploy("v1")
    run.reaches("cancelled")
    assert (run.names("note"), run.names(), app.ledger(key)) == (["approved"], [], [])


def test_a_loop_of_instant_operations_does_not_starve_another_branch(app):
    spin = [signal("go"), repeat("spin", 5000, op("now", "at"))]
    run = app.start(race("r", spin=spin, stop=[signal("stop")])).suspends("r/stop/stop")
    send_without_host(run, ("go", None), ("stop", None))
    app.deploy("v1")
    assert run.result()[0]["winner"] == "stop"


@pytest.mark.parametrize(("order", "winner"), [("item go", "item"), ("go item", "none")])
def test_a_poll_receives_only_the_signals_that_had_arrived_by_then(app, order, winner):
    poll = race("poll", none=[sleep("none", 0)], item=[signal("item")])
    run = app.start(race("r", main=[signal("go"), poll], other=[signal("end")]))
    send_without_host(run.suspends("r/other/end"), *((it, 1) for it in [*order.split(), "end"]))
    app.deploy("v1")
    assert run.result()[0]["value"][1]["winner"] == winner


def test_a_branch_that_first_reads_the_time_keeps_its_earlier_signal(app):
    vote = race("r", yes=[op("now", "asked"), signal("yes")], no=[signal("no")])
    run = app.start(signal("open"), vote).suspends("open")
    send_without_host(run, ("open", None), ("yes", None), ("no", None))
    app.deploy("v1")
    assert run.result()[1]["winner"] == "yes"


def test_a_loser_whose_timer_fires_later_stops_at_the_decision(app, language):
    lock = race("r", unlock=[signal("unlock")], timer=[note("unlocked", catch(sleep("t", 6000)))])
    run = app.start(parallel([lock], [note("order", signal("order"))]), signal("go"))
    send_without_host(run.suspends("r/timer/t"), ("unlock", None), ("order", None))
    run.until(lambda state: all(it["kind"] != "sleep" for it in state["waiting"]))
    events = [it["event"] for it in run.journal()[1:]]
    app.deploy("v1")
    run.suspends("go").signal("go")
    run.result()
    # Rust drops a loser. On a slow machine, the timer can fire first.
    is_dropped = language == "rust" and events[0] == "signal"
    expected = ["r/timer/unlocked", "order"][is_dropped:] * 2
    assert run.names("note")[-len(expected) :] == expected


def test_a_signal_after_a_fixed_deadline_loses_its_race(app):
    end = int(time.time() * 1000) + 3000
    contest = race("r", bid=[signal("bid")], end=[op("sleep", "end", until_ms=end)])
    app.deploy()
    run = app.start(*(scope(str(number), contest) for number in range(3)))
    send_without_host(run, ("bid", 1), ("bid", 2))
    eventually(lambda: time.time() * 1000 > end + 1)
    run.signal("bid", 3)
    app.deploy("v1")
    signals = [it["at"] for it in run.journal() if it["event"] == "signal"]
    expected = ["bid" if at <= end else "end" for at in signals]
    assert [it["winner"] for [it] in run.result()] == expected


def test_fixed_times_keep_their_places_among_signals(app):
    times = [int(time.time() * 1000) + 1000 * number for number in (3, 4)]
    ticks = [note(f"tick{at}", op("sleep", f"tick{at}", until_ms=at)) for at in times]
    prices = [scope(str(number), note("price", signal("price"))) for number in range(3)]
    app.deploy()
    run = app.start(parallel(prices, ticks))
    for at in (0, *times):
        eventually(lambda at=at: time.time() * 1000 > at + 1)
        run.signal("price")
    app.deploy("v1")
    run.result()
    arrivals = [(it["at"], False) for it in run.journal() if it["event"] == "signal"]
    expected = [is_tick for _, is_tick in sorted(arrivals + [(at, True) for at in times])]
    assert [name.startswith("tick") for name in run.names("note")] == expected


def test_a_signal_after_a_fixed_deadline_also_loses_after_a_slow_step(app, key):
    end = int(time.time() * 1000)
    contest = race("r", bid=[signal("bid")], end=[op("sleep", "end", until_ms=end - 1)])
    run = app.start(step("slow", until=key), contest).logs("slow")
    run.signal("bid")
    app.release(key)
    assert run.result()[1]["winner"] == "end"
    assert run.state()["unread"] == {"bid": 1}


def test_the_earliest_of_several_past_deadlines_wins(app):
    deadlines = {
        name: [op("sleep", "s", until_ms=at)] for name, at in zip("abc", (3, 1, 2), strict=True)
    }
    assert app.start(race("r", **deadlines)).result()[0]["winner"] == "b"


def test_a_patch_keeps_its_answer_while_other_branches_catch_up(tmp_path):
    patch = op("patched", "fix", new=[], old=[step("old")])
    branches = parallel([signal("poll", timeout_ms=0)], [patch], [sleep("short", 1)])
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start(WORKFLOWS__ALWAYS_REPLAY="true")
        cluster.script_host("python")
        client.send("/Script/new/start", [signal("go"), branches])
        client.send("/Script/new/signal.unread", 1)
        client.send("/Script/new/signal.go", 1)
        assert client.call("Script/new/result")[1] == [["timeout"], [[]], [None]]


def test_a_late_signal_also_loses_in_a_replay(tmp_path, language):
    contest = race("r", bid=[signal("bid")], end=[op("sleep", "end", until_ms=1)])
    build([language])
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start(WORKFLOWS__ALWAYS_REPLAY="true")
        cluster.script_host(language)
        client.send("/Script/late/start", [signal("go"), contest])
        client.send("/Script/late/signal.bid", 1)
        client.send("/Script/late/signal.go", 1)
        assert client.call("Script/late/result")[1]["winner"] == "end"
