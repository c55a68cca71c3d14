"""Tracks the input files of suites: hashes them, dates them, and finds files with no suite."""

import hashlib
import os
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path

from .manifest import Job

_TOOLCHAIN = (("rustc", "-V"), ("node", "-v"), ("python3", "-V"), ("javac", "-version"))


class Repository:
    """A git working tree. Includes modified and untracked files, but not ignored files."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def files(self, pathspecs: Iterable[str] = ()) -> list[str]:
        """Returns the files that match any of the git pathspecs. Without any, returns all files."""
        listing = self._git("ls-files", "-z", "-co", "--exclude-standard", "--", *pathspecs)
        # git still lists a deleted file until the deletion is staged.
        return sorted({path for path in listing.split("\0") if (self.root / path).is_file()})

    def input_hash(self, suite: Job, context: str) -> str:
        """Hashes the suite's definition, its input files and `context`.

        A recorded success of the suite is valid only while this hash stays the same.
        """
        definition = (suite.commands, suite.inputs, suite.packages, suite.rust_filters)
        digest = hashlib.sha256(repr((definition, context)).encode())
        for path in self.files(suite.inputs):
            file = self.root / path
            content = hashlib.sha256(file.read_bytes()).hexdigest()
            digest.update(repr((path, os.access(file, os.X_OK), content)).encode())
        return digest.hexdigest()

    def commits_since_change(self, suite: Job) -> int:
        """Returns the number of commits since an input file of the suite last changed.

        Returns -1 if an input file has uncommitted changes.
        """
        if self._git("status", "--porcelain", "--", *suite.inputs):
            return -1
        commit = self._git("log", "-1", "--format=%H", "--", *suite.inputs).strip()
        return int(self._git("rev-list", "--count", f"{commit}..HEAD"))

    def ownership_problems(self, suites: Iterable[Job]) -> list[str]:
        """Lists files that belong to no suite, and input paths that match no file."""
        problems = []
        owned: set[str] = set()
        for pathspec in dict.fromkeys(path for suite in suites for path in suite.inputs):
            matches = self.files([pathspec])
            owned.update(matches)
            if not matches:
                problems.append(f"the input path {pathspec} matches no file; correct or remove it")
        return problems + [
            f"{path} belongs to no suite; add it to the inputs of the suite that tests it"
            for path in self.files()
            if path not in owned
        ]

    def _git(self, *arguments: str) -> str:
        return os.fsdecode(subprocess.check_output(["git", *arguments], cwd=self.root))


def context(environment: Mapping[str, str]) -> str:
    """Returns the tool versions and environment variables that can affect a suite's result.

    They are part of the input hash. For example, a short run with CALLBOARD_CHAOS_MINUTES=0.1 must
    not count as a successful run of the full suite.
    """
    variables = [
        f"{name}={value}"
        for name, value in sorted(environment.items())
        if name.startswith("CALLBOARD_") and name != "CALLBOARD_CACHE"
    ]
    return "\n".join([*map(_version, _TOOLCHAIN), *variables])


def _version(command: tuple[str, ...]) -> str:
    try:
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout
    except FileNotFoundError:
        return f"no {command[0]}"
