"""The command line of tests/run.py."""

import argparse
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from . import cargo_tests, inputs, junit, machine, manifest, report
from .driver import Driver
from .executor import Executor
from .inputs import Repository
from .manifest import Job, Manifest
from .passes import PassCache
from .results import Result, Status
from .scheduler import Budget
from .selection import Candidate, select

# A CI run is limited to 90 minutes. A heavy suite starts only if it is expected to finish within
# CI_START_MINUTES_MAX. A suite that is still running after CI_RUN_MINUTES_MAX is assumed to hang.
# It is stopped and fails, which leaves CI time to report the results.
CI_START_MINUTES_MAX = 70
CI_RUN_MINUTES_MAX = 85

_MANIFEST = Path("tests/suites.toml")


def main(root: Path) -> int:
    """Runs the command in `sys.argv` on the repository at `root`. Returns the exit code."""
    arguments = _parser().parse_args()
    os.chdir(root)
    # Install a handler for SIGINT too, because a shell starts background jobs with SIGINT ignored.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    # Make CARGO_TARGET_DIR absolute, because suite commands use it after changing directory.
    target = Path(os.environ.get("CARGO_TARGET_DIR") or "target").absolute()
    os.environ["CARGO_TARGET_DIR"] = str(target)
    try:
        return _dispatch(arguments, manifest.parse(_MANIFEST.read_text("utf-8")), target / "suites")
    except manifest.ManifestError as error:
        print(f"error: {_MANIFEST}: {error}", file=sys.stderr)
    except (cargo_tests.FilterError, subprocess.CalledProcessError) as error:
        print(f"error: {error}", file=sys.stderr)
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        return 128 + signal.SIGINT
    return 2


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=f"Run the test suites of {_MANIFEST}.")
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")
    for name, text in (("verify", "run the static checks"), ("core", "run the core suites")):
        command = commands.add_parser(name, help=f"{text}, or the named suites")
        command.add_argument("suites", nargs="*", metavar="SUITE")
    commands.add_parser("all", help="run the static checks, the core and the heavy suites")
    due = commands.add_parser(
        "due", help="run the heavy suites that are due and fit into CI's time"
    )
    due.add_argument("--elapsed", type=float, default=0, help="seconds that CI has already used")
    commands.add_parser("list", help="list the suites, and show which are due")
    commands.add_parser("check-inputs", help="check that every file belongs to a suite")
    total = commands.add_parser("total", help="print the combined results of earlier runs")
    total.add_argument(
        "runs", nargs="+", choices=("verify", "core", "all", "due"), help="their commands"
    )
    cargo = commands.add_parser("cargo-tests", help="run the Rust tests of one filter")
    cargo.add_argument("filter", help="a key of [rust_filters]")
    cargo.add_argument("words", nargs="*", help="run only tests whose ids contain one of these")
    return parser


def _dispatch(arguments: argparse.Namespace, suites: Manifest, output: Path) -> int:
    match arguments.command:
        case "cargo-tests":
            cases = cargo_tests.run(suites.rust_filters, arguments.filter, arguments.words)
            result = Result(arguments.filter, cases)
            if reports := os.environ.get("CALLBOARD_REPORTS"):
                junit.write(Path(reports, f"cargo-{os.getpid()}.xml"), [result])
            return _conclude([result])
        case "check-inputs":
            problems = Repository(Path.cwd()).ownership_problems(suites.suites.values())
            for problem in problems:
                print(f"error: {_MANIFEST}: {problem}", file=sys.stderr)
            return 1 if problems else 0
        case "total":
            return _conclude([result for run in arguments.runs for result in _load(output, run)])
        case "list":
            _print_list(suites)
            return 0
        case _:
            return _run_suites(arguments, suites, output)


def _run_suites(arguments: argparse.Namespace, suites: Manifest, output: Path) -> int:
    started = time.monotonic()
    saved = output / f"{arguments.command}.xml"
    saved.unlink(missing_ok=True)
    calibration = machine.calibration_seconds()
    slowdown = calibration / suites.calibration_seconds
    context = inputs.context(os.environ)
    budget, stop_at = None, math.inf
    if arguments.command == "due":
        ci_started = started - arguments.elapsed
        chosen = _choose_due(suites, context)
        budget = Budget(ci_started + 60 * CI_START_MINUTES_MAX, _estimates(suites, slowdown))
        stop_at = ci_started + 60 * CI_RUN_MINUTES_MAX
    elif arguments.command == "all":
        chosen = list(suites.suites.values())
    else:
        chosen = suites.named(arguments.suites) or suites.group(arguments.command)

    executor = Executor(output, slowdown, stop_at)
    results = Driver(suites, Repository(Path.cwd()), _cache(), executor, context).run(
        chosen, budget
    )
    output.mkdir(parents=True, exist_ok=True)
    junit.write(saved, results)
    print(
        f"\n{arguments.command}: {time.monotonic() - started:.0f} s on {machine.processors()} "
        f"processors, calibration {calibration:.1f} s. Logs and JUnit XML are in {output}"
    )
    for result in results:
        print(report.row(result))
    return _conclude(results)


def _choose_due(suites: Manifest, context: str) -> list[Job]:
    selection = select(_candidates(suites, context), time.time())
    for title, chosen in (
        ("Overdue, not passed for three days", selection.overdue),
        ("Due, latest change first", selection.due),
        ("Repeated if there is time, oldest pass first", selection.repeated),
        ("Not run, recently passed with the same inputs", selection.unchanged),
    ):
        print(f"{title}: {', '.join(suite.name for suite in chosen) or 'none'}")
    return selection.overdue + selection.due + selection.repeated


def _candidates(suites: Manifest, context: str) -> list[Candidate]:
    repository = Repository(Path.cwd())
    return [
        Candidate(
            suite,
            repository.input_hash(suite, context),
            repository.commits_since_change(suite),
            _cache().passes(suite.name),
        )
        for suite in suites.group("heavy")
    ]


def _estimates(suites: Manifest, slowdown: float) -> dict[str, float]:
    """Returns the expected duration of each job on this machine, in seconds.

    The manifest's times are increased on a slow machine. They are not reduced on a fast machine,
    because many suites spend most of their time waiting.
    """
    estimates = {}
    for job in (*suites.setups.values(), *suites.group("heavy")):
        passes = _cache().passes(job.name)
        scaled = job.expected_seconds * max(slowdown, 1.0)
        # Use the duration of the last successful run, but cap it. Otherwise, after one very long
        # run such as an hour of chaos testing, the suite would never fit CI's time budget again.
        estimates[job.name] = min(passes[-1].seconds, 2 * scaled) if passes else scaled
    # CI has run the core suites already, so their setup steps have nothing left to do.
    return estimates | {step: 0.0 for suite in suites.group("core") for step in suite.setup}


def _cache() -> PassCache:
    """Returns the cache of successful suite runs. .ci/run must use the same directory."""
    user_cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return PassCache(Path(os.environ.get("CALLBOARD_CACHE") or user_cache / "callboard") / "passes")


def _print_list(suites: Manifest) -> None:
    selection = select(_candidates(suites, inputs.context(os.environ)), time.time())
    for suite in suites.suites.values():
        group = f"{suite.group}, due" if suite in selection.overdue + selection.due else suite.group
        print(f"{suite.name:<24}{group:<12}{suite.expected_seconds:4.0f} s  {suite.description}")


def _load(output: Path, run: str) -> list[Result]:
    path = output / f"{run}.xml"
    if not path.exists():
        return [Result.not_run(run, Status.FAILED, "the run ended without writing its results")]
    return junit.read_results(path)


def _conclude(results: Sequence[Result]) -> int:
    print(report.summary(results))
    return 1 if any(result.status is Status.FAILED for result in results) else 0
