"""Random programs must do the same if no host runs while their events occur."""

import difflib
import itertools
import json
import os
import re
import time

import pytest

from outage_programs import PERIOD_TICKS, PERIODS, Program
from processes import eventually
from programs import HOUR
from script_app import FINISHED, LANGUAGES

FIRST_SEED = int(os.environ.get("FIRST_SEED", 0))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("SEEDS", 20)))
#: The time between two periods of the outage, in milliseconds.
GAP_MS = 1000 + 60 * len(SEEDS)


@pytest.fixture(scope="module", params=LANGUAGES)
def language(request):
    return request.param


def start(app, gap_ms, tick_ms):
    """Starts a run for each seed. Returns the periods' starts, and each run with its program."""
    now = app.node.advance(0)
    starts = [now + gap_ms * (period + 2) for period in range(PERIODS)]
    programs = [Program(seed, starts, tick_ms) for seed in SEEDS]
    runs = []
    for program in programs:
        runs.append(app.start(*program.instructions))
        # On a busy machine, all runs together can exceed the time for which the clock waits.
        app.node.advance(0)
    return starts, list(zip(runs, programs, strict=True))


def run_with_outage(app, gap_ms=GAP_MS):
    """Returns the runs, and for each the calls that arrived before each period."""
    offset = app.node.advance(0) - time.time() * 1000
    starts, started = start(app, gap_ms, tick_ms=1)
    app.deploy()
    if time.time() * 1000 + offset >= starts[0]:
        # A slow machine has passed the first deadlines before the outage began.
        assert gap_ms < 8 * GAP_MS
        for run, _ in started:
            app.node.post(f"{run.actor}/terminate", {})
        app.deploy("v1")
        return run_with_outage(app, 2 * gap_ms)
    calls = {run: program.calls() for run, program in started}
    for period, at in enumerate(starts):
        for run, own in calls.items():
            for action, argument in own[period]:
                app.node.post(f"{run.actor}/{action}", argument)
        eventually(lambda at=at: time.time() * 1000 + offset > at + 2 * PERIOD_TICKS)
    app.deploy("v1")
    return list(calls), [arrivals(run, starts) for run in calls]


def arrivals(run, starts):
    """Reads the calls from the journal, because a slow machine sends them late.

    Returns None if one has arrived among the deadlines.
    """
    periods = [[] for _ in range(PERIODS + 1)]
    for entry in run.journal():
        if entry["event"] not in ("signal", "cancelled"):
            continue
        if any(0 <= entry["at"] - at <= PERIOD_TICKS for at in starts):
            return None
        call = ("cancel", {})
        if entry["event"] == "signal":
            call = (f"signal.{entry['name']}", entry["value"]["json"])
        periods[sum(at < entry["at"] for at in starts)].append(call)
    return periods


def run_with_host(app, calls):
    """Makes each call only after the runs have reacted to all earlier events."""
    starts, started = start(app, HOUR, tick_ms=10_000)
    runs = [run for run, _ in started]
    for period in range(PERIODS + 1):
        for row in itertools.zip_longest(*(own[period] if own else [] for own in calls)):
            for run, call in zip(runs, row, strict=True):
                if call:
                    app.node.post(f"{run.actor}/{call[0]}", call[1])
            app.node.advance(0)
        if period < PERIODS:
            app.node.advance(starts[period] + HOUR // 2 - app.node.advance(0))
    return runs


def observed(run):
    """Returns the warnings of a finished run, and the notes of its last execution without times."""
    state = run.until(lambda state: state["status"] in FINISHED)
    notes = run.events("note")
    last = [it for it in notes if it["execution"] == notes[-1]["execution"]]
    lines = [f"{it['name']}: {json.dumps(it['value'])}" for it in last]
    # An outage does change the times that a function reads, and when it ends.
    # The warning for an overtaken signal compares the times at which waits began.
    expected = re.compile("has read a time|has overtaken the end")
    warnings = [
        it
        for it in state.get("warnings", [])
        if not expected.search(it["message"])
        and it["reason"] not in ("SIGNAL_OVERTAKEN", "SIGNAL_UNREAD")
    ]
    return [f"warnings: {warnings}", *(re.sub(r"\d{13}", "TIME", it) for it in lines)]


def test_random_programs_do_the_same_through_an_outage(app):
    interrupted, calls = run_with_outage(app)
    actual = [observed(run) for run in interrupted]
    expected = [observed(run) for run in run_with_host(app, calls)]
    compared = [at for at, own in enumerate(calls) if own]
    different = [at for at in compared if actual[at] != expected[at]]
    for at in different:
        print(f"seed {SEEDS[at]}: {calls[at]}")
        print(*difflib.unified_diff(expected[at], actual[at], "with a host", "outage"), sep="\n")
    assert [SEEDS[at] for at in different] == []
    assert len(compared) > len(SEEDS) / 2
