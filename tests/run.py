#!/usr/bin/env python3
"""Runs the test suites of tests/suites.toml. `tests/run.py --help` lists the commands."""

import io
import sys
from pathlib import Path

if __name__ == "__main__":
    if sys.version_info < (3, 15):  # noqa: UP036 (the message is for older interpreters)
        sys.exit(
            f"The test runner needs Python 3.15 or newer, but this is {sys.version.split()[0]}."
        )
    sys.dont_write_bytecode = True
    # Progress must appear at once in CI's log, which is not a terminal.
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True, errors="backslashreplace")

    from runner.cli import main

    sys.exit(main(Path(__file__).resolve().parent.parent))
