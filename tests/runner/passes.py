"""A cache of successful suite runs ("passes") and their input hashes, outside the repository."""

import json
import os
from dataclasses import asdict, dataclass
from pathlib import Path

# The number of successful runs that are kept per suite. Keeping older runs avoids running a suite
# again after a revert or a branch switch.
PASSES_MAX = 32


@dataclass(frozen=True)
class Pass:
    """A successful run of a suite."""

    input_hash: str
    finished_at: float
    seconds: float


class PassCache:
    """One JSON file per suite. A missing or damaged file means that no pass is recorded."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def passes(self, suite: str) -> list[Pass]:
        """The recorded passes, oldest first."""
        try:
            return [
                Pass(str(entry["input_hash"]), float(entry["finished_at"]), float(entry["seconds"]))
                for entry in json.loads((self._folder / f"{suite}.json").read_bytes())
            ]
        except OSError, ValueError, KeyError, TypeError:
            return []

    def record(self, suite: str, new: Pass) -> None:
        self._write(suite, [*self._except(suite, new.input_hash), new][-PASSES_MAX:])

    def revoke(self, suite: str, input_hash: str) -> None:
        """Forgets the successful run with this input hash, so that a failed suite runs again."""
        self._write(suite, self._except(suite, input_hash))

    def _except(self, suite: str, input_hash: str) -> list[Pass]:
        return [old for old in self.passes(suite) if old.input_hash != input_hash]

    def _write(self, suite: str, passes: list[Pass]) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        partial = self._folder / f"{suite}.{os.getpid()}.partial"
        partial.write_text(json.dumps([asdict(entry) for entry in passes], indent=1))
        partial.replace(self._folder / f"{suite}.json")
