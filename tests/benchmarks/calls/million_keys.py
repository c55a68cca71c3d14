"""One long run over many keys, which shows whether the rate and the store's size level off."""

import argparse
import contextlib
import time
from pathlib import Path

from load import Load, Sample, generate
from processes import is_running
from report import row
from systems import Callboard
from usage import CpuMeter, resident_bytes

NAME = "million-keys"
HEADINGS = ["minute", "calls/s", "node us", "host us", "load us", "node MiB", "data MiB"]


def directory_bytes(folder: Path) -> int:
    size = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            size += path.stat().st_size
    return size


def print_columns(columns: list[str]) -> None:
    row("".join(f"{it:>10}" for it in columns))


def measure(system: Callboard, args: argparse.Namespace) -> None:
    minutes: list[Sample] = []

    def watch(pids: dict[str, int]) -> None:
        started = time.monotonic()
        for minute in range(1, args.minutes + 1):
            before = system.completed_calls()
            began = time.monotonic()
            meter = CpuMeter(pids)
            time.sleep(max(0, started + minute * args.minute_seconds - time.monotonic()))
            calls = system.completed_calls() - before
            sample = Sample(calls, time.monotonic() - began, meter.seconds())
            assert is_running(pids["host"]), f"the host exited in minute {minute}"
            minutes.append(sample)
            cpu = [f"{sample.cpu_us_per_call(name):.1f}" for name in pids]
            sizes = [resident_bytes(pids["node"]), directory_bytes(system.data)]
            mib = [f"{size >> 20:,}" for size in sizes]
            print_columns([str(minute), f"{sample.rate:,.0f}", *cpu, *mib])

    row(NAME, f"{args.keys:,} keys, {system.host.language} host, CPU time per call")
    print_columns(HEADINGS)
    generate(system, Load("stream", 256, args.keys), 0, args.minutes * args.minute_seconds, watch)
    if args.minutes > 2:
        second, last = minutes[1], minutes[-1]
        row(f"  minute {args.minutes} over minute 2")
        row("    rate", f"{last.rate / second.rate:.2f} times")
        for name in last.cpu_seconds:
            if early := second.cpu_us_per_call(name):
                row(f"    CPU per call, {name}", f"{last.cpu_us_per_call(name) / early:.2f} times")
    system.check_counters()
