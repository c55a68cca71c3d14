"""Measures workflows on Callboard, Restate, DBOS and Temporal. See tests/benchmarks/README.md."""

import argparse
import sys

import scaling
import throughput
from options import add_list, require_disk, require_program
from processes import CALLBOARD
from restate_server import restart_offline
from systems import SYSTEMS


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
    require_program(parser, CALLBOARD, "CALLBOARD")
    require_disk(parser)
    if not any(name in args.only for name, it in throughput.ROWS.items() if not it.path):
        args.systems = ["callboard", *{"callboard-baseline"}.intersection(args.systems)]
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
