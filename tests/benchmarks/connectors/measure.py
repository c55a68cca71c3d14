"""Measures events from Kafka into actors, and prints each row of the table as a line of JSON."""

import argparse
import contextlib
import json
import random
import secrets
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import restate_server
from kafka_broker import Kafka, install
from processes import TIMEOUT, eventually
from services import Message
from systems import Callboard, Restate
from usage import CpuMeter, resident_bytes

Measured = Callboard | Restate
Watch = Callable[[int], None]

KEYS = 1000
PAYLOAD = json.dumps({"text": "x" * 88}).encode()
PUBLISH_CHUNK = 50_000
POLL_SECONDS = 0.05
ROUNDS = 3
IDLE_EVENTS = 200
RATIO_MIN = 0.7
IDLE_MS_MAX = 50
# Memory counts as flat if its peak in the second half is at most this multiple of the first half's.
GROWTH_MAX = 1.2


def row(name: str, measured: str, target: tuple[str, bool] | None = None) -> None:
    print(json.dumps({"name": name, "measured": measured, "target": target}), flush=True)
    print(f"  {name}: {measured}", file=sys.stderr)


def random_key() -> str:
    return f"k{random.randrange(KEYS)}"


def topic_with(kafka: Kafka, count: int) -> str:
    name = f"t{secrets.token_hex(5)}"
    kafka.create(name)
    for start in range(0, count, PUBLISH_CHUNK):
        size = min(PUBLISH_CHUNK, count - start)
        kafka.publish(name, (Message(random_key(), PAYLOAD) for _ in range(size)))
    return name


def applied_rate(
    system: Measured,
    load: contextlib.AbstractContextManager[None],
    count: int,
    watch: Watch = lambda _: None,
) -> float:
    """Runs a load. Returns the actions per second, from the first that is seen to the last."""
    last = system.tally()
    before = last["count"]
    first = None
    progress_at = time.monotonic()
    with load:
        while (applied := last["count"] - before) < count:
            assert time.monotonic() < progress_at + TIMEOUT, f"stalled at {applied} of {count}"
            watch(applied)
            time.sleep(POLL_SECONDS)
            if (tally := system.tally()) != last:
                first, last, progress_at = first or tally, tally, time.monotonic()
    assert first, "no action was applied"
    return (last["count"] - first["count"]) * 1000 / max(last["last_ms"] - first["last_ms"], 1)


def kafka_rate(system: Measured, count: int, **options: Watch) -> float:
    return applied_rate(system, system.reading(topic_with(system.kafka, count)), count, **options)


def idle_delays(system: Measured) -> tuple[float, float]:
    """Returns the median and the 99th percentile in milliseconds."""
    topic = topic_with(system.kafka, 0)
    delays = []
    producer = system.kafka.producer({"linger.ms": 0, "socket.nagle.disable": True})
    with system.reading(topic):
        count = system.tally()["count"] + KEYS
        system.kafka.publish(topic, [Message(f"k{n}", PAYLOAD) for n in range(KEYS)], producer)
        eventually(lambda: system.tally()["count"] >= count)
        for _ in range(IDLE_EVENTS):
            # A random pause keeps the events out of step with any timer.
            time.sleep(random.uniform(0.02, 0.1))
            produced_ms, count = time.time_ns() // 1_000_000, count + 1
            producer.produce(topic, PAYLOAD, random_key())
            # Polling earlier would compete with the event for the cores.
            time.sleep(POLL_SECONDS)
            tally = eventually(lambda count=count: (it := system.tally())["count"] >= count and it)
            delays.append(tally["last_ms"] - produced_ms)
    producer.flush(TIMEOUT)
    percentiles = statistics.quantiles(delays, n=100, method="inclusive")
    return percentiles[49], percentiles[98]


def spread(rates: Sequence[float]) -> str:
    return f"{statistics.median(rates):,.0f}/s ({min(rates):,.0f} to {max(rates):,.0f})"


def rate(kafka: Kafka, args: argparse.Namespace) -> None:
    with Callboard(kafka) as system:

        def both(count: int) -> tuple[float, float]:
            return applied_rate(system, system.telling(count), count), kafka_rate(system, count)

        both(args.events // 4)
        tells, events = zip(*(both(args.events) for _ in range(ROUNDS)), strict=True)
    ratio = statistics.median(events) / statistics.median(tells)
    row("tells between durable actors, applied", spread(tells))
    row("Kafka into 1,000 durable actors, applied", spread(events))
    row("  Kafka over tells", f"{ratio:.2f} x", (f"≥ {RATIO_MIN} x", ratio >= RATIO_MIN))


def idle(kafka: Kafka, _: argparse.Namespace) -> None:
    with Callboard(kafka) as system:
        p50, p99 = idle_delays(system)
    target = (f"p99 ≤ {IDLE_MS_MAX} ms", p99 <= IDLE_MS_MAX)
    row("idle Kafka event, produce to action", f"p50 {p50:.0f} ms, p99 {p99:.0f} ms", target)


def backlog(kafka: Kafka, args: argparse.Namespace) -> None:
    peaks: dict[str, dict[int, int]] = {"node": {}, "connector": {}}
    with Callboard(kafka) as system:

        def watch(applied: int) -> None:
            tenth = applied * 10 // args.backlog
            for name, sizes in peaks.items():
                mib = resident_bytes(getattr(system, name).process.pid) >> 20
                sizes[tenth] = max(sizes.get(tenth, 0), mib)

        drained = kafka_rate(system, args.backlog, watch=watch)
    row(f"backlog of {args.backlog:,} Kafka events", f"{drained:,.0f}/s")
    for name, sizes in peaks.items():
        is_flat = max(sizes.values()) <= GROWTH_MAX * max(sizes.get(it, 0) for it in range(5))
        series = " ".join(str(sizes.get(tenth, "-")) for tenth in range(10))
        row(f"  {name}'s MiB in each tenth", series, (f"≤ {GROWTH_MAX} x first half", is_flat))


def restate(kafka: Kafka, args: argparse.Namespace) -> None:
    with Restate(kafka) as system:
        kafka_rate(system, args.events // 4)
        p50, p99 = idle_delays(system)
        pids = {"server": system.pids["server"], "TypeScript handler": system.pids["host"]}
        meter = CpuMeter(pids)
        events = kafka_rate(system, args.events)
        row(f"{restate_server.LABEL}, Kafka into 1,000 objects", f"{events:,.0f}/s")
        for name, seconds in meter.seconds().items():
            mib = resident_bytes(pids[name]) >> 20
            row(f"  its {name}", f"{seconds * 1e6 / args.events:.0f} us CPU/event, {mib} MiB")
    row("  idle event, produce to handler", f"p50 {p50:.0f} ms, p99 {p99:.0f} ms")


def main() -> None:
    rows: dict[str, Callable[[Kafka, argparse.Namespace], None]] = {
        f"connectors-{it.__name__}": it for it in (rate, idle, backlog, restate)
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--events", type=int, required=True, help="the size of one run")
    parser.add_argument("--backlog", type=int, required=True, help="the size of the backlog")
    parser.add_argument("--data", type=Path, required=True, help="a new directory")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("rows", nargs="+", choices=rows)
    args = parser.parse_args()
    if "connectors-restate" in args.rows and not args.isolated:
        install()
        restate_server.install()
        restate_server.restart_offline()
    args.data.mkdir()
    with contextlib.closing(Kafka(args.data.resolve())) as kafka:
        kafka.start()
        for name in args.rows:
            rows[name](kafka, args)


if __name__ == "__main__":
    main()
