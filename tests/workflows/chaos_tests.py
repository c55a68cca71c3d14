"""A thousand runs on three nodes, while processes are killed and two new versions are deployed."""

import collections
import json
import os
import random
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deployment import CallError, Deployment
from language_hosts import build, host_command
from processes import eventually, kill_tree
from programs import DAY, call, child, fail, op, parallel, race, signal, sleep, step, version
from script_app import FINISHED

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


class Cluster(Deployment):
    def begin(self, database):
        (self.folder / "events").touch()
        self.use_database(database)
        self.start(3)
        self.targets = self.run_host(Path(__file__).with_name("targets.py"))
        self.hosts = {}
        self.deploy("v1")

    def start_script(self, language):
        name = uuid.uuid4().hex
        env = {
            "CALLBOARD_SERVER": ",".join(self.client.addresses),
            "CALLBOARD_HOST_NAME": name,
            "CALLBOARD_HOST_VERSION": self.version,
            "SCRIPT_DIRECTORY": str(self.folder),
        }
        self.hosts[language] = self.spawn(*host_command(language), env=env)
        eventually(lambda: any(it["name"] == name and it["types"] for it in self.sessions()))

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
            node.process.terminate()
            assert node.process.wait(timeout=120) == 0
        for process in victims:
            kill_tree(process)
        # Every other time, wait until the other nodes have taken over the shards.
        for run in range(1, 20 if number % 2 else 0):
            self.client.call(f"Script/r{run}/status")
        self.launch(node)
        self.start_script(language)
        if self.targets in victims:
            self.targets = self.run_host(Path(__file__).with_name("targets.py"))

    def statuses(self):
        rows = self.client.rows("SELECT _key, status FROM Script WHERE status >= ''")
        return {row["key"]: row["status"] for row in rows}

    def wait_for_all(self):
        """Fails if no run finishes for three minutes."""
        fewest = None
        while left := [key for key, it in self.statuses().items() if it not in FINISHED]:
            if fewest is None or len(left) < fewest:
                fewest = len(left)
                deadline = time.monotonic() + 180
            assert time.monotonic() < deadline, self.client.send(f"/Script/{left[0]}", None)
            time.sleep(1)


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
        for event in map(json.loads, (tmp_path / "events").read_text().splitlines()):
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


def test_a_shard_move_waits_longer_for_a_step_that_cannot_be_repeated(tmp_path):
    def events(kind):
        lines = (tmp_path / "events").read_text().split("\n")[:-1]
        return [it["run"] for it in map(json.loads, lines) if it["event"] == kind]

    def is_balanced():
        nodes = cluster.client.run("cluster", "status")["nodes"]
        owned = [node["shardsOwned"] for node in nodes]
        return max(owned) - min(owned) < 10 and not any(node["shardsLeaving"] for node in nodes)

    build(LANGUAGES)
    with Cluster(tmp_path) as cluster:
        cluster.begin("postgres")
        eventually(is_balanced)
        runs = {f"r{number}": 1 + number % 2 for number in range(40)}
        for key, attempts in runs.items():
            cluster.client.send(f"/Script/{key}/start", [step("a", until="go", attempts=attempts)])
        eventually(lambda: set(events("step")) == runs.keys())
        cluster.nodes[0].process.terminate()
        eventually(lambda: events("aborted"))
        (tmp_path / "go").touch()
        assert [cluster.client.send(f"/Script/{key}/result", None) for key in runs] == [[None]] * 40
        assert {runs[key] for key in events("aborted")} == {2}
