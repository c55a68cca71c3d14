"""Restarts and kills the nodes of a cluster under load from three SDKs. No call may fail.

Each worker hosts one counter type, and calls all three types once it reads a line of input. The
action `swap` stores a number and returns the previous one, so a call that is lost, runs twice or
overtakes another changes a reply. A worker prints one JSON line for each batch of pipelined calls,
with the fields `type`, `expected`, `replies` and `ms`.
"""

import argparse
import json
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from cluster import Cluster, wait_until

TYPES = ("python", "typescript", "java")
# The number of batches of calls that must complete for each actor type between two faults.
BATCHES_BETWEEN_FAULTS = 8
FAILURES_SHOWN = 10


class Worker:
    def __init__(self, name: str, command: str, env: dict[str, str], folder: Path) -> None:
        self.name = name
        self.batches: Counter[str] = Counter()
        self.calls = 0
        self.slowest_ms = 0.0
        self.failures: list[str] = []
        with (folder / f"{name}.log").open("w") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(
                shlex.split(command), env=env, stdin=pipe, stdout=pipe, stderr=log, bufsize=0
            )
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            batch = json.loads(line)
            pairs = zip(batch["expected"], batch["replies"], strict=True)
            self.failures += [f"{batch['type']}: {got}, not {n}" for n, got in pairs if got != n]
            self.calls += len(batch["replies"])
            self.slowest_ms = max(self.slowest_ms, batch["ms"])
            self.batches[batch["type"]] += 1

    def start_load(self) -> None:
        assert self.process.stdin
        self.process.stdin.write(b"\n")

    def wait_for_progress(self) -> None:
        goal = {name: self.batches[name] + BATCHES_BETWEEN_FAULTS for name in TYPES}
        wait_until(
            f"the {self.name} client makes progress",
            lambda: all(self.batches[name] >= count for name, count in goal.items()),
        )


def run(options: argparse.Namespace, folder: Path, stack: ExitStack) -> list[Worker]:
    cluster = Cluster(folder, options.store)
    for node in cluster.nodes:
        stack.callback(node.kill)
    for node in cluster.nodes:
        cluster.wait_until_tolerant(node)
    env = cluster.env | {
        "CALLBOARD_SERVER": ",".join(node.gateway for node in cluster.nodes),
        "CALLBOARD_TOKEN": cluster.create_key("host"),
        "CALLER_TOKEN": cluster.create_key("caller"),
    }
    workers = [Worker(name, getattr(options, name), env, folder) for name in TYPES]
    for worker in workers:
        stack.callback(worker.process.kill)
    wait_until(
        "the types are registered",
        lambda: len(cluster.ask(cluster.nodes[0], "types", "list").get("items", [])) == len(TYPES),
    )
    for worker in workers:
        worker.start_load()
    restarts = [(node, node.stop) for node in cluster.nodes] * options.rolling_restarts
    kills = [(node, node.kill) for node in (cluster.nodes * options.kills)[: options.kills]]
    for node, end in restarts + kills:
        for worker in workers:
            worker.wait_for_progress()
        end()
        # Keep one of the nodes down until its shards have moved. The other nodes restart
        # immediately, to cover a restart before the lease expires.
        if node is cluster.nodes[1]:
            workers[0].wait_for_progress()
        node.start()
        cluster.wait_until_tolerant(node)
    for worker in workers:
        worker.wait_for_progress()
    return workers


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--store", required=True, help="the URL of an empty database")
    parser.add_argument("--rolling-restarts", type=int, default=20, help="each restarts all nodes")
    parser.add_argument("--kills", type=int, default=20)
    for name in TYPES:
        parser.add_argument(f"--{name}", required=True, help="the command of that worker")
    folder = Path(tempfile.mkdtemp(prefix="callboard-restarts-"))
    failed = True
    try:
        with ExitStack() as stack:
            workers = run(parser.parse_args(), folder, stack)
        for it in workers:
            result = f"{it.calls} calls, {len(it.failures)} failed, slowest {it.slowest_ms:.0f} ms"
            lines = [f"{it.name}: {result}", *it.failures[:FAILURES_SHOWN]]
            sys.stdout.write("\n".join(lines) + "\n")
        failed = any(worker.failures for worker in workers)
    finally:
        if failed:
            sys.stderr.write(f"the logs are in {folder}\n")
        else:
            shutil.rmtree(folder)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
