"""The rows for long, wide and waiting runs, on Callboard with SQLite."""

import argparse
import contextlib
import json
import sqlite3
import time
from collections.abc import Callable
from statistics import median
from typing import Any

from processes import eventually, request
from report import row, spread
from systems import Callboard
from testbed import LOOPBACK
from tools import output
from usage import resident_bytes

WINDOW = 100
FAN_OUT = 1_000
SIGNALS_PER_ROUND = 40
WARMUP_SLEEPERS = 10_000


def wait_for_signal_operation(system: Callboard, run: str) -> None:
    def is_waiting() -> bool:
        return any(it["name"] == "go" for it in system.node.call(f"{run}/status")["waiting"])

    eventually(is_waiting)


def wait_until_unloaded(system: Callboard) -> None:
    # A large backlog may take longer than one timeout, so only a lack of progress fails.
    while active := system.active_actors():
        eventually(lambda: system.active_actors() <= active * 0.9)


def start_chain(system: Callboard, key: str, steps: int) -> str:
    """Returns a run that has finished its steps, and waits for a signal."""
    run = f"Chain/{key}"
    system.node.call(f"{run}/start", steps)
    wait_for_signal_operation(system, run)
    return run


def finish_chain(system: Callboard, run: str, steps: int) -> dict[str, Any]:
    # The host's process.hrtime reads the same clock.
    system.node.call(f"{run}/signal.go", time.monotonic() * 1e3)
    result = system.node.call(f"{run}/result")
    assert result["value"] == steps, result["value"]
    assert len(result["stepTimes"]) == steps, "a step did not run exactly once"
    return result


def resume_chains(system: Callboard, count: int, steps: int) -> list[float]:
    """Returns the milliseconds from a signal to the next step, for runs that are only stored."""
    runs = [start_chain(system, f"stored-{number}", steps) for number in range(count)]
    wait_until_unloaded(system)
    results = [finish_chain(system, run, steps) for run in runs]
    assert all(it["executions"] > 1 for it in results), "a run was not replayed"
    return [it["signalMs"] for it in results]


def long_run(system: Callboard, args: argparse.Namespace) -> None:
    early = []
    late = []
    for number in range(args.rounds + 1):
        run = f"Chain/{number}"
        system.node.call(f"{run}/start", args.steps)
        times = finish_chain(system, run, args.steps)["stepTimes"]
        durations = [times[step] - times[step - 1] for step in range(10, args.steps)]
        if number > 0:
            early.append(median(durations[:WINDOW]))
            late.append(median(durations[-WINDOW:]))
    row("  step 10", spread(early, "ms", 3))
    row(f"  step {args.steps:,}", spread(late, "ms", 3))
    row("  ratio", spread([a / b for a, b in zip(late, early, strict=True)], "times"))


def replay(system: Callboard, args: argparse.Namespace) -> None:
    delays = resume_chains(system, args.rounds + 1, args.steps)
    row(f"  {args.steps:,} steps", spread(delays[1:], "ms", 0))


def fan_out(system: Callboard, args: argparse.Namespace) -> None:
    for workflow, label in (("ParallelSteps", "steps"), ("ParallelChildren", "children")):
        durations = []
        for number in range(args.rounds + 1):
            started = time.monotonic()
            result = system.node.call(f"{workflow}/{number}/run", FAN_OUT)
            durations.append((time.monotonic() - started) * 1e3)
            assert result == list(range(1, FAN_OUT + 1)), result
        row(f"  {FAN_OUT:,} {label}", spread(durations[1:], "ms", 0))


def signal(system: Callboard, args: argparse.Namespace) -> None:
    count = (args.rounds + 1) * SIGNALS_PER_ROUND
    results = [finish_chain(system, start_chain(system, str(it), 1), 1) for it in range(count)]
    recent = [it["signalMs"] for it in results[SIGNALS_PER_ROUND:]]
    row("  to a run that has just begun to wait", spread(recent, "ms"))
    stored = resume_chains(system, count, 1)[SIGNALS_PER_ROUND:]
    row("  to a run that is only stored", spread(stored, "ms"))


def sizes(system: Callboard) -> dict[str, int]:
    host = json.loads(request(f"http://{LOOPBACK}:{system.host_port}")[1])
    # The file's size would omit the pages that are still in the write-ahead log.
    query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
    uri = f"file:{system.folder}/data/store.db?mode=ro"
    with contextlib.closing(sqlite3.connect(uri, uri=True)) as store:
        stored = store.execute(query).fetchone()[0]
    return {
        "node, resident": resident_bytes(system.pids["node"]),
        "host, resident": host["rss"],
        "host, live heap": host["heapUsed"],
        "store": stored,
    }


def sleepers(system: Callboard, args: argparse.Namespace) -> None:
    def start(prefix: str, count: int) -> float:
        script = system.folder / "hosts/sleepers.mjs"
        seconds = float(output("node", script, "start", system.node.address, prefix, count))
        wait_until_unloaded(system)
        return count / seconds

    start("warm", min(WARMUP_SLEEPERS, args.sleepers))
    before = sizes(system)
    row(f"  start of {args.sleepers:,} runs", f"{start('run', args.sleepers):,.0f} runs/s")
    for name, size in sizes(system).items():
        each = (size - before[name]) / args.sleepers
        total = f"{before[name] / 2**20:,.1f} to {size / 2**20:,.1f} MiB"
        row(f"  {name}", f"{total}, {each:,.0f} bytes per run")
    # Reading a status loads the run, so this check comes last.
    script = system.folder / "hosts/sleepers.mjs"
    output("node", script, "check", system.node.address, "run", args.sleepers)


ROWS: dict[str, Callable[[Callboard, argparse.Namespace], None]] = {
    "long-run": long_run,
    "replay": replay,
    "fan-out": fan_out,
    "signal": signal,
    "sleepers": sleepers,
}


def measure(args: argparse.Namespace) -> None:
    for name, run in ROWS.items():
        if name in args.only and "callboard" in args.systems:
            row(name)
            with Callboard() as system:
                run(system, args)
