"""Runs the programs of docs/agents.md."""

import asyncio
import importlib
import os
import re
import sys
from pathlib import Path

import pytest
from pydantic_ai import Tool

from callboard.testing import TestNode
from support import TIMEOUT, Script, durable

pytestmark = pytest.mark.anyio

PAGE = (Path(__file__).parents[2] / "docs/agents.md").read_text()
EXAMPLE = re.compile(r"<!-- example: (\w+\.py) -->\n```python\n(.*?)```", re.DOTALL)
RESULT = '{"refund":"refunded"}'


@pytest.mark.parametrize("calls", [1, 2])
async def test_the_client_approves_each_refund(
    node: TestNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, calls: int
) -> None:
    for name, code in EXAMPLE.findall(PAGE):
        (tmp_path / name).write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    host = importlib.import_module("support_agent")
    if calls == 2:
        refunds = [(key, "refund", {"order": 7}) for key in "xy"]
        tool = Tool(host.refund, requires_approval=True)
        monkeypatch.setattr(host, "agent", durable(Script(refunds, [RESULT]), tool))
    await node.deploy(host.answer, host.replies)
    client = await asyncio.create_subprocess_exec(
        *(sys.executable, tmp_path / "ask_support.py"),
        env=os.environ | {"CALLBOARD_SERVER": node.server},
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        printed, _ = await asyncio.wait_for(client.communicate(), TIMEOUT)
    finally:
        if client.returncode is None:
            client.kill()
    assert printed.decode() == RESULT + "\n"
