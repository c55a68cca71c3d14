"""Steps that end while no node runs keep their warnings, and their order among other events."""

import random
import time

import pytest

from language_hosts import build
from processes import eventually, kill_tree
from programs import note, op, parallel, race, step
from script_app import LANGUAGES, wait_seconds
from script_cluster import ScriptCluster

GATES = "abcde"
RUNS = 6


@pytest.mark.parametrize("language", LANGUAGES)
def test_steps_end_in_the_order_in_which_their_bodies_did(tmp_path, language):
    build([language])
    orders = [random.Random(seed).sample(GATES, len(GATES)) for seed in range(RUNS)]
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start()
        cluster.script_host(language)
        for key, order in enumerate(orders):
            branches = ([note(f"{gate}-ended", step(gate, until=gate))] for gate in order)
            client.send(f"/Script/{key}/start", [parallel(*branches)])
        eventually(lambda: len(cluster.events()) == RUNS * len(GATES))
        deadline_ms = int(time.time() * 1000) + 5000
        for key, gate in (("in-time", "a"), ("too-late", "last")):
            deadline = op("sleep", "s", until_ms=deadline_ms)
            # The second step starts on its own, so no other operation stores its start.
            contest = race("r", work=[step("v"), step("w", until=gate)], deadline=[deadline])
            client.send(f"/Script/{key}/start", [contest])
            eventually(lambda key=key: len(client.call(f"Script/{key}/status")["waiting"]) == 2)
        eventually(lambda: len(cluster.events()) == RUNS * len(GATES) + 4)
        kill_tree(cluster.nodes[0].process)
        has_ended_in_time = time.time() * 1000 < deadline_ms - 500
        for gate in GATES:
            (tmp_path / gate).touch()
            wait_seconds(0.5)
        wait_seconds(deadline_ms / 1000 + 0.5 - time.time())
        (tmp_path / "last").touch()
        cluster.launch(cluster.nodes[0])
        cluster.wait_for_all()
        for key in range(RUNS):
            notes = [it["name"] for it in cluster.events("note") if it["run"] == str(key)]
            assert notes == [f"{gate}-ended" for gate in GATES], key
        assert client.call("Script/too-late/result")[0]["winner"] == "deadline"
        assert client.call("Script/in-time/result")[0]["winner"] == "work" or not has_ended_in_time
        assert len(cluster.events("step")) == RUNS * len(GATES) + 4


@pytest.mark.parametrize("language", [it for it in LANGUAGES if it != "rust"])
def test_a_step_that_outlives_its_node_keeps_its_warning(tmp_path, language):
    build([language])
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start()
        cluster.script_host(language)

        def reasons(key):
            return [it["reason"] for it in client.call(f"Script/{key}/status").get("warnings", [])]

        client.send("/Script/undisturbed/run", [step("a", lossy=True)])
        assert reasons("undisturbed") in (["ARGUMENTS_CHANGED"], ["FIELD_NOT_STORED"])
        for key in ("during", "after"):
            client.send(f"/Script/{key}/start", [step("a", lossy=True, until=key)])
        client.send("/Script/correct/start", [step("a", until="during")])
        eventually(lambda: len(cluster.events("step")) == 4)
        kill_tree(cluster.nodes[0].process)
        (tmp_path / "during").touch()
        cluster.launch(cluster.nodes[0])
        client.call("Script/during/result")
        (tmp_path / "after").touch()
        cluster.wait_for_all()
        assert reasons("during") == reasons("after") == reasons("undisturbed")
        assert reasons("correct") == []
        assert len(cluster.events("step")) == 4
