"""A run that an outage has delayed has the same result as without it, or a warning."""

import contextlib
import os
import time
from signal import SIGCONT, SIGSTOP

import pytest

from language_hosts import build
from processes import descendants, eventually, kill_tree
from programs import HOUR, child, op, parallel, race, signal, sleep, step, tell
from script_cluster import ScriptCluster

#: The node finds the delays, so one host with an event loop and one with threads are enough.
LANGUAGES = os.environ.get("LANGUAGES", "typescript,go").split(",")
#: Both end during the outage, unless a slow machine begins that late.
WORK = step("work", ms=3000)
PAUSE = sleep("pause", 2000)
#: It fires several seconds later, but also during the outage.
DEADLINE = sleep("deadline", 7000)
OUTAGE_SECONDS = 11
#: The first branch wins without an outage.
RACES = {
    "step": ([WORK], [DEADLINE]),
    "child": ([child("child", PAUSE, step("book"))], [DEADLINE]),
    "sleeps": ([PAUSE, sleep("again", 500)], [DEADLINE]),
    "later-steps": ([PAUSE, step("quick", ms=900)], [DEADLINE, step("late")]),
    "timeout": ([PAUSE], [step("slow", ms=7000)]),
    "hedge": ([PAUSE, step("quick", ms=900)], [step("slow", ms=7000)]),
    "only-steps": ([WORK, step("quick", ms=900)], [step("slow", ms=7000)]),
}
#: Nothing but a warning can show that these were late.
LATE = {
    "time": [PAUSE, op("now", "at")],
    "signal": [PAUSE, tell("ping", "Script/sequence/signal.ping")],
}
UNAFFECTED = {
    "sequence": [WORK, PAUSE, step("next"), signal("ping")],
    "parallel": [parallel([WORK, step("next")], [step("other", ms=3000)])],
    "deadline": [race("r", first=[WORK, step("next")], second=[sleep("deadline", HOUR)])],
    "timers": [race("r", first=[PAUSE], second=[DEADLINE]), step("next")],
}


@contextlib.contextmanager
def outage(cluster, kind, language, host):
    node = cluster.nodes[0]
    frozen = [host.pid, *descendants(host.pid)] if kind == "frozen host" else []
    for pid in frozen:
        os.kill(pid, SIGSTOP)
    if kind == "killed host":
        kill_tree(host)
    elif kind == "killed node":
        kill_tree(node.process)
    elif kind == "stopped node":
        cluster.stop_node(node)
    yield
    for pid in frozen:
        os.kill(pid, SIGCONT)
    if kind == "killed host":
        cluster.script_host(language)
    elif not frozen:
        cluster.launch(node)


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("kind", ["killed host", "frozen host", "killed node", "stopped node"])
def test_a_delay_changes_no_result_without_a_warning(tmp_path, kind, language):
    build([language])
    races = {key: [race("r", win=win, lose=lose)] for key, (win, lose) in RACES.items()}
    programs = races | LATE | UNAFFECTED
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start()
        host = cluster.script_host(language)
        for key, program in programs.items():
            client.send(f"/Script/{key}/start", program)
        for key in programs:
            eventually(lambda key=key: has_begun(client.call(f"Script/{key}/status")))
        with outage(cluster, kind, language, host):
            end = time.time() + OUTAGE_SECONDS
            eventually(lambda: time.time() > end)
        cluster.wait_for_all()
        statuses = {key: client.call(f"Script/{key}/status") for key in programs}
        warned = {key: it for key, it in statuses.items() if "EVENTS_MISSED" in str(it)}
        winners = {key: client.call(f"Script/{key}/result")[0]["winner"] for key in RACES}
        assert [key for key in RACES if winners[key] != "win" and key not in warned] == []
        for key in LATE:
            entries = [entry for _, entry in client.log(f"Script/{key}")]
            assert key in warned or entries[-1]["at"] - entries[0]["at"] < 7000, key
        assert {key: warned[key] for key in UNAFFECTED if key in warned} == {}


def has_begun(status):
    return status["status"] == "completed" or status["waiting"]
