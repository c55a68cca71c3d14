"""Measures tells from one or many actors to one other, and a client's calls to one actor."""

import argparse
import itertools
import math

from load import Load, Sample, generate
from systems import Callboard
from testbed import post
from usage import CpuMeter

CALLS = "tells: a client's calls to one actor"
SHORT = "tells: short backlog"
LONG = "tells: long backlog"
MANY = "tells: many senders"
# Their first tells fit into the target's mailbox.
SENDERS = 500
# Below the node's TURN_OUTPUTS_MAX.
TELLS_PER_TURN = 1_000
# Below the timeout of the request that waits for the drain.
DRAIN_SECONDS_MAX = 100

_keys = itertools.count()


def drain(system: Callboard, size: int, seconds_max: int, senders: int = 1) -> Sample:
    """Stores a backlog from new senders to a new target, and times its delivery."""
    key = f"pair-{next(_keys)}"
    post(system.host_port, "/expect", size)
    per_turn = min(TELLS_PER_TURN, math.ceil(size / senders))
    for turn, sent in enumerate(range(0, size, per_turn)):
        argument = {"key": key, "count": min(per_turn, size - sent), "sender": turn % senders}
        system.call(f"Sender/{key}-{turn % senders}/enqueue", argument)
    meter = CpuMeter(system.pids)
    result = post(system.host_port, "/drain", seconds_max)
    cpu = meter.seconds()
    assert result["delivered"] > 1, f"the delivery did not start within {seconds_max} s"
    state = system.call(f"Counter/{key}/read")
    assert "error" not in state, state["error"]
    assert result["delivered"] <= state["total"] <= size, (result, state)
    # The time starts at the first tell.
    return Sample(result["delivered"] - 1, result["seconds"], cpu)


def drain_repeatedly(system: Callboard, size: int, seconds: float) -> Sample:
    total = Sample(0, 0, dict.fromkeys(system.pids, 0.0))
    while total.seconds < seconds:
        part = drain(system, size, DRAIN_SECONDS_MAX)
        assert part.calls + 1 == size, f"{size:,} tells took more than {DRAIN_SECONDS_MAX} s"
        total.calls += part.calls
        total.seconds += part.seconds
        for name, spent in part.cpu_seconds.items():
            total.cpu_seconds[name] += spent
    return total


def sample(system: Callboard, args: argparse.Namespace) -> dict[str, Sample]:
    calls = generate(system, Load("stream", 256, keys=1), args.warmup, args.seconds)
    system.check_counters()
    drain_repeatedly(system, args.short_backlog, args.warmup / 3)
    short = drain_repeatedly(system, args.short_backlog, args.seconds)
    # This comes last, because the rest of the backlog keeps the system busy.
    long = drain(system, args.long_backlog, min(args.seconds, DRAIN_SECONDS_MAX))
    return {CALLS: calls, SHORT: short, LONG: long}


def sample_many_senders(system: Callboard, args: argparse.Namespace) -> dict[str, Sample]:
    drain_repeatedly(system, args.short_backlog, args.warmup / 3)
    return {MANY: drain(system, args.long_backlog, min(args.seconds, DRAIN_SECONDS_MAX), SENDERS)}
