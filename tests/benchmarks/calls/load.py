"""Runs `callboard-bench load` against a system."""

import json
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from systems import BENCH, System
from testbed import LOOPBACK
from usage import CpuMeter


@dataclass(frozen=True)
class Load:
    mode: str
    in_flight: int
    keys: int = 1_000


@dataclass
class Sample:
    calls: float
    seconds: float
    cpu_seconds: dict[str, float]
    latency_ms: dict[str, float] = field(default_factory=dict)

    @property
    def rate(self) -> float:
        return self.calls / self.seconds

    def cpu_us_per_call(self, process: str) -> float:
        return self.cpu_seconds[process] * 1e6 / max(self.calls, 1)


def read_event(generator: subprocess.Popen[bytes], name: str) -> dict[str, Any]:
    assert generator.stdout
    line = generator.stdout.readline()
    assert line, f"the load generator exited with status {generator.wait()}"
    event = json.loads(line)
    assert event["event"] == name, event
    return event


def generate(
    system: System,
    load: Load,
    warmup: float,
    seconds: int,
    watch: Callable[[dict[str, int]], None] = lambda _: None,
) -> Sample:
    """Fails if a call fails. `watch` runs during the measurement, and receives the process ids."""
    command = [BENCH, "load", f"--server={LOOPBACK}:{system.port}", *system.target]
    command += [f"--mode={load.mode}", f"--concurrency={load.in_flight}", f"--keys={load.keys}"]
    command += [f"--warmup={warmup * system.warmup_factor}", f"--seconds={seconds}"]
    command += ['--json={"amount":1}', "--ready-seconds=0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as generator:
        try:
            read_event(generator, "measuring")
            meter = CpuMeter(system.pids | {"load generator": generator.pid})
            watch(meter.pids)
            read_event(generator, "measured")
            cpu = meter.seconds()
            report = read_event(generator, "done")
        finally:
            generator.kill()
    assert not report["errors"], f"calls have failed: {report['error_kinds']}"
    system.acknowledged += report["acknowledged"]
    latency = {name: report[f"{name}_us"] / 1e3 for name in ("p50", "p99")}
    return Sample(report["calls"], report["seconds"], cpu, latency)
