"""Runs commands, and installs packages into the target directory."""

import subprocess
from pathlib import Path

from processes import TARGET

TOOLS = TARGET.resolve() / "tools"


def output(*command: object) -> str:
    return subprocess.check_output(list(map(str, command)), text=True).strip()


def npm_install(folder: Path, *packages: str) -> None:
    # npm writes this file last.
    if not (folder / "package-lock.json").exists():
        folder.mkdir(parents=True, exist_ok=True)
        output("npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit", *packages)
