"""`callboard workflows`, `callboard types check`, and the other commands on workflows."""

import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import processes
from language_hosts import build, host_command
from processes import CALLBOARD, ROOT, TIMEOUT, Node, eventually, kill_tree, request
from programs import (
    DAY,
    THROW,
    call,
    child,
    fail,
    limit,
    op,
    parallel,
    signal,
    sleep,
    step,
    version,
)
from script_app import App, EphemeralNode

PROTOBUF_HOST = """
import asyncio
from callboard import Workflow, serve, workflow
from google.protobuf.wrappers_pb2 import StringValue

@workflow(name="Shout")
async def shout(wf: Workflow, text: StringValue) -> StringValue:
    return await wf.step("a", lambda: StringValue(value=text.value.upper()), returns=StringValue)

asyncio.run(serve(shout))
"""


def command(app, *arguments, code=0, env=None):
    result = processes.run("--server", app.node.address, *arguments, env=env)
    assert result.returncode == code, result.stdout + result.stderr
    return result


def describe(run):
    return command(run.app, "workflows", "describe", run.actor).stdout


def listed(app, *arguments):
    return command(app, "workflows", "list", "-o", "name", *arguments).stdout.split()


def start_host(app, workflow, source):
    env = os.environ | {"CALLBOARD_SERVER": app.node.address}
    app.callback(kill_tree, subprocess.Popen([sys.executable, "-c", source], env=env))
    eventually(lambda: workflow in app.node.run("types", "list"))


def test_start_waits_beyond_the_timeout_and_keeps_numbers_exact(app):
    number = 2**70 + 1
    program = json.dumps([sleep("nap", 3000), step("a", value=number)])
    started = app.cli("workflows", "start", "Script", "-d", program, "--wait", "--timeout", "2s")
    assert (started["created"], started["result"]) == (True, [None, number])
    assert not app.cli("workflows", "start", started["run"], "-d", program)["created"]
    described = app.cli("workflows", "describe", started["run"], "--tail", 1)
    assert described["input"] == json.loads(program)
    assert [it["value"] for it in described["timeline"]] == [number]


@pytest.mark.parametrize(
    ("instruction", "text"),
    [
        (fail("SOLD_OUT"), "SOLD_OUT"),
        (THROW, "blocked"),
        (step("slow", until="never", timeout_ms=100, attempts=1), "STEP_TIMED_OUT"),
    ],
)
def test_start_stops_waiting_at_the_error_of_the_run(app, instruction, text):
    arguments = [app.run().actor, "-d", json.dumps([instruction]), "--wait", "-o", "json"]
    assert text in command(app, "workflows", "start", *arguments, code=8).stderr


def test_signal_fork_cancel_and_terminate(app, key):
    run = app.start(step("a", undo={}), signal("go"), signal("end")).waits("go")
    for _ in range(2):
        app.cli("workflows", "signal", run.actor, "go", "-d", "-7", "--key", key)
    assert [it["value"] for it in run.journal() if it["event"] == "signal"] == [{"json": -7}]
    fork = app.run()
    assert app.cli("workflows", "fork", run.actor, fork.id, "--before", "a")["name"] == fork.actor
    app.cli("workflows", "terminate", fork.waits("go").actor)
    app.cli("workflows", "cancel", run.actor, "--reason", "sold\n\x1b[2K")
    fork.reaches("terminated")
    run.reaches("cancelled")
    assert (run.names("undo"), fork.names("undo")) == (["a"], [])
    assert r"sold\n\u{1b}[2K" in describe(run)


@pytest.mark.parametrize(
    ("line", "code", "text"),
    [
        ("describe Script/nope", 3, "never started"),
        ("describe Script", 2, "WORKFLOW/ID"),
        ("describe Script/$limit/k", 2, "not a run"),
        ("signal Script/nope go", 3, "UNKNOWN_RUN"),
        ("cancel Ledger/a", 2, "not a workflow"),
        ("list nope", 3, "nope"),
        ("list --cursor x", 2, "cursor"),
        ("retry Script", 2, "--status"),
        ("retry Script/a --status failed", 2, "--status"),
    ],
)
def test_mistakes_are_explained(app, line, code, text):
    assert text in command(app, "workflows", *line.split(), code=code).stderr


def test_describe_explains_waits_and_blocks(app, key):
    flaky = step("flaky", throws=9, attempts=9, pause_ms=DAY)
    waiting = app.start(parallel([flaky], [child("c", sleep("nap", DAY), id=key)]))
    text = describe(waiting.waits("flaky", "retrying").waits("c"))
    assert re.search(r"step flaky: attempt 1 failed; next attempt at 2.*\nlast error: .*boom", text)
    assert f"child c (Script/{key})" in text
    assert "no host" not in text
    assert waiting.actor in describe(app.run(key).waits("nap"))
    crashed = app.start(THROW)
    crashed.blocked()
    assert re.search(r"exception: .*boom\nstack trace: +Traceback", describe(crashed))
    changed = app.start(version(v1=[step("old")], v2=[step("new")]), signal("go")).suspends("go")
    app.deploy()
    changed.signal("go")
    assert "no host is connected" in describe(changed)
    app.deploy("v2")
    changed.blocked()
    assert re.search(r"recorded: +old\nrequested: +new", describe(changed))


def test_protobuf_values_are_shown_as_json(app):
    start_host(app, "Shout", PROTOBUF_HOST)
    assert app.cli("workflows", "start", "Shout/s", "-d", '"hi"', "--wait")["result"] == "HI"
    described = app.cli("workflows", "describe", "Shout/s")
    assert [it["value"] for it in described["timeline"]] == ["hi", "HI"]
    assert described["result"] == "HI"


def test_list_merges_and_pages_workflows_without_limiters(own, tmp_path):
    own.use(EphemeralNode())
    state = own.start().reaches("completed")
    own.cli("purge", "--type", "Script", "--key", listed(own)[0].split("/")[1], "--yes")
    # An import gives several runs the same start time.
    tied = [(workflow, key) for key in "cba" for workflow in ["Script", "Brief"]]
    lines = [json.dumps({"type": workflow, "key": key, "state": state}) for workflow, key in tied]
    (tmp_path / "runs").write_text("\n".join(lines))
    own.cli("import", tmp_path / "runs")
    newest = own.start(limit("slot", "k", concurrency=1), signal("go")).waits("go")
    expected = [newest.actor, *map("/".join, tied)]
    assert listed(own) == listed(own, "--all", "--page-size", 1) == expected
    cursor = own.cli("workflows", "list", "--page-size", 2)["nextCursor"]
    assert listed(own, "--cursor", cursor) == expected[2:]
    assert listed(own, "Brief") == expected[2::2]
    assert listed(own, "--status", "running,failed") == [newest.actor]


def test_watch_follows_a_run(app):
    words = ["--server", app.node.address, "workflows", "list", "--watch", "-o", "jsonl"]
    watch = subprocess.Popen(["timeout", str(TIMEOUT), CALLBOARD, *words], stdout=subprocess.PIPE)
    app.callback(kill_tree, watch)
    pages = ({it["id"]: it["status"] for it in json.loads(line)["items"]} for line in watch.stdout)
    next(pages)
    run = app.start(signal("go"))
    assert any(page.get(run.id) == "running" for page in pages)
    run.signal("go")
    assert any(page.get(run.id) == "completed" for page in pages)


def test_retry_takes_one_run_or_all_of_a_status(own):
    own.use(EphemeralNode())
    code = version(v1=[step("a", fail="DOWN")], v2=[step("a", value=1)])
    runs = [own.start(code) for _ in range(3)]
    for run in [*runs, own.start(step("b", undo={}), code)]:
        run.reaches("failed")
    own.deploy("v2")
    own.cli("workflows", "retry", runs[0].actor)
    done = own.cli("workflows", "retry", "Script", "--status", "failed")
    assert (done["retried"], done["skipped"]) == (2, 1)
    assert [run.result() for run in runs] == [[[1]]] * 3


def test_types_and_schedules_know_workflows(app):
    assert re.search(r"Script +workflow", app.node.run("types", "list"))
    assert "$execute" not in app.node.run("types", "describe", "Script")

    def notes(line):
        arguments = ["schedule", "create", "s", "--replace", "--paused", *line.split()]
        return command(app, *arguments).stderr

    for line in ["signal.any --every 1h", "startNew --every 1h", "start --in 1h"]:
        assert "warning" not in notes(f"Script/a {line}")
    assert "has no action" in notes("Brief/a signal.any --every 1h")
    assert "startNew" in notes("Script/a start --every 1h")
    assert "startNew" in notes("Script/a run --cron @daily")


@pytest.mark.parametrize("is_active", [False, True])
def test_a_run_with_large_entries_is_exported_purged_and_imported(app, tmp_path, key, is_active):
    steps = [step(name, bytes=1_048_000) for name in "abc"]
    last = step("last", until=key) if is_active else sleep("last", DAY)
    run = app.start(*steps, last, fail("END")).waits("last")
    if not is_active:
        run.suspends("last")
    timeline = app.cli("workflows", "describe", run.actor)["timeline"]
    assert len(timeline) == 4
    app.cli("export", tmp_path / "runs", "--key", run.id)
    app.cli("purge", "--key", run.id, "--yes")
    assert run.actor not in listed(app)
    app.cli("import", tmp_path / "runs")
    assert app.cli("workflows", "describe", run.actor)["timeline"][:4] == timeline
    app.release(key)
    app.node.advance(DAY)
    assert run.failure() == "END"
    (tmp_path / "actors").write_text((tmp_path / "runs").read_text().replace("Script", "Ledger"))
    assert "exceeds the limit" in command(app, "import", tmp_path / "actors", code=2).stderr


@pytest.mark.parametrize("host", os.environ.get("LANGUAGES", "python,http,go").split(","))
def test_check_names_the_runs_that_would_block_and_runs_nothing(host, tmp_path):
    build([host])
    with App(tmp_path, host) as app:
        app.use(Node(tmp_path / "data"))
        change = version(v1=[step("old")], v2=[step("new")])
        app.start(change).result()
        renamed = app.start(change, signal("go")).waits("go")
        crashing = app.start(version(v1=[], v2=[THROW]), signal("go")).waits("go")
        app.start(step("a", until="never")).logs("a")
        app.start(step("a", undo={"until": "never"}), fail("NO")).logs("a", "undo")
        timed = parallel([signal("go")], [sleep("due", DAY)])
        added = app.start(version(v1=[signal("go")], v2=[timed])).suspends("go")
        slot = limit("slot", "k", concurrency=99)
        status = {"op": "status", "value": "paid"}
        for _ in range(20):
            work = [slot, call("c", "Ledger/k/add"), op("release", "slot"), status]
            app.start(*work, signal("go"), change).waits("go")
        book = version(v1=[step("a", undo={})], v2=[step("a")])
        booked = app.start(book, signal("go")).waits("go")
        app.deploy()
        app.start(step("first"))
        events = (tmp_path / "events").read_text()

        def check(host_version, code):
            env = {"CALLBOARD_HOST_VERSION": host_version, "SCRIPT_DIRECTORY": str(tmp_path)}
            arguments = ["types", "check", "Script", "-o", "json", "--", *host_command(host)]
            return command(app, *arguments, code=code, env=env)

        unchanged = check("v1", 0).stderr
        assert "can continue the 27 unfinished runs" in unchanged
        assert "would get" not in unchanged
        assert "reconnecting" not in unchanged
        changed = check("v2", 1)
        assert f"{added.actor} would get OPERATION_ADDED" in changed.stderr
        assert f"{booked.actor} would get UNDO_REMOVED" in changed.stderr
        blocked = {it["run"]: it for it in json.loads(changed.stdout)["items"]}
        assert blocked.keys() == {renamed.actor, crashing.actor}
        assert [blocked[renamed.actor][it] for it in ["recorded", "requested"]] == ["old", "new"]
        assert "boom" in blocked[crashing.actor]["message"]
        assert (tmp_path / "events").read_text() == events
        assert len(app.ledger("k")) == 20
        assert renamed.state()["status"] == "running"


def test_check_accepts_an_actor_type_of_a_program_with_workflows(app, key):
    app.node.call(f"Ledger/{key}/add", 1)
    program = [sys.executable, Path(__file__).with_name("targets.py")]
    assert "can read" in command(app, "types", "check", "Ledger", "--", *program).stderr


def test_the_commands_of_the_manual_work(app, tmp_path):
    text = (ROOT / "docs/workflow-operations.md").read_text(encoding="utf-8")
    source = re.search(r"<!-- host -->\n```python\n(.*?)```", text, re.DOTALL)[1]
    (tmp_path / "expense.py").write_text(source)
    start_host(app, "Expense", source)
    path = f"{Path(CALLBOARD).parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    env = os.environ | {"CALLBOARD_SERVER": app.node.address, "PATH": path}
    blocks = re.findall(r"```sh\n(.*?)```\n(?:\n```json\n(.*?)```)?", text, re.DOTALL)
    assert any(shown for _, shown in blocks)
    for script, shown in blocks:
        shell = ["sh", "-ec", script]
        output = subprocess.check_output(shell, env=env, cwd=tmp_path, text=True, timeout=TIMEOUT)
        assert output.endswith(shown)


def test_a_list_during_the_first_registration_does_not_advise_an_index(tmp_path):
    body = json.dumps({"sql": "SELECT _key FROM Script WHERE status = 'running'"}).encode()
    reasons = set()

    def list_until_registered(node):
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            code, reply = request(f"http://{node.address}/v1/default:query", body)
            if code == 200:
                return
            reasons.add(json.loads(reply)["details"][0]["reason"])
        pytest.fail(f"the query has kept failing with {reasons}")

    with App(tmp_path) as fresh, ThreadPoolExecutor() as pool:
        node = EphemeralNode()
        lists = [pool.submit(list_until_registered, node) for _ in range(4)]
        fresh.use(node)
        for each in lists:
            each.result()
    assert "INDEX_REQUIRED" not in reasons
