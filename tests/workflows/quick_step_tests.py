"""No node stores the start of a quick step. It must still run once while its host lives."""

import collections
import contextlib
import signal

import pytest

from language_hosts import build
from processes import eventually, kill_tree
from programs import op, parallel, step
from script_app import LANGUAGES, wait_seconds
from script_cluster import ScriptCluster

RUNS = 12
STEPS = 20_000
#: How long a new owner waits for the reports of hosts.
TAKEOVER_SECONDS = 2.5


def program(number):
    def loop(name):
        return [op("repeat", name, times=STEPS, do=[step("s", ms=number % 3)])]

    return [parallel(loop("a"), loop("b"))] if number % 2 else loop("a")


class Cluster(ScriptCluster):
    def begin(self, language):
        build([language])
        self.start()
        self.language = language
        self.hosts = [self.script_host(language) for _ in range(2)]
        for number in range(RUNS):
            self.client.send(f"/Script/{number}/start", program(number))
        self.await_progress()

    def counts(self):
        return collections.Counter(it["run"] for it in self.events("step"))

    def await_progress(self):
        before = self.counts()

        def have_continued():
            now = self.counts()
            return all(now[str(it)] > before[str(it)] + 2 for it in range(RUNS))

        eventually(have_continued)

    def check(self):
        """Returns the number of repeated steps. The run of each one must have a warning."""
        self.await_progress()
        starts = collections.Counter((it["run"], it["key"]) for it in self.events("step"))
        repeated = [run for (run, _), count in starts.items() if count > 1]

        def is_reported(run):
            warnings = self.client.call(f"Script/{run}/status")["warnings"]
            return any(it["reason"] == "STEP_REPEATED" for it in warnings)

        print(f"{self.language}: {len(starts)} steps, repeats in the runs {repeated}")
        for run in repeated:
            eventually(lambda run=run: is_reported(run))
        return len(repeated)


@contextlib.contextmanager
def frozen(*processes):
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


@pytest.fixture(params=LANGUAGES)
def cluster(tmp_path, request):
    with Cluster(tmp_path) as cluster:
        cluster.begin(request.param)
        yield cluster


def test_a_host_that_drains_while_its_node_is_busy_repeats_no_step(cluster):
    for _ in range(4):
        host = cluster.hosts.pop(0)
        # The node then finds the host's requests, its drain and its own timers all at once.
        with frozen(cluster.nodes[0].process):
            host.terminate()
            wait_seconds(0.5)
        host.wait(timeout=120)
        cluster.hosts.append(cluster.script_host(cluster.language))
        cluster.await_progress()
    assert cluster.check() == 0


@pytest.mark.parametrize("lateness", [0.3, 2 * TAKEOVER_SECONDS])
def test_a_host_that_reconnects_after_another_repeats_no_step_silently(cluster, lateness):
    node = cluster.nodes[0]
    early, late = cluster.hosts
    with frozen(late):
        with frozen(early):
            kill_tree(node.process)
            cluster.launch(node)
            wait_seconds(2 * TAKEOVER_SECONDS)
        eventually(cluster.sessions)
        wait_seconds(lateness)
    cluster.check()
