"""The files that suites depend on: their hash, their age, and which belong to no suite."""

import hashlib
import os
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path

from .manifest import Job

_TOOLCHAIN = (("rustc", "-V"), ("node", "-v"), ("python3", "-V"), ("javac", "-version"))


class Repository:
    """A working tree. Uncommitted and new files count, and ignored files do not."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def files(self, pathspecs: Iterable[str] = ()) -> list[str]:
        """The files that match any of the git pathspecs, or all files if there is none."""
        listing = self._git("ls-files", "-z", "-co", "--exclude-standard", "--", *pathspecs)
        # git still lists a deleted file until the deletion is staged.
        return sorted({path for path in listing.split("\0") if (self.root / path).is_file()})

    def input_hash(self, suite: Job, context: str) -> str:
        """Hashes everything that a pass of the suite is valid for."""
        definition = (suite.commands, suite.inputs, suite.packages, suite.rust_filters)
        digest = hashlib.sha256(repr((definition, context)).encode())
        for path in self.files(suite.inputs):
            file = self.root / path
            content = hashlib.sha256(file.read_bytes()).hexdigest()
            digest.update(repr((path, os.access(file, os.X_OK), content)).encode())
        return digest.hexdigest()

    def commits_since_change(self, suite: Job) -> int:
        """The number of commits after the last change to an input; -1 if it is uncommitted."""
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
    """Returns the inputs of a pass other than files: tool versions, and variables that change
    tests.

    A pass with CALLBOARD_CHAOS_MINUTES=0.1 must not count as a pass of the full suite.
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
