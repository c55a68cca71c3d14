"""The inputs of the reference pages: the repository's files, their comments, and the binary."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]

# The binary runs with only these environment variables. Otherwise the developer's settings, keys or
# terminal width would affect the generated pages.
ENVIRONMENT = {"COLUMNS": "100", "NO_COLOR": "1"}


class Fault(Exception):
    """A page cannot be generated, or is out of date."""


@dataclass(frozen=True)
class Sources:
    root: Path
    binary: Path

    def read(self, path: str) -> str:
        return (self.root / path).read_text(encoding="utf-8")

    def rust(self, *folders: str) -> dict[str, str]:
        """Returns the Rust sources under the directories, keyed by path and excluding tests."""
        found = (path for folder in folders for path in (self.root / folder).rglob("*.rs"))
        paths = sorted(path.relative_to(self.root).as_posix() for path in found)
        return {
            path: self.read(path).split("\n#[cfg(test)]\nmod tests {")[0]
            for path in paths
            if "/tests/" not in path and not path.endswith("/tests.rs")
        }

    def run(self, *arguments: str) -> str:
        """Runs the binary and returns its standard output."""
        try:
            done = subprocess.run(
                [self.binary, *arguments],
                env=ENVIRONMENT,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                encoding="utf-8",
                check=False,
            )
        except OSError as error:
            raise Fault(f"{error}; build the binary, or name it in CALLBOARD") from error
        if done.returncode != 0:
            raise Fault(f"`callboard {' '.join(arguments)}` failed: {done.stderr.strip()}")
        return done.stdout


def comment_above(text: str, offset: int, what: str, marker: str = "///") -> str:
    """Returns the comment above the line at `offset` as one line, skipping attributes."""
    said: list[str] = []
    for line in reversed(text[:offset].split("\n")[:-1]):
        line = line.strip()
        if line.startswith(marker):
            said.insert(0, line.removeprefix(marker))
        elif not line.startswith("#["):
            break
    return described(" ".join(said), what)


def described(description: str, what: str) -> str:
    """Returns the description as one line. Raises Fault if it is empty."""
    if not description.strip():
        raise Fault(f"{what} has no description; give it a comment")
    return " ".join(description.split())
