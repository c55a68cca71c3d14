"""Runs the host and the commands of each page, and compares the replies that the page shows."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from processes import CALLBOARD, ROOT, TIMEOUT

PAGES = [
    *("queries", "search", "projections", "actor-log"),
    *("call-history", "mcp", "resumable-streams"),
]


@pytest.mark.parametrize("page", PAGES)
def test_the_commands_of_a_page_work(app, page):
    text = (ROOT / f"docs/{page}.md").read_text(encoding="utf-8")
    [address] = app.start(MCP__ENABLED="true").addresses
    app.run_host("-c", re.search(r"<!-- host -->\n```python\n(.*?)```", text, re.DOTALL)[1])
    path = f"{Path(CALLBOARD).parent}:{os.environ['PATH']}"
    env = os.environ | {"CALLBOARD_SERVER": address, "PATH": path, "no_proxy": "127.0.0.1"}
    blocks = re.findall(r"```sh\n(.*?)```\n(?:\n```json\n(.*?)```)?", text, re.DOTALL)
    assert blocks
    for commands, shown in blocks:
        script = commands.replace("localhost:7070", address)
        output = subprocess.check_output(["sh", "-ec", script], env=env, text=True, timeout=TIMEOUT)
        assert not shown or json.loads(output.splitlines()[-1]) == json.loads(shown)
