"""The rows that compare variants in interleaved rounds."""

import argparse
import sys
import time
from collections import defaultdict
from statistics import median

import tells
from load import Load, Sample, generate
from report import row, spread
from systems import (
    PYTHON,
    PYTHON_WORKERS,
    RESTATE_SETTINGS,
    TELLS,
    TYPESCRIPT,
    Build,
    Callboard,
    Host,
    Restate,
    System,
)

# The rows of one host share a started system.
LOADS = {
    TYPESCRIPT: {
        "http-typescript-256": Load("http", 256),
        "http-typescript-1": Load("http", 1),
        "stream-typescript-256": Load("stream", 256),
    },
    PYTHON: {
        "stream-python-256": Load("stream", 256),
        "http-python-256": Load("http", 256),
        "http-python-1": Load("http", 1),
    },
    PYTHON_WORKERS: {"stream-python-workers-256": Load("stream", 256)},
}
HOST_OF_ROW = {name: host for host, loads in LOADS.items() for name in loads} | {"tells": TELLS}
RESTATE_ROWS = {name for name, load in LOADS[TYPESCRIPT].items() if load.mode == "http"}
# Rows whose rate is also reported relative to another row of the same variant.
REFERENCE_ROWS = {
    "stream-python-workers-256": "stream-python-256",
    tells.SHORT: tells.CALLS,
    tells.LONG: tells.SHORT,
    tells.MANY: tells.LONG,
}
# The variant that is compared with all others.
MEASURED = "callboard"

# A build of Callboard, or the name of Restate's settings.
Variant = Build | str
# The sample of each round, by row and variant.
Results = dict[str, dict[str, list[Sample]]]


def sample_rows(variant: Variant, host: Host, args: argparse.Namespace) -> dict[str, Sample]:
    names = [name for name in HOST_OF_ROW if name in args.only and HOST_OF_ROW[name] == host]
    system: System
    if isinstance(variant, Build):
        system = Callboard(variant, host)
        if host == TELLS:
            with system:
                samples = tells.sample(system, args)
            with Callboard(variant, host) as fresh:
                return samples | tells.sample_many_senders(fresh, args)
    elif names := [name for name in names if name in RESTATE_ROWS]:
        system = Restate(RESTATE_SETTINGS[variant])
    else:
        return {}
    with system:
        samples = {it: generate(system, LOADS[host][it], args.warmup, args.seconds) for it in names}
        system.check_counters()
    return samples


def measure(variants: dict[str, Variant], hosts: list[Host], args: argparse.Namespace) -> None:
    results: Results = defaultdict(lambda: defaultdict(list))
    try:
        for number in range(1, args.rounds + 1):
            started = time.monotonic()
            for host in hosts:
                # Only one system runs at a time, so its background work cannot slow another.
                for label in variants if number % 2 else reversed(variants):
                    for name, sample in sample_rows(variants[label], host, args).items():
                        results[name][label].append(sample)
                        print(f"{name}, {label}: {sample.rate:,.0f}/s", file=sys.stderr)
            print(f"round {number} took {time.monotonic() - started:.0f} s", file=sys.stderr)
    except BaseException:
        row("The run has failed, so these results are incomplete.")
        raise
    finally:
        for name, samples in results.items():
            row(name)
            for label in samples:
                report(results, name, label)


def rates(samples: list[Sample]) -> list[float]:
    return [it.rate for it in samples]


def latencies(samples: list[Sample], percentile: str) -> list[float]:
    return [it.latency_ms[percentile] for it in samples]


def ratio(numerators: list[float], denominators: list[float]) -> str:
    # After a failure, the last round can lack one of the two.
    return spread([a / b for a, b in zip(numerators, denominators, strict=False)], "times")


def report(results: Results, name: str, label: str) -> None:
    samples = results[name][label]
    row(f"  {label}", spread(rates(samples), "calls/s", 0))
    for percentile in samples[0].latency_ms:
        row(f"    {percentile}", spread(latencies(samples, percentile), "ms"))
    cpu = [
        f"{process} {median(it.cpu_us_per_call(process) for it in samples):,.0f} us"
        for process in samples[0].cpu_seconds
    ]
    row("    CPU per call", ", ".join(cpu))
    if (reference := REFERENCE_ROWS.get(name, "")) in results:
        title = f"    rate over {reference.removeprefix('tells: ')}"
        row(title, ratio(rates(samples), rates(results[reference][label])))
    if label != MEASURED and (measured := results[name].get(MEASURED)):
        row(f"    rate, {MEASURED} over {label}", ratio(rates(measured), rates(samples)))
        if samples[0].latency_ms:
            p50 = ratio(latencies(measured, "p50"), latencies(samples, "p50"))
            row(f"    p50, {MEASURED} over {label}", p50)
