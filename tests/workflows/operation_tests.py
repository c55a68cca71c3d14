"""Runs under restarts, backups, exports, rollouts, access rules, encryption and quotas."""

import json

import pytest

import processes
from processes import Node, eventually, request
from programs import (
    DAY,
    THROW,
    call,
    child,
    limit,
    parallel,
    restart,
    signal,
    sleep,
    step,
    tell,
    version,
)
from script_app import EphemeralNode

ADMIN_KEY = "the-admin-key-of-this-test-node-1"
ENCRYPTION_KEY = "first:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="


@pytest.mark.parametrize("recovery", ["restart", "restore"])
def test_runs_continue_on_their_own_after_the_node_is_killed(own, tmp_path, recovery):
    data = tmp_path / "data"
    own.use(Node(data))
    slot = limit("slot", "k", concurrency=1)
    busy = own.start(slot, step("a"), call("b", "Ledger/k/add"), step("c", until="go")).waits("c")
    queued = own.start(slot).waits("slot")
    parent = own.start(child("c", sleep("nap", 3000), step("a", until="go", value=1))).waits("c")
    if recovery == "restore":
        data = tmp_path / "restored"
        own.cli("backup", "--full", tmp_path / "backup")
        assert processes.run("restore", tmp_path / "backup", "--data", data).returncode == 0
    own.node.kill()
    own.close()
    own.release("go")
    own.use(Node(data))
    assert queued.result() == [None]
    assert parent.result() == [[None, 1]]
    assert busy.result() == [None, None, 1, None]
    assert busy.names() == ["a", "c", "c"]
    assert own.ledger("k") == [1]


def test_a_restore_keeps_the_idempotency_keys_of_runs_that_a_run_starts(own, tmp_path):
    own.use(Node(tmp_path / "data"))
    pay = step("pay")
    first = [signal("a"), child("unnamed", pay), tell("start", "Script/told/start", [pay])]
    first.append(tell("new", "Script/daily/startNew", [pay]))
    parent = own.start(parallel(first, [signal("b"), child("c", pay, id="named")])).suspends("b")
    own.cli("backup", "--full", tmp_path / "backup")
    data = tmp_path / "restored"
    assert processes.run("restore", tmp_path / "backup", "--data", data).returncode == 0

    def keys(signals):
        for name in signals:
            parent.signal(name)
        parent.result()
        own.run("told").result()
        eventually(lambda: len(own.cli("workflows", "list", "--status", "completed")["items"]) == 5)
        lines = map(json.loads, (own.folder / "events").read_text().splitlines())
        return sorted((it["run"], it["key"]) for it in lines if it["event"] == "step")

    original = keys("ab")
    assert len({key for _, key in original}) == 4
    own.node.kill()
    own.close()
    own.use(Node(data))
    assert keys("ba") == sorted(2 * original)


def test_a_run_that_an_import_replaces_gets_a_warning(app, tmp_path):
    run = app.start(signal("go")).suspends("go")
    app.cli("export", tmp_path / "runs", "--key", run.id)
    run.signal("go")
    run.result()
    app.cli("import", tmp_path / "runs", "--on-conflict", "replace")
    assert [it["reason"] for it in run.state()["warnings"]] == ["RUN_REPLACED"]


def test_imported_runs_continue(app, own, tmp_path):
    waiting = app.start(step("a", value=1), signal("go")).waits("go")
    sleeping = app.start(step("a", value=1), sleep("nap", DAY)).suspends("nap")
    app.cli("export", tmp_path / "runs", "--key", waiting.id, "--key", sleeping.id)
    own.use(EphemeralNode())
    own.cli("import", tmp_path / "runs")
    own.run(waiting.id).signal("go", 2)
    assert own.run(waiting.id).result() == [1, 2]
    own.node.advance(2 * DAY)
    assert own.run(sleeping.id).result() == [1, None]
    assert own.run(waiting.id).names() == own.run(sleeping.id).names() == []


def test_a_purge_deletes_a_run_and_stops_its_step(app):
    run = app.start(step("a", value=1), step("b", until="never")).logs("b")
    app.cli("purge", "--key", run.id, "--yes")
    assert run.rejection("status") == "UNKNOWN_RUN"
    eventually(lambda: run.names("aborted"))
    assert run.call("run", [step("a", value=2)]) == [2]


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_encryption_covers_the_state_and_the_journal(own, tmp_path, is_encrypted):
    env = {"CALLBOARD__STORE__ENCRYPTION_KEYS": ENCRYPTION_KEY} if is_encrypted else {}
    own.use(Node(tmp_path / "data", env=env))
    run = own.start(child("c", step("a", value="classified-1")), signal("go"))
    run.suspends("go").signal("go", "classified-2")
    assert run.result() == [["classified-1"], "classified-2"]
    own.close()
    files = [path for path in (tmp_path / "data").rglob("*") if path.is_file()]
    assert any(b"classified" in path.read_bytes() for path in files) != is_encrypted


@pytest.mark.parametrize("quota", ["--actors=1", "--stored-bytes=400KB"])
def test_a_quota_rejects_new_runs_and_keeps_the_others(own, tmp_path, quota):
    own.use(Node(tmp_path / "data"))
    run = own.start(step("a", bytes=500_000), signal("go")).waits("go")
    own.cli("quotas", "set", "default", quota)
    eventually(lambda: own.node.post(f"{own.run().actor}/start", [])[0] != 200)
    assert own.run().rejection("start", []) == "SYSTEM_OVER_QUOTA"
    if "bytes" in quota:
        assert run.rejection("signal.other") == "QUOTA_EXCEEDED"
        own.cli("quotas", "set", "default", "--stored-bytes=1GB")
        eventually(lambda: own.node.post(f"{run.actor}/signal.other")[0] == 200)
    run.signal("go")
    run.reaches("completed")


def test_a_quota_counts_short_journals(own, tmp_path):
    own.use(Node(tmp_path / "data"))
    # The state alone has less than 500 bytes.
    own.start(step("a", bytes=900), signal("go")).waits("go")
    own.cli("quotas", "set", "default", "--stored-bytes=1KB")
    eventually(lambda: own.run().rejection("status") == "SYSTEM_OVER_QUOTA")


def test_access_rules_name_each_action(own, tmp_path):
    own.token = ADMIN_KEY
    env = {"CALLBOARD__ACCESS__REQUIRED": "true", "CALLBOARD__ACCESS__ADMIN_KEY": ADMIN_KEY}
    own.use(Node(tmp_path / "data", env=env))
    public = ["start", "startNew", "run", "signal.a", "signal.b", "status", "result", "cancel"]
    actions = [*public, "terminate", "retry", "fork"]

    def allowed(name, role, *restriction):
        secret = own.cli("keys", "create", name, "--role", role, *restriction)["secret"]
        headers = {"Authorization": f"Bearer {secret}"}
        url = f"http://{own.node.address}/v1/default/Script/r"
        statuses = {action: request(f"{url}/{action}", b"[]", headers)[0] for action in actions}
        statuses["state"] = request(url, None, headers)[0]
        statuses["log"] = request(f"{url}/:log", None, headers)[0]
        return [action for action, status in statuses.items() if status != 403]

    for index, action in enumerate(public):
        assert allowed(f"k{index}", "caller", "--on", "Script", "--action", action) == [action]
    assert allowed("caller", "caller") == public
    assert allowed("viewer", "viewer") == ["state", "log"]
    assert allowed("operator", "operator") == [*actions, "state", "log"]
    assert set(public) - set(allowed("one", "caller", "--on", "Script/r")) == {"startNew"}
    assert allowed("prefix", "caller", "--on", "Script/r*") == public

    secret = own.cli("keys", "create", "timed", "--role", "caller", "--on", "Script/r")["secret"]
    for action in ["start", "startNew"]:
        line = f"--server {own.node.address} schedule create {action} Script/r {action} --every 1d"
        created = processes.run(*line.split(), env={"CALLBOARD_TOKEN": secret})
        assert (created.returncode == 0) == (action == "start"), created.stderr


def test_a_restart_returns_a_run_to_its_assigned_version(own):
    own.use(EphemeralNode())
    code = version(v1=[step("old", value=1)], v2=[step("new", value=2)])
    run = own.start(code, signal("go"), restart(code)).suspends("go")
    own.deploy("v1", "v2")
    own.cli("rollout", "set", "Script", "v2=100")
    run.signal("go")
    assert run.result() == [[2]]
    assert run.names() == ["old", "new"]


@pytest.mark.parametrize("weights", [[], ["v2=50"]])
def test_a_child_runs_on_the_version_of_its_parent(own, weights):
    own.use(EphemeralNode())
    own.deploy("v1", "v2")
    if weights:
        own.cli("rollout", "set", "Script", *weights)
    code = version(v1=[step("a", value=1)], v2=[step("a", value=2)])
    runs = [own.start(parallel([code], [child("c", code)])) for _ in range(30)]
    results = {(parent[0][0], kid[0][0][0]) for [[parent, kid]] in (it.result() for it in runs)}
    assert {(1, 2), (2, 1)}.isdisjoint(results)
    assert not weights or results == {(1, 1), (2, 2)}


@pytest.mark.parametrize("how", ["weight", "pin"])
def test_a_rollback_takes_a_child_from_the_version_of_its_parent(own, how):
    own.use(EphemeralNode())
    own.deploy("v1", "v2")
    own.cli("rollout", "set", "Script", "v2=100")
    code = version(v1=[step("a", value=1)], v2=[step("a", value=2)])
    parent = own.start(child("c", signal("go"), code, id="kid")).waits("c")
    kid = own.run("kid").suspends("go")
    change = ["set", "Script", "v2=0"] if how == "weight" else ["pin", "Script/kid", "v1"]
    own.cli("rollout", *change)
    kid.signal("go")
    assert parent.result() == [[None, [1]]]


def test_a_rollout_assigns_runs_and_old_runs_fall_back_to_their_version(own):
    own.use(EphemeralNode())
    code = version(v1=[step("old", value=1)], v2=[step("new", value=2)])
    old = own.start(code, signal("go")).suspends("go")
    own.deploy("v1", "v2")
    own.cli("rollout", "set", "Script", "v2=100")
    own.cli("rollout", "pin", "Script/pinned", "v1")
    assert [own.start(code).result() for _ in range(10)] == [[[2]]] * 10
    assert own.run("pinned").call("run", [code]) == [[1]]
    old.signal("go")
    assert old.call("result") == [[1], None]
    assert old.names() == ["old"]
    assert not old.call("status").get("warnings")

    buggy = own.start(version(v1=[step("old", value=1)], v2=[THROW]))
    assert buggy.result() == [[1]]
    [warning] = buggy.call("status")["warnings"]
    assert warning["reason"] == "VERSION_SKIPPED"
    assert "EXCEPTION" in warning["message"]
