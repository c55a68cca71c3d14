"""Command-line options and checks that the suites share."""

import os
import tempfile
from argparse import ArgumentParser, ArgumentTypeError

from tools import output


def add_list(parser: ArgumentParser, flag: str, choices: list[str]) -> None:
    def names(text: str) -> list[str]:
        for name in text.split(","):
            if name not in choices:
                raise ArgumentTypeError(f"{name!r} is not one of {', '.join(choices)}")
        return text.split(",")

    parser.add_argument(flag, type=names, default=choices, help=f"some of {', '.join(choices)}")


def require_program(parser: ArgumentParser, path: str, setting: str) -> None:
    if not os.path.isfile(path) or not os.access(path, os.X_OK):
        parser.error(f"{path} is not a program: build it, or set {setting}")


def require_disk(parser: ArgumentParser) -> None:
    if output("stat", "--file-system", "--format=%T", tempfile.gettempdir()) == "tmpfs":
        parser.error("the temporary directory is in memory: set TMPDIR to a directory on a disk")
