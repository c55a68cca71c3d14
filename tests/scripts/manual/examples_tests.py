"""Extracts the Python examples in docs/ into one directory, and runs their tests and commands."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from .sources import ROOT

EXAMPLE = re.compile(r"<!-- example: (\w+\.py) -->\n```python\n(.*?)```", re.DOTALL)


def extract(folder: Path) -> None:
    for page in (ROOT / "docs").glob("*.md"):
        for name, code in EXAMPLE.findall(page.read_text(encoding="utf-8")):
            (folder / name).write_text(code, encoding="utf-8")


def test_the_examples_pass_the_tests_that_the_manual_shows(tmp_path: Path) -> None:
    extract(tmp_path)
    # pytest also fails if it finds no test.
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, check=True)


def test_the_commands_of_the_workflow_tutorial_work(tmp_path: Path) -> None:
    extract(tmp_path)
    story = [ROOT / "tests/scripts/readme_story.py", ROOT / "docs/workflow-tutorial.md"]
    script = subprocess.check_output([sys.executable, *story, "workflow"], text=True)
    (tmp_path / "callboard").symlink_to(
        os.environ.get("CALLBOARD", ROOT / "target/debug/callboard")
    )
    path = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]])
    node = ["callboard", "dev", "--ephemeral", "--port=0", "--admin-port=0", "--"]
    env = os.environ | {"PATH": path}
    process = subprocess.Popen(
        [*node, "bash", "-c", script], cwd=tmp_path, env=env, process_group=0
    )
    try:
        assert process.wait() == 0
    finally:
        # The script leaves its host running.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
