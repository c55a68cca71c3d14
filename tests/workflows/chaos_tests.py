"""A thousand runs on three nodes, while processes are killed and two new versions are deployed."""

import collections
import os
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deployment import CallError, Node
from language_hosts import build
from processes import eventually, kill_tree
from programs import DAY, call, child, fail, op, parallel, race, signal, sleep, step, version
from script_cluster import ScriptCluster

RUNS = 1000
BATCH = 100
LEDGERS = 20
LANGUAGES = ["typescript", "python"]
#: In each list, a step starts only after the earlier ones were recorded.
ORDERS = [["first", "added", "left", "last"], ["first", "right", "last"]]


def ending(number):
    return {3: "failed", 6: "failed", 9: "cancelled"}.get(number % 10, "completed")


def program(number):
    ledger = f"Ledger/l{number % LEDGERS}/add"
    first = [step("first", value=number, undo={})]
    added = [op("patched", "patch", new=[step("added")], old=[])]
    limit = {"key": f"k{number % 7}", "concurrency": 5}
    return [
        # For the first batch, v2 has a mistake, which v3 corrects.
        version(v1=first, v2=[step("renamed")] if number <= BATCH else first, v3=first),
        version(v1=[], v2=added, v3=added),
        call("pay", ledger, number, undo="subtract"),
        parallel(
            [step("left", throws=number % 2, pause_ms=50, attempts=100, limit=limit, undo={})],
            [child("child", step("first"), call("pay", ledger, RUNS + number)), step("right")],
        ),
        race("decision", approved=[signal("go")], expired=[sleep("wait", DAY)]),
        sleep("pause", random.randrange(2000)),
        step("last", value=number),
        *([fail("DECLINED")] if ending(number) == "failed" else []),
    ]


class Cluster(ScriptCluster):
    def begin(self, database):
        self.use_database(database)
        self.start(3)
        self.targets = self.run_host(Path(__file__).with_name("targets.py"))
        self.hosts = {}
        self.deploy("v1")

    def start_script(self, language):
        self.hosts[language] = self.script_host(language, self.version)

    def deploy(self, new_version):
        self.version = new_version
        for language in LANGUAGES:
            old = self.hosts.get(language)
            self.start_script(language)
            if old:
                old.terminate()
                assert old.wait(timeout=120) == 0

    def kill_some(self, number):
        node = self.nodes[number % 3]
        language = LANGUAGES[number % 2]
        victims = [node.process, self.hosts[language]] + [self.targets] * (number % 3 == 0)
        if number % 5 == 4:
            self.stop_node(node)
        for process in victims:
            kill_tree(process)
        # Every other time, wait until the other nodes have taken over the shards.
        for run in range(1, 20 if number % 2 else 0):
            self.client.call(f"Script/r{run}/status")
        self.launch(node)
        self.start_script(language)
        if self.targets in victims:
            self.targets = self.run_host(Path(__file__).with_name("targets.py"))


def drive(cluster):
    """Starts the runs batch by batch, and signals or cancels each batch some batches later."""

    def start(number):
        cluster.client.send(f"/Script/r{number}/start", program(number))

    def decide(number):
        action = "cancel" if ending(number) == "cancelled" else "signal.go"
        cluster.client.call(f"Script/r{number}/{action}")

    def has_begun(number):
        return cluster.client.send(f"/Script/r{number}", None)["operations"] > 1

    batches = [range(first, first + BATCH) for first in range(1, RUNS, BATCH)]
    with ThreadPoolExecutor(8) as pool:
        for at, batch in enumerate(batches):
            calls = [pool.submit(decide, it) for it in (batches[at - 3] if at >= 3 else [])]
            calls += [pool.submit(start, it) for it in batch]
            calls[-BATCH // 2].result()
            cluster.kill_some(at)
            for made in calls:
                made.result()
            if at == 2:
                eventually(lambda: all(map(has_begun, batches[0])))
                cluster.deploy("v2")
            if at == 4:
                eventually(lambda: "blocked" in cluster.statuses().values())
                cluster.deploy("v3")
        list(pool.map(decide, (number for batch in batches[-3:] for number in batch)))


def check_steps(events, is_undone):
    steps = [it["name"] for it in events if it["event"] == "step"]
    assert "renamed" not in steps
    for order in ORDERS:
        positions = [order.index(name) for name in steps if name in order]
        assert positions == sorted(positions), "a recorded step ran again"
    assert len({it["key"] for it in events if it["event"] == "step"}) == len(set(steps))
    undone = {it["name"] for it in events if it["event"] == "undo"}
    assert undone >= {"first", "left"} & set(steps) if is_undone else not undone


def test_every_run_finishes_and_nothing_is_applied_twice(tmp_path):
    build(LANGUAGES)
    with Cluster(tmp_path) as cluster:
        cluster.begin(os.environ.get("DATABASE", "postgres"))
        drive(cluster)
        cluster.wait_for_all()
        client = cluster.client
        statuses = cluster.statuses()
        ledgers = (client.send(f"/Ledger/l{at}/entries", None) for at in range(LEDGERS))
        applied = collections.Counter(amount for ledger in ledgers for amount in ledger)
        events = collections.defaultdict(list)
        for event in cluster.events():
            events[event["run"]].append(event)

        assert set(applied.values()) == {1}
        for number in range(1, RUNS + 1):
            status = ending(number)
            assert statuses[f"r{number}"] == status
            check_steps(events[f"r{number}"], status != "completed")
            assert applied[-number] == (0 if status == "completed" else applied[number])
            assert status == "cancelled" or applied[number] == applied[RUNS + number] == 1
        assert client.send("/Script/r1/result", None)[-1] == 1
        with pytest.raises(CallError, match="DECLINED"):
            client.send("/Script/r3/result", None)
        assert client.run("dead-letters", "list")["items"] == []
        eventually(lambda: not any(key.startswith("$limit/") for key in client.states("Script")))
        steps = [(key, it["name"], it["event"]) for key, own in events.items() for it in own]
        print(f"{len(statuses)} runs, {len(set(steps))} steps, {len(steps)} attempts")


def test_steps_outlive_restarts_a_join_and_the_death_of_the_leader(tmp_path):
    def nodes():
        return cluster.client.run("cluster", "status")["nodes"]

    def is_balanced():
        owned = [node["shardsOwned"] for node in nodes()]
        return len(owned) == len(cluster.nodes) and min(owned) > 0

    build(LANGUAGES)
    with Cluster(tmp_path) as cluster:
        cluster.begin("postgres")
        eventually(is_balanced)
        keys = [f"r{number}" for number in range(200)]
        for key in keys:
            long = step("a", ms=30_000, until="go", attempts=1, timeout_ms=DAY, value=key)
            cluster.client.send(f"/Script/{key}/start", [long])
        eventually(lambda: len(cluster.events("step")) == len(keys))
        for node in cluster.nodes:
            cluster.stop_node(node)
            cluster.launch(node)
            eventually(is_balanced)
        cluster.nodes.append(Node(tmp_path / "joined"))
        cluster.launch(cluster.nodes[-1])
        eventually(is_balanced)
        leader = next(it["address"] for it in nodes() if it["role"] == "leader")
        kill_tree(next(it.process for it in cluster.nodes if it.address == leader))
        (tmp_path / "go").touch()
        assert [cluster.client.call(f"Script/{it}/result") for it in keys] == [[it] for it in keys]
        assert len(cluster.events("step")) == len(keys)
        assert not cluster.events("aborted")
