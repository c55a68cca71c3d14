"""Steps, signals and values through restarts of nodes and hosts, in every language."""

import hashlib

import pytest

from language_hosts import PROXIES, build
from lossy_relay import LossyRelay
from processes import TIMEOUT, eventually, kill_tree
from programs import (
    DAY,
    HOUR,
    THROW,
    call,
    catch,
    caught,
    child,
    fail,
    first,
    limit,
    note,
    op,
    parallel,
    race,
    scope,
    shielded,
    signal,
    sleep,
    status,
    step,
    version,
)
from script_app import LANGUAGES
from script_cluster import ScriptCluster


@pytest.fixture(scope="module", params=LANGUAGES)
def language(request):
    return request.param


@pytest.fixture
def cluster(tmp_path, language):
    build([language])
    with ScriptCluster(tmp_path) as cluster:
        cluster.start()
        yield cluster


def test_steps_outlive_their_node(cluster, language):
    cluster.script_host(language)
    client, node = cluster.client, cluster.nodes[0]
    only_one = {"key": "k", "concurrency": 1}
    steps = {
        "once": step("a", until="go", attempts=1),
        "limited": step("a", until="go", limit=only_one),
        "meanwhile": step("a", until="down", attempts=1),
    }
    for key, made in steps.items():
        client.send(f"/Script/{key}/start", [made | {"value": key}])
    eventually(lambda: len(cluster.events()) == 3)
    client.send("/Script/queued/start", [step("a", limit=only_one, value="queued")])
    cluster.stop_node(node)
    (cluster.folder / "down").touch()
    cluster.launch(node)
    # The node has probably not stored the start of this step when it is killed.
    client.send("/Script/new/start", [step("a", until="go", value="new")])
    eventually(lambda: len(cluster.events()) >= 4)
    cluster.restart(node)
    eventually(lambda: client.call("Script/new/status")["waiting"])
    assert client.call("Script/meanwhile/result") == ["meanwhile"]
    assert len(cluster.events()) == 4
    (cluster.folder / "go").touch()
    keys = sorted([*steps, "new", "queued"])
    assert [client.call(f"Script/{key}/result") for key in keys] == [[key] for key in keys]
    assert sorted(it["run"] for it in cluster.events()) == keys


def test_the_function_does_not_clean_up_under_a_step_that_outlives_its_node(cluster, language):
    cluster.script_host(language)
    client = cluster.client
    client.send("/Script/r/start", [op("finally", "file", do=[step("a", until="go", value=1)])])
    [started] = eventually(cluster.events)
    cluster.restart(cluster.nodes[0])
    assert client.send("/Script/other/run", [step("b", value=2)]) == [2]
    assert started["execution"] not in [it["execution"] for it in cluster.events("left")]
    (cluster.folder / "go").touch()
    assert client.call("Script/r/result") == [[1]]
    assert cluster.events("left")


def test_a_single_attempt_that_was_stored_but_unsent_still_runs(cluster, language):
    client = cluster.client
    kill_tree(cluster.script_host(language))
    client.send("/Script/r/start", [step("a", attempts=1, value=1)])
    token = client.send("/Script/r", None)["token"]
    key = hashlib.sha256(f"{token}\na".encode()).hexdigest()[:32]
    with LossyRelay(client.addresses[0], key.encode()) as relay:
        cluster.script_host(language, server=relay.address)
        assert client.call("Script/r/result") == [1]
        assert relay.has_lost
    assert [it["attempt"] for it in cluster.events()] == [1]


def test_crashes_count_as_attempts(cluster, language):
    host = cluster.script_host(language)
    cluster.client.send("/Script/r/start", [catch(step("a", exit=9, attempts=2))])
    for _ in range(2):
        host.wait(TIMEOUT)
        host = cluster.script_host(language)
    assert cluster.client.call("Script/r/result") == [caught("TURN_CRASHED_HOST")]
    assert [it["attempt"] for it in cluster.events()] == [1, 2]


def test_a_race_stops_its_loser_on_a_draining_host(app, key, monkeypatch):
    monkeypatch.setenv("CALLBOARD_HOST_DRAIN_SECONDS", "3600")
    app.deploy("v2")
    run = app.start(race("r", work=[step("a", until=key)], stop=[signal("stop")])).logs("r/work/a")
    app.deploy("v1", "v2")
    draining = app.hosts.pop("v2")
    draining.terminate()
    eventually(lambda: any(it.get("draining") for it in app.cli("hosts", "list")["items"]))
    run.signal("stop")
    assert run.result()[0]["winner"] == "stop"
    draining.wait(TIMEOUT)
    assert run.names() == ["r/work/a"]


@pytest.mark.parametrize("ending", [[], [fail("NO")]], ids=["return", "failure"])
@pytest.mark.parametrize("work", [sleep("a", DAY), step("a", until="never")], ids=["sleep", "step"])
def test_the_loser_of_a_race_cleans_up_before_the_run_ends(app, work, ending):
    loser = [catch(work), shielded(step("unlock", ms=200))]
    run = app.start(race("r", work=loser, stop=[signal("stop")]), *ending)
    run.waits("r/work/a").signal("stop")
    run.reaches("failed" if ending else "completed")
    # Rust drops a loser, so that it runs no further code.
    assert run.names("ended") == ([] if app.language == "rust" else ["r/work/unlock"])


def test_a_branch_cleans_up_after_a_cancellation(app):
    work = [catch(step("a", until="never")), shielded(step("unlock", ms=200))]
    run = app.start(race("r", work=work, stop=[signal("stop")]))
    run.logs("r/work/a").waits("r/stop/stop").call("cancel")
    run.reaches("cancelled")
    # Rust may drop the branch first.
    assert app.language == "rust" or run.names("ended") == ["r/work/unlock"]


@pytest.mark.parametrize("stop", ["cancel", "race", "branch"])
def test_a_clean_up_without_a_shield_runs_or_is_reported(app, stop):
    work = [catch(sleep("a", DAY)), catch(step("unlock"))]
    rest = [step("after"), signal("end")]
    programs = {
        "cancel": work,
        "race": [race("r", work=work, stop=[signal("stop")]), *rest],
        "branch": [first(work, [signal("stop")]), *rest],
    }
    run = app.start(*programs[stop]).waits("r/work/a" if stop == "race" else "a")
    run.call("cancel" if stop == "cancel" else "signal.stop")
    state = run.reaches("cancelled") if stop == "cancel" else run.waits("end").state()
    messages = [it["message"] for it in state.get("warnings", [])]
    is_reported = any('unlock" has not run' in it for it in messages)
    # Rust drops a loser, and the host without an SDK stops a cancelled branch without the node.
    is_dropped = stop in {"rust": ["race", "branch"], "http": ["branch"]}.get(app.language, [])
    # Some languages cannot cancel a branch.
    continues = stop == "branch" and "a" in [it["name"] for it in state["waiting"]]
    assert is_reported or "unlock" in run.names() or is_dropped or continues, state


@pytest.mark.parametrize("stop", ["cancel", "signal.stop"])
def test_the_end_of_a_run_waits_for_a_clean_up_that_sleeps(app, stop):
    work = [catch(sleep("a", DAY)), shielded(sleep("drain", 2500), step("unlock"))]
    run = app.start(race("r", work=work, stop=[signal("stop")]))
    run.waits("r/work/a").waits("r/stop/stop").call(stop)
    state = run.reaches("cancelled" if stop == "cancel" else "completed")
    # Rust drops a loser.
    assert app.language == "rust" or (run.names(), state.get("warnings")) == (
        ["r/work/unlock"],
        None,
    )


@pytest.mark.parametrize("bug", [THROW, shielded(step("unlock", fail="NO"))], ids=["bug", "step"])
def test_a_clean_up_that_fails_after_a_cancellation_is_reported(app, bug):
    run = app.start(step("book", undo={}), catch(signal("never")), bug).waits("never")
    run.call("cancel")
    state = run.reaches("cancelled")
    assert [it["reason"] for it in state["warnings"]] == ["CLEAN_UP_FAILED"]
    assert run.names("undo") == ["book"]


@pytest.mark.parametrize("stop", ["cancel", "signal.stop"])
@pytest.mark.parametrize("bug", [THROW, shielded(step("b", fail="NO"))], ids=["bug", "step"])
def test_a_clean_up_that_fails_after_the_end_of_the_function_is_reported(app, stop, bug):
    work = [catch(signal("a")), shielded(step("unlock", ms=300)), bug]
    run = app.start(race("r", work=work, stop=[signal("stop")]))
    run.waits("r/work/a").waits("r/stop/stop").call(stop)
    state = run.until(lambda it: it["status"] in ("blocked", "cancelled", "completed"))
    is_reported = state["status"] == "blocked" or "warnings" in state
    # Rust drops a loser, and only an SDK can see the exception that ends a branch.
    assert is_reported or app.language in ("rust", "http"), state


def test_a_plain_cancellation_gives_no_warning(app):
    work = parallel([signal("a")], [race("r", b=[sleep("b", DAY)], c=[step("c", until="never")])])
    run = app.start(work).logs("r/c/c").waits("a")
    run.call("cancel")
    assert "warnings" not in run.reaches("cancelled")


def test_a_shielded_race_does_not_delay_the_end_of_a_cancelled_run(app):
    clean_up = shielded(race("r", ack=[signal("ack")], late=[sleep("late", 50_000)]))
    run = app.start(catch(signal("never")), clean_up).waits("never")
    run.call("cancel")
    run.waits("r/late/late").signal("ack")
    state = run.reaches("cancelled")
    assert state["finishedAt"] - state["startedAt"] < 50_000
    assert "warnings" not in state


def test_a_failure_does_not_drop_the_clean_up_of_a_sibling_silently(app):
    sibling = [catch(signal("never")), shielded(step("unlock"))]
    run = app.start(parallel(sibling, [signal("go"), fail("NO")]))
    run.waits("never").signal("go")
    warnings = [it["reason"] for it in run.reaches("failed").get("warnings", [])]
    # Rust drops the sibling, and Elixir ends its process.
    assert app.language in ("rust", "elixir") or run.names() or warnings == ["STEP_NOT_AWAITED"]


@pytest.mark.parametrize("has_clean_up", [True, False])
def test_a_return_does_not_drop_the_clean_up_of_a_branch_silently(app, has_clean_up):
    never = signal("never")
    branch = [catch(never), shielded(step("unlock"))] if has_clean_up else [never, step("next")]
    run = app.start(catch(parallel(branch, [signal("go"), fail("NO")])))
    run.waits("never").signal("go")
    warnings = [it["reason"] for it in run.reaches("completed").get("warnings", [])]
    # Rust drops the branch.
    is_lost = has_clean_up and app.language != "rust" and not run.names()
    assert warnings == ["STEP_NOT_AWAITED"] * is_lost


def slow_to_cancel():
    return child("a", catch(sleep("z", DAY)), shielded(sleep("never", DAY)))


@pytest.mark.parametrize(
    "work", [child("a", sleep("z", DAY)), slow_to_cancel()], ids=["prompt", "slow"]
)
def test_a_loser_cleans_up_after_its_child(app, work):
    loser = [catch(work), shielded(step("unlock", ms=200))]
    run = app.start(race("r", work=loser, stop=[signal("stop")]))
    run.waits("r/work/a").signal("stop")
    run.reaches("completed")
    assert run.names("ended") == ([] if app.language == "rust" else ["r/work/unlock"])


def test_an_undo_waits_for_a_step_that_ignores_its_stop(app):
    run = app.start(parallel([step("a", ms=8000, value=1, undo={})], [signal("go"), fail("NO")]))
    run.logs("a").signal("go")
    assert run.failure() == "NO"
    assert run.undone() == [("a", 1)]
    assert run.events("undo")[0]["step_key"] == run.events()[0]["key"]


def test_an_undo_runs_again_when_its_step_ends_late(app):
    run = app.start(step("a", ms=10_000, timeout_ms=200, attempts=1, value=1, undo={}))
    run.reaches("compensating")
    app.node.advance(DAY)
    eventually(lambda: len(run.undone()) == 2)
    assert run.failure() == "STEP_TIMED_OUT"
    assert run.undone() == [("a", None), ("a", 1)]
    assert len({it["key"] for it in run.events("undo")}) == 2


def test_no_attempt_starts_beside_one_that_has_timed_out(app):
    run = app.start(step("a", ms=3000, timeout_ms=200, pause_ms=1, value=1))
    assert run.result() == [1]
    assert run.names() == ["a"]
    assert "RESULT_AFTER_TIMEOUT" in [it["reason"] for it in run.call("status")["warnings"]]


def test_the_next_attempt_receives_the_checkpoint(app, key):
    run = app.start(step("a", checkpoint={"row": 7}, until=key, throws=1, pause_ms=1))
    run.until(lambda state: any("checkpoint" in it for it in state.get("waiting", [])))
    assert app.cli("workflows", "describe", run.actor)["waiting"][0]["checkpoint"] == {"row": 7}
    app.release(key)
    quick = app.start(step("a", checkpoint={"row": 7}, throws=1, pause_ms=1))
    for one in (run, quick):
        one.result()
        assert [it["checkpoint"] for it in one.events()] == [None, {"row": 7}]


@pytest.mark.parametrize("throws", [2, 0], ids=["raises", "returns"])
def test_a_drain_keeps_the_last_checkpoint(app, monkeypatch, throws):
    monkeypatch.setenv("CALLBOARD_HOST_DRAIN_SECONDS", "1")
    app.deploy("v2")
    # If the second attempt throws, the step fails if the drain also counts as an attempt.
    run = app.start(step("a", counts=True, attempts=2, throws=throws, pause_ms=1, value=1))
    # The drain then times out between two of the regular updates.
    run.until(lambda _: len(run.events("counted")) >= 30)
    app.hosts["v2"].terminate()
    app.hosts["v2"].wait(TIMEOUT)
    app.deploy("v1")
    assert run.result() == [1]
    assert len(run.events()) == max(2, throws + 1)
    assert run.events()[1]["checkpoint"] >= len(run.events("counted"))


@pytest.mark.parametrize("force", [False, True])
def test_a_retry_continues_from_the_checkpoint_unless_it_is_forced(app, force):
    copy = version(v1=[step("a", checkpoint=7, fail="NO")], v2=[step("a")])
    run = app.start(copy)
    run.reaches("failed")
    app.deploy("v2")
    run.call("retry", {"force": force})
    run.result()
    assert [it["checkpoint"] for it in run.events()] == [None, None if force else 7]


def test_signals_and_timers_keep_their_order_without_a_host(app):
    def decide(name, ms):
        inner = race("inner", yes=[scope("s", signal("yes"))], no=[signal("no")])
        return race(name, decided=[inner], late=[sleep("wait", ms)])

    def has_expired(state):
        return all(it["kind"] != "sleep" for it in state["waiting"])

    early, late = (app.start(decide("a", 5000), decide("b", 1000)) for _ in range(2))
    for run in (early, late):
        run.until(lambda state: len(state.get("waiting", [])) == 3)
    app.deploy()
    early.signal("yes", 1)
    early.until(has_expired)
    late.until(has_expired)
    late.signal("yes", 1)
    assert late.call("status")["unreadSignals"] == {"yes": 1}
    app.deploy("v1")
    assert [it["winner"] for it in early.result()] == ["decided", "late"]
    assert [it["winner"] for it in late.result()] == ["late", "decided"]


def test_a_wait_that_lost_against_a_step_takes_no_signal(app):
    run = app.start(first([signal("stop")], [step("a")]), scope("next", signal("stop")))
    run.waits("next/stop").signal("stop", 1)
    assert run.result() == [{"index": 1, "value": [None]}, [1]]


@pytest.mark.parametrize("delay", [step("a"), sleep("a", 1)], ids=["step", "sleep"])
def test_parallel_waits_receive_a_signal_in_the_order_of_their_requests(app, delay):
    run = app.start(parallel([signal("job")], [delay, scope("late", signal("job"))]))
    run.waits("late/job")
    run.signal("job", 1)
    run.signal("job", 2)
    assert run.result() == [[[1], [None, [2]]]]


def test_a_replay_decides_nested_races_before_it_stops_their_losers(app):
    offers = race("offers", slow=[note("stopped", catch(signal("never")))], fast=[])
    ride = race("ride", match=[offers], late=[sleep("late", DAY)])
    run = app.start(signal("start"), note("ride", ride), signal("go"), note("end"))
    run.signal("unread")
    run.signal("start")
    before = run.suspends("go").names("note")
    run.signal("go")
    run.result()
    assert run.names("note")[-len(before) - 1 :] == [*before, "end"]


def test_a_patch_at_the_start_of_a_branch_precedes_the_outcomes_of_its_siblings(app):
    patch = version(v1=[], v2=[op("patched", "fraud", new=[step("check")], old=[])])
    listener = [note("listener", signal("price"))]
    main = [patch, note("main"), signal("confirm")]
    run = app.start(step("first"), parallel(listener, main)).waits("confirm")
    run.signal("price")
    run.logs("listener", "note").suspends("confirm")
    app.deploy("v2")
    run.signal("confirm")
    run.result()
    assert run.names("note")[-2:] == ["main", "listener"]
    assert run.names() == ["first"]


def test_a_patch_that_only_a_join_follows_keeps_the_old_code(app):
    patches = [op("patched", it, new=[step(f"new {it}")], old=[]) for it in ("p", "q")]
    work = [step("ship"), version(v1=[], v2=patches)]
    late = [sleep("late", HOUR), version(v1=[], v2=[op("patched", "r", new=[step("r1")], old=[])])]
    run = app.start(parallel(work, late)).logs("ship").suspends("late")
    app.deploy("v2")
    app.node.advance(HOUR)
    run.result()
    assert run.names() == ["ship", "r1"]


def test_a_wait_does_not_time_out_after_a_deploy_has_removed_its_timeout(app):
    wait = version(v1=[signal("approved", timeout_ms=HOUR)], v2=[signal("approved")])
    run = app.start(wait, step("pay")).suspends("approved")
    app.deploy("v2")
    app.node.advance(HOUR)
    assert (run.blocked()["recorded"], run.names()) == ("approved", [])


def test_a_branch_that_a_deploy_adds_to_a_waiting_race_gets_a_warning(app):
    old = {"approved": [signal("approved")]}
    new = race("r", **old, expired=[sleep("due", DAY)])
    run = app.start(version(v1=[race("r", **old)], v2=[new])).suspends("r/approved/approved")
    app.deploy("v2")
    run.signal("approved")
    run.result()
    assert [it["reason"] for it in run.state()["warnings"]] == ["OPERATION_ADDED"]


def test_a_signal_reaches_the_branch_that_a_deploy_has_added(app):
    old = {"approved": [signal("approved")]}
    new = race("r", **old, withdrawn=[signal("withdrawn")])
    run = app.start(version(v1=[race("r", **old)], v2=[new])).suspends("r/approved/approved")
    app.deploy("v2")
    run.signal("withdrawn")
    assert "withdrawn" in str(run.result())


def test_a_replay_that_starts_parallel_steps_in_another_order_warns(app, language):
    branches = [[step(name, value=name)] for name in "abc"]
    fan_out = version(v1=[parallel(*branches)], v2=[parallel(*branches[::-1])])
    run = app.start(fan_out, signal("go")).suspends("go")
    app.deploy("v2")
    run.signal("go")
    assert (run.result()[0], sorted(run.names())) == ([[["c"], ["b"], ["a"]]], list("abc"))
    reasons = [it["reason"] for it in run.state().get("warnings", [])]
    assert reasons == ([] if language in PROXIES else ["ORDER_CHANGED"])


@pytest.mark.parametrize("native", [False, True])
def test_a_replay_wakes_branches_in_their_original_order(app, native):
    branches = ([note(f"n{at}", step(f"s{at}", ms=100 * (at * 3 % 5)))] for at in range(5))
    program = [parallel(*branches) | {"native": native}, step("use", observe=True), signal("go")]
    runs = [app.start(*program) for _ in range(5)]
    for run in runs:
        run.waits("go")
    app.deploy("v2")
    for run in runs:
        run.signal("go")
    for run in runs:
        run.result()
        assert run.names("note")[-5:] == run.names("note")[:5]


def test_other_arguments_block_the_run(app):
    steps = {name: [step("a", argument={"account": name})] for name in ("v1", "v2")}
    run = app.start(version(**steps), signal("go")).waits("go")
    app.deploy("v2")
    run.signal("go")
    assert (run.blocked()["reason"], run.blocked()["requested"]) == ("ARGUMENTS_CHANGED", "a")
    app.deploy("v1")
    assert run.result() == [[None], None]


def test_own_error_classes_are_caught_in_a_replay(app):
    sources = [step("a", decline=5), child("b", step("a", decline=6))]
    run = app.start(*({"op": "catch_own", "do": [it]} for it in sources), signal("go"))
    run.suspends("go").signal("go")
    assert run.result() == [{"declined": 5}, {"declined": 6}, None]


def test_a_compensation_may_have_nothing_to_undo(app, key):
    run = app.start(step("a", undo={}), call("b", f"Ledger/{key}/add", undo=""), fail("NO"))
    assert run.failure() == "NO"
    assert (run.names("undo"), app.ledger(key)) == (["a"], [1])


def test_a_released_permit_goes_to_the_next_run(app, key):
    slot = limit("slot", key, concurrency=1)
    runs = [
        app.start(slot, signal("free"), op("release", "slot"), signal("end")).waits(name)
        for name in ("free", "slot", "slot")
    ]
    runs[0].signal("free")
    runs[1].waits("free")
    runs[0].suspends("end").signal("end")
    runs[0].result()
    assert runs[2].suspends("slot").call("status")["waiting"][0]["state"] == "queued"


def test_callers_read_the_custom_status(app):
    run = app.start(status("new"), step("a"), status({"done": 1}), signal("go"), status("sent"))
    assert run.suspends("go").call("customStatus") == {"done": 1}
    run.signal("go")
    run.result()
    assert run.call("status")["customStatus"] == "sent"
