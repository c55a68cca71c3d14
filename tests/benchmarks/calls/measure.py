"""Measures durable calls and tells with the SDKs, and Restate. See tests/benchmarks/README.md."""

import argparse
from pathlib import Path

import million_keys
import restate_server
import rounds
from options import add_list, require_disk, require_program
from processes import CALLBOARD, ROOT
from report import row
from sdk_packages import installed
from systems import BENCH, RESTATE_SETTINGS, RUST, TYPESCRIPT, Build, Callboard

LONG_RUN_HOSTS = {"typescript": TYPESCRIPT, "rust": RUST}


def build(text: str) -> Build:
    binary, _, checkout = text.partition(":")
    result = Build(str(Path(binary or CALLBOARD).resolve()), Path(checkout or ROOT).resolve())
    if not (result.checkout / "sdks").is_dir():
        raise argparse.ArgumentTypeError(f"{checkout} is not a checkout: it has no folder sdks")
    return result


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is less than 1")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add_list(parser, "--only", [*rounds.HOST_OF_ROW, million_keys.NAME])
    add_list(parser, "--systems", [rounds.MEASURED, *RESTATE_SETTINGS])
    parser.set_defaults(systems=[rounds.MEASURED, "restate"])
    add = parser.add_argument
    pair = "BINARY:CHECKOUT"
    add("--build", type=build, default=":", metavar=pair, help="the node and the SDKs to measure")
    add("--baseline", type=build, action="append", default=[], metavar=pair, help="repeatable")
    add("--rounds", type=positive, default=5)
    add("--seconds", type=positive, default=5, help="the duration of a measurement")
    add("--warmup", type=float, default=3, help="the seconds of load before it")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)
    add = parser.add_argument_group("tells").add_argument
    add("--short-backlog", type=positive, default=2_000)
    add("--long-backlog", type=positive, default=200_000)
    add = parser.add_argument_group(million_keys.NAME).add_argument
    add("--minutes", type=positive, default=30)
    add("--minute-seconds", type=positive, default=60, help="shortens a minute, to try the row")
    add("--keys", type=positive, default=1_000_000)
    add("--host", choices=LONG_RUN_HOSTS, default="typescript")
    args = parser.parse_args()
    require_program(parser, BENCH, "CALLBOARD_BENCH")
    require_program(parser, args.build.binary, "CALLBOARD or --build")
    for baseline in args.baseline:
        require_program(parser, baseline.binary, "--baseline")
    require_disk(parser)
    if not rounds.RESTATE_ROWS.intersection(args.only):
        args.systems = [rounds.MEASURED]
    return args


def main() -> None:
    args = parse_arguments()
    hosts = list(dict.fromkeys(it for name, it in rounds.HOST_OF_ROW.items() if name in args.only))
    builds = {rounds.MEASURED: args.build} if rounds.MEASURED in args.systems else {}
    builds |= {f"baseline {number}": it for number, it in enumerate(args.baseline, 1)}
    restates = {name: name for name in args.systems if name in RESTATE_SETTINGS}
    has_long_run = million_keys.NAME in args.only and rounds.MEASURED in builds

    for it in builds.values():
        for host in hosts:
            installed(it.checkout, host.language)
    if restates and not args.isolated:
        restate_server.install()
        restate_server.restart_offline()

    for label, description in (builds | dict.fromkeys(restates, restate_server.LABEL)).items():
        row(label, str(description))
    if "tells" in args.only:
        row("backlogs", f"{args.short_backlog:,} and {args.long_backlog:,} tells")
    if hosts:
        rounds.measure({**builds, **restates}, hosts, args)
    if has_long_run:
        with Callboard(args.build, LONG_RUN_HOSTS[args.host]) as system:
            million_keys.measure(system, args)


if __name__ == "__main__":
    main()
