"""A small git repository with a copy of the real runner, CI scripts and Makefile."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
COPIED = ["Makefile", ".ci/run", ".ci/checkout", "tests/run.py", "tests/scripts/report.sh"]


class Project:
    def __init__(self, folder):
        self.root = folder / "clone"
        self.cache = folder / "cache"
        inherited = ("CALLBOARD", "CARGO_TARGET", "MAKE", "MFLAGS", "TIER", "GIT_")
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith(inherited)}
        self.environment["CALLBOARD_CACHE"] = str(self.cache)
        runner = [path.relative_to(ROOT) for path in ROOT.glob("tests/runner/*.py")]
        for path in [*COPIED, "tests/scripts/tools.sh", *runner]:
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, self.root / path)
        self.write(".gitignore", "target/\n")
        self.run("git", "init", "--quiet")

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def manifest(self, **suites):
        # Declare a very slow reference machine, so that the runner never scales up durations.
        lines = ["calibration_seconds = 1000"]
        for name, keys in suites.items():
            defaults = {"group": "heavy", "description": name, "command": "check it true"}
            times = {"inputs": ["Makefile"], "expected_seconds": 1, "timeout_seconds": 600}
            lines.append(f"[suites.{name}]")
            lines += [f"{k} = {json.dumps(v)}" for k, v in (defaults | times | keys).items()]
        self.write("tests/suites.toml", "\n".join(lines))

    def commit(self):
        self.run("git", "add", "--all")
        identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
        self.run("git", *identity, "-c", "commit.gpgsign=false", "commit", "--quiet", "-m", "x")

    def run(self, *command, code=0, **environment):
        done = subprocess.run(
            command,
            cwd=self.root,
            env=self.environment | environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert done.returncode == code, done.stdout
        return done.stdout

    def runner(self, *arguments, **options):
        return self.run("tests/run.py", *arguments, **options)


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)
