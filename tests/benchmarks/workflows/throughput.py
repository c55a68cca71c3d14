"""The rows that run five steps under load."""

import argparse
import sys
import time
import traceback
from collections import defaultdict
from dataclasses import dataclass
from statistics import median

from load import generate
from report import row, spread
from systems import SYSTEMS, Baseline, Callboard, System
from usage import CpuMeter


@dataclass
class Row:
    in_flight: int
    # A request that only Callboard's host serves.
    path: str | None = None


YIELDING = "/v1/default/FiveYielding/{id}/run"
ROWS = {
    "five-256": Row(256),
    "five-1": Row(1),
    "yielding-256": Row(256, YIELDING),
    "yielding-1": Row(1, YIELDING),
}


@dataclass
class Sample:
    rate: float
    p50_ms: float
    p99_ms: float
    cpu_ms_per_run: dict[str, float]


def sample(system: System, spec: Row, args: argparse.Namespace) -> Sample:
    path = spec.path or system.path
    if args.warmup:
        generate(system.port, path, spec.in_flight, args.warmup)
    meter = CpuMeter(system.pids)
    generator_before = time.process_time()
    load = generate(system.port, path, spec.in_flight, args.seconds)
    generator = time.process_time() - generator_before
    cpu = meter.seconds()
    cpu["load generator"] = generator
    runs = len(load.latencies)
    return Sample(
        rate=runs / load.seconds,
        p50_ms=median(load.latencies) * 1e3,
        p99_ms=sorted(load.latencies)[runs * 99 // 100] * 1e3,
        cpu_ms_per_run={name: seconds * 1e3 / runs for name, seconds in cpu.items()},
    )


def sample_rows(kind: type[System], args: argparse.Namespace) -> dict[str, Sample]:
    has_all_rows = kind in (Callboard, Baseline)
    names = [it for it in ROWS if it in args.only and (has_all_rows or not ROWS[it].path)]
    samples = {}
    if names:
        # Only one system runs at a time, so its background work cannot slow another.
        with kind() as system:
            for name in names:
                samples[name] = sample(system, ROWS[name], args)
                print(f"{name}, {kind.label}: {samples[name].rate:,.0f}/s", file=sys.stderr)
    return samples


def measure(args: argparse.Namespace) -> list[str]:
    """Returns the systems that have failed. They are left out of the results."""
    results: dict[str, dict[type[System], list[Sample]]] = defaultdict(lambda: defaultdict(list))
    kinds = [SYSTEMS[name] for name in args.systems]
    for number in range(args.rounds):
        for kind in kinds[::-1] if number % 2 else kinds.copy():
            try:
                for name, result in sample_rows(kind, args).items():
                    results[name][kind].append(result)
            except AssertionError, OSError:
                traceback.print_exc()
                kinds.remove(kind)
    for name, systems in results.items():
        row(name)
        report({kind: samples for kind, samples in systems.items() if kind in kinds})
    return [name for name in args.systems if SYSTEMS[name] not in kinds]


def report(systems: dict[type[System], list[Sample]]) -> None:
    ours = [kind for kind in systems if issubclass(kind, Callboard) and kind is not Baseline]
    for kind, samples in systems.items():
        row(f"  {kind.label}", spread([it.rate for it in samples], "runs/s", 1))
        p50 = median(it.p50_ms for it in samples)
        p99 = median(it.p99_ms for it in samples)
        row("    latency", f"p50 {p50:,.1f} ms, p99 {p99:,.1f} ms")
        cpu = [
            f"{name} {median(it.cpu_ms_per_run[name] for it in samples):.2f} ms"
            for name in samples[0].cpu_ms_per_run
        ]
        row("    CPU per run", ", ".join(cpu))
        if kind in ours:
            continue
        for own in ours:
            ratios = [a.rate / b.rate for a, b in zip(systems[own], samples, strict=True)]
            row(f"    rate of {own.label}", spread(ratios, "times"))
