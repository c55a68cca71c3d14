"""Runs that release 0.2.0 has stored continue.

To write the archive, run this file with that release's binary and its copy of tests/workflows.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from processes import ROOT, Node
from programs import (
    catch,
    caught,
    child,
    fail,
    limit,
    op,
    parallel,
    race,
    scope,
    shielded,
    signal,
    step,
    version,
)
from script_app import App

ARCHIVE = ROOT / "tests/tests/it/upgrade/7e54996e-workflows.tar.gz"
SLOT = limit("slot", "k", concurrency=1)
GO = signal("go")
PROGRAMS = {
    "holder": [SLOT, GO, version(v1=[], v2=[op("release", "slot")]), signal("end")],
    "queued": [SLOT],
    "saga": [step("a", value=1, undo={}), op("patched", "p", new=[], old=[]), GO, fail("NO")],
    "race": [signal("begin"), race("r", a=[signal("a")], b=[signal("b")]), GO, signal("b")],
    "refused": [catch(signal("never")), catch(step("a")), shielded(GO, step("cleanup"))],
    "parent": [parallel([child("c", GO, id="child")], [catch(step("a", fail="NO"))])],
    "running": [scope("s", step("a", until="upgraded", value=1))],
}


def test_the_unfinished_runs_of_7e54996e_continue(own, tmp_path):
    subprocess.run(["tar", "-xzf", ARCHIVE, "-C", tmp_path], check=True)
    own.release("upgraded")
    own.use(Node(tmp_path / "data"))
    assert own.run("running").result() == [[1]]
    own.deploy("v2")
    fork = own.run("fork")
    fork.call("fork", {"from": "saga", "before": "p"})
    fork.signal("go")
    assert (fork.failure(), fork.undone()) == ("NO", [("a", 1)])
    assert not fork.events("undo")[0]["step_key"]
    reasons = [it["reason"] for it in fork.state()["warnings"]]
    assert reasons == ["SOURCE_MAY_COMPENSATE", "UNKNOWN_STEP_KEY"]
    for key in ("holder", "saga", "race", "refused", "child"):
        own.run(key).signal("go")
    assert own.run("queued").result() == [None]
    assert own.run("race").result() == ["begin", {"winner": "a", "value": ["a"]}, None, "b"]
    assert own.run("parent").result() == [[[[None]], [caught("NO")]]]
    assert own.run("refused").failure("cancelled") == "RUN_CANCELLED"
    assert own.run("refused").names() == ["cleanup"]
    saga = own.run("saga")
    assert (saga.failure(), saga.names(), saga.undone()) == ("NO", ["a"], [("a", 1)])
    assert saga.events("undo")[0]["step_key"] == saga.events()[0]["key"]
    assert [key for key in PROGRAMS if own.run(key).state().get("warnings")] == ["refused"]
    [warning] = own.run("refused").state()["warnings"]
    assert warning["message"].startswith('the step "a" has not run')
    assert own.node.state("Script:runStatus?id=saga")["rows"][0]["status"] == "failed"


def write_archive(folder, archive):
    with App(folder) as app:
        app.use(Node(folder / "data"))
        for key, program in PROGRAMS.items():
            app.run(key).call("start", program)
            app.run(key).until(lambda state: state.get("waiting"))
        for name in ("a", "b", "begin"):
            app.run("race").signal(name, name)
        app.run("refused").call("cancel")
        for key in ("holder", "saga", "race", "refused", "child"):
            app.run(key).suspends("go")
        app.node.kill()
    subprocess.run(["tar", "-czSf", archive, "-C", folder, "data", "events"], check=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        write_archive(Path(temporary), sys.argv[1])
