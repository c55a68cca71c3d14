"""Random programs must do the same with and without interruptions. README.md has the settings."""

import collections
import json
import os
import posixpath
import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from deployment import CallError
from effect_checks import Effects, check_limits
from language_hosts import build
from processes import kill_tree
from random_programs import Program
from script_app import FINISHED, LANGUAGES
from script_cluster import ScriptCluster

FIRST_SEED = int(os.environ.get("FIRST_SEED", 0))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("SEEDS", 12)))
NODES = int(os.environ.get("NODES", 1))
#: The number of runs that start between two faults.
BATCH = max(min(len(SEEDS) // 3, 25), 1)
#: The most runs that may be unfinished when a batch starts.
UNFINISHED_MAX = 50
SETTLED = FINISHED | {"blocked"}


def drive(client, key, program):
    """Starts a run and calls it at random times. Returns the acknowledged signals."""
    acknowledged = []
    client.send(f"/Script/{key}/start", program.instructions)
    for action, argument in program.calls():
        time.sleep(program.random.choice([0, 0, 0.05, 0.5, 1.5]))
        try:
            client.send(f"/Script/{key}/{action}", argument)
            acknowledged += [argument] * action.startswith("signal")
        except CallError as error:
            assert "RUN_FINISHED" in str(error)
    return acknowledged


def run_with_faults(cluster, language, programs):
    chosen = random.Random(FIRST_SEED)
    hosts = [cluster.script_host(language) for _ in range(min(NODES, 2))]
    keys = list(programs)
    drivers = {}
    with ThreadPoolExecutor(2 * BATCH) as pool:
        for number, start in enumerate(range(0, len(keys), BATCH)):
            cluster.wait_for_all(SETTLED, but=UNFINISHED_MAX)
            for key in keys[start : start + BATCH]:
                drivers[key] = pool.submit(drive, cluster.client, key, programs[key])
            time.sleep(chosen.uniform(3, 6))
            if number % 3 == 0:
                kill_tree(hosts.pop(0))
                hosts.append(cluster.script_host(language))
                continue
            # Constant replays would hide the faults of executions that stay on their host.
            cluster.settings["WORKFLOWS__ALWAYS_REPLAY"] = str(number % 2 == 0).lower()
            node = chosen.choice(cluster.nodes)
            if number % 3 == 1:
                cluster.stop_node(node)
            cluster.restart(node)
    return {key: driver.result() for key, driver in drivers.items()}


def check(program, state, events, acknowledged):
    planned = "failed" if program.fails else "completed"
    assert state["status"] in [planned] + ["cancelled"] * program.is_cancelled, state
    assert state["status"] != "failed" or state["error"]["reason"] == "PLANNED", state
    for warning in state.get("warnings", []):
        if warning["reason"] == "EVENTS_MISSED":
            continue
        assert '"' in warning["message"], warning
        name = warning["message"].split('"')[1].split("/")[-1]
        if warning["reason"] == "RESULT_AFTER_TIMEOUT":
            assert "timeout_ms" in program.steps[name], warning
        elif warning["reason"] in ("SIGNAL_OVERTAKEN", "SIGNAL_UNREAD"):
            assert name in state["unread"], warning
        elif warning["reason"] == "ATTEMPT_LOST":
            assert "undo" in program.steps[name] and state["status"] != "completed", warning
        elif "has not run, because" in warning["message"]:
            # The programs catch the errors of stopped operations.
            assert warning["reason"] == "STEP_NOT_AWAITED", warning
            path = warning["message"].split('"')[1]
            assert all(it["name"] != path for it in events if it["event"] == "step"), warning
        elif "has lost its race before it finished" in warning["message"]:
            assert warning["reason"] == "STEP_NOT_AWAITED", warning
            # The signal and the operation must be in the same branch of a race.
            paths = warning["message"].split('"')[1:4:2]
            common = posixpath.commonpath(paths).split("/")
            assert program.races.intersection(common[:-1]), warning
        else:
            assert warning["reason"] in ("STEP_NOT_AWAITED", "OVERLAPPING_WAITS"), warning
            if "has then stopped" in warning["message"]:
                # The first name is that of a signal which preceded the race.
                name = warning["message"].split('"')[3].split("/")[-1]
            assert name in program.native_rivals, warning
    effects = Effects(program, events)
    effects.check_replays()
    effects.check_signals(acknowledged, state.get("unread", {}))
    effects.check_steps(state["status"])


@pytest.mark.parametrize("language", LANGUAGES)
def test_random_programs_do_the_same_through_replays_kills_and_moves(tmp_path, language):
    build([language])
    programs = {f"seed-{seed}": Program(seed) for seed in SEEDS}
    with ScriptCluster(tmp_path) as cluster:
        if NODES > 1:
            cluster.use_database("postgres")
        client = cluster.start(NODES, WORKFLOWS__ALWAYS_REPLAY="true")
        acknowledged = run_with_faults(cluster, language, programs)
        cluster.wait_for_all(SETTLED)
        events = cluster.events()
        by_run = collections.defaultdict(list)
        for event in events:
            by_run[event["run"]].append(event)
        problems = []
        for key, program in programs.items():
            try:
                check(program, client.send(f"/Script/{key}", None), by_run[key], acknowledged[key])
            except AssertionError as error:
                problems.append(f"{key}: {error}")
                journal = client.log(f"Script/{key}")
                (tmp_path / key).write_text("\n".join(map(json.dumps, journal + by_run[key])))
        assert not problems, "\n".join([f"{tmp_path} has the journals and effects", *problems])
        check_limits(programs, events)
        executions = len({it["execution"] for it in events})
        print(f"{language}: {len(programs)} runs, {executions} executions, {len(events)} effects")
