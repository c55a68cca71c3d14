"""Extracts the Python examples in docs/ into one directory, and runs their tests."""

import re
import subprocess
import sys
from pathlib import Path

from .sources import ROOT

EXAMPLE = re.compile(r"<!-- example: (\w+\.py) -->\n```python\n(.*?)```", re.DOTALL)


def test_the_examples_pass_the_tests_that_the_manual_shows(tmp_path: Path) -> None:
    for page in (ROOT / "docs").glob("*.md"):
        for name, code in EXAMPLE.findall(page.read_text(encoding="utf-8")):
            (tmp_path / name).write_text(code, encoding="utf-8")
    # pytest also fails if it finds no test.
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, check=True)
