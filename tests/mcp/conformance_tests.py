"""Runs MCP's conformance suite, and accounts for every check that fails."""

import json
import subprocess
from pathlib import Path

import pytest

HERE = Path(__file__).parent
#: The optional features that the endpoint does not offer, each with parts of the ids of its checks.
NOT_OFFERED = {
    "resources": ["resources-"],
    "prompts and completion": ["prompts-", "completion-"],
    "results other than text and JSON": ["-image", "-audio", "-embedded-resource", "-mixed-"],
    "logs and progress": ["logging", "-with-progress", "no-log-without-loglevel"],
    "requests to the client": [
        *("elicitation", "sampling", "sep-2322-"),
        *("undeclared-capability", "missing-capability", "no-independent-requests"),
    ],
    # The suite wants tools with specific keywords, but the SDKs generate the schemas.
    "hand-written schemas": [
        *("json-schema-2020-12-tool-found", "sep-2243-server-no-xmcp-tool"),
        *("sep-2243-server-decode-base64", "-param-match", "-param-chars", "-param-mismatch"),
    ],
}


@pytest.mark.parametrize(
    ("revision", "passes"), [("2026-07-28", 86), ("2025-11-25", 37), ("2025-06-18", 31)]
)
def test_only_the_checks_of_features_that_are_not_offered_fail(app, revision, passes):
    [address] = app.start(MCP__ENABLED="true").addresses
    app.run_host(HERE / "fixtures.py")
    options = ["--suite", "all", "--spec-version", revision, "-o", app.folder / "results"]
    command = [HERE / "node_modules/.bin/conformance", "server", "--url", f"http://{address}/mcp"]
    subprocess.run([*command, *options], check=False, timeout=600)
    files = app.folder.glob("results/*/checks.json")
    checks = [check for file in files for check in json.loads(file.read_text())]
    excused = [part for parts in NOT_OFFERED.values() for part in parts]
    failed = (it for it in checks if it["status"] == "FAILURE")
    assert [it for it in failed if not any(part in it["id"] for part in excused)] == []
    assert sum(it["status"] == "SUCCESS" for it in checks) == passes
