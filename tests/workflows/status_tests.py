"""Signal-with-start, and the queries of the custom status."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from deployment import SECURED, CallError, Client
from processes import request
from processes import run as callboard
from programs import scope, signal, status
from script_cluster import ScriptCluster

PROTO = """
syntax = "proto3";
package shop;
import "callboard/options/v1/options.proto";
service Cart {
  option (callboard.options.v1.workflow) = {};
  rpc Run(Item) returns (Nothing);
  rpc Add(Item) returns (Nothing);
  rpc Status(Nothing) returns (Progress);
}
message Nothing {}
message Item { int32 cents = 1; }
message Progress { int64 total_cents = 1; }
"""
PROTO_HOST = """
import asyncio
from callboard import serve
from gen.cart_actor import CartDef, CartSignals
from gen.cart_pb2 import Nothing, Progress

@CartDef.define
async def cart(wf, first):
    added = await wf.signal(CartSignals.ADD)
    wf.set_status(Progress(total_cents=first.cents + added.value.cents))
    return Nothing()

asyncio.run(serve(cart))
"""


def test_concurrent_signals_start_one_run_and_all_arrive(app):
    program = [scope(name, signal("item")) for name in "abcde"]
    run = app.run()
    arguments = [{"signal": "item", "value": it, "input": program} for it in range(4)]
    with ThreadPoolExecutor() as pool:
        replies = list(pool.map(lambda it: run.call("signalWithStart", it), arguments))
    assert sum(it["created"] for it in replies) == 1
    app.cli("workflows", "signal", run.actor, "item", "-d", "4", "--start", "[]")
    assert sorted(run.result()) == [[0], [1], [2], [3], [4]]
    assert run.rejection("signalWithStart", arguments[0]) == "RUN_FINISHED"


def test_a_refused_signal_starts_no_run(app):
    run = app.run(workflow="Brief")
    assert run.rejection("signalWithStart", {"signal": "typo", "input": "k"}) == "UNKNOWN_ACTION"
    for argument in [None, {"signal": ""}, {"signal": "go", "inptu": "k"}]:
        assert run.rejection("signalWithStart", argument) == "INVALID_ARGUMENT"
    assert run.rejection("status") == "UNKNOWN_RUN"


def test_callers_query_and_watch_the_custom_status(app, key):
    client = Client([app.node.address])
    run = app.start(status(key), signal("a"), status({"done": 1}), signal("b"), status("end"))
    app.start(status("other"), signal("a")).waits("a")
    rows = client.watch(f"Script:runStatus?id={run.waits('a').id}")
    assert next(rows) == [{"id": run.id, "status": "running", "customStatus": key}]
    found = client.query_once(f"Script:runsByCustomStatus?status=running&customStatus={key}")
    assert [it["id"] for it in found["rows"]] == [run.id]
    run.signal("a")
    assert next(rows)[0]["customStatus"] == {"done": 1}
    assert client.keys("FROM Script WHERE status = 'running' AND customStatus.done = 1") == [run.id]
    run.suspends("b").signal("b")
    assert next(rows)[0]["customStatus"] == "end", "the replay showed an earlier status"


def test_access_rules_cover_the_new_actions_and_queries(tmp_path):
    argument = {"signal": "a", "input": [status("secret"), signal("never")]}
    needed = {"signalWithStart", "start", "signal.a"}
    with ScriptCluster(tmp_path) as cluster:
        admin = cluster.start(**SECURED)
        cluster.script_host("python")
        for number, missing in enumerate(needed):
            user = admin.create_user(f"k{number}", "caller")
            admin.run("access", "deny", f"key:k{number}", "caller", "Script", "--action", missing)
            with pytest.raises(CallError, match="PERMISSION_DENIED"):
                user.send("/Script/r/signalWithStart", argument)
        assert admin.send("/Script/r/signalWithStart", argument)["created"]
        owner, other = (admin.create_user(it, "caller", f"--on=Script/{it}") for it in "rs")
        assert len(owner.send("/Script:runStatus?id=r", None)["rows"]) == 1
        assert other.send("/Script:runStatus?id=r", None)["rows"] == []
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            other.call("Script/r/customStatus")


def test_a_proto_declares_the_custom_status(tmp_path):
    (tmp_path / "cart.proto").write_text(PROTO)
    (tmp_path / "host.py").write_text(PROTO_HOST)
    options = ["--lang=python", "-I", tmp_path, "--out", tmp_path / "gen"]
    assert callboard("gen", *options, tmp_path / "cart.proto").returncode == 0
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start()
        cluster.run_host(tmp_path / "host.py")
        with pytest.raises(CallError, match="INVALID_ARGUMENT"):
            client.call("Cart/c/signalWithStart", signal="Add", value={"cents": "many"})
        client.call("Cart/c/signalWithStart", signal="Add", value={"cents": 2}, input={"cents": 5})
        client.call("Cart/c/result")
        progress = {"totalCents": "7"}
        assert client.call("Cart/c/customStatus") == progress
        assert client.query_once("Cart:runStatus?id=c")["rows"][0]["customStatus"] == progress
        completed = "FROM Cart WHERE status = 'completed' AND customStatus."
        assert client.keys(completed + "totalCents < 10") == ["c"]
        assert client.keys(completed + "total_cents = 7") == ["c"]
        with pytest.raises(CallError, match="total_cents"):
            client.keys(completed + "totl = 7")
        headers = {"Content-Type": "application/json", "callboard-actor-key": "c"}
        reply = request(f"http://{client.addresses[0]}/shop.Cart/Status", b"{}", headers)[1]
        assert json.loads(reply) == progress
