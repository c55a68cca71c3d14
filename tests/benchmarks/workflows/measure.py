"""Measures workflows on Callboard, Restate, DBOS and Temporal. See tests/benchmarks/README.md."""

import argparse
import os
import sys
import tempfile

import scaling
import throughput
from processes import CALLBOARD
from systems import SYSTEMS, output


def add_list(parser: argparse.ArgumentParser, flag: str, choices: list[str]) -> None:
    def names(text: str) -> list[str]:
        for name in text.split(","):
            if name not in choices:
                raise argparse.ArgumentTypeError(f"{name!r} is not one of {', '.join(choices)}")
        return text.split(",")

    parser.add_argument(flag, type=names, default=choices, help=f"some of {', '.join(choices)}")


def restart_offline() -> None:
    """Runs this script again in a network namespace that has only loopback.

    Restate's server contacts GitHub even when its telemetry is off.
    """
    # PostgreSQL refuses to run as a user that is mapped to root.
    user = ["--map-current-user", "--keep-caps"] if os.getuid() else []
    loopback = ["sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    script = [sys.executable, *sys.argv, "--isolated"]
    os.execvp("unshare", ["unshare", "--net", *user, *loopback, *script])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add_list(parser, "--only", [*throughput.ROWS, *scaling.ROWS])
    add_list(parser, "--systems", list(SYSTEMS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10, help="the duration of a measurement")
    parser.add_argument("--warmup", type=float, default=10, help="the seconds of load before it")
    parser.add_argument("--steps", type=int, default=10_000, help="for long-run and replay")
    parser.add_argument("--sleepers", type=int, default=1_000_000)
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if not os.access(CALLBOARD, os.X_OK):
        parser.error(f"{CALLBOARD} is not a program: build it, or set CALLBOARD")
    if output("stat", "--file-system", "--format=%T", tempfile.gettempdir()) == "tmpfs":
        parser.error("the temporary directory is in memory: set TMPDIR to a directory on a disk")
    if not any(name in args.only for name, it in throughput.ROWS.items() if not it.path):
        args.systems = ["callboard"]
    if not args.isolated:
        for name in args.systems:
            SYSTEMS[name].install()
        if not all(name.startswith("callboard") for name in args.systems):
            restart_offline()
    failed = throughput.measure(args)
    scaling.measure(args)
    if failed:
        sys.exit(f"these systems could not be measured: {', '.join(failed)}")


if __name__ == "__main__":
    main()
