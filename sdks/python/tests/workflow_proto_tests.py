"""A workflow that a proto declares: its generated code, its service and its schema."""

import asyncio
import json
import subprocess
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import grpc
import pytest

from callboard import HostError, JsonCodec, Workflow, workflow
from callboard.testing import TestNode
from generated_workflows.expense_actor import ExpenseDef, ExpenseSignals
from generated_workflows.expense_pb2 import Approval, Claim, Payout
from real_node import ROOT, TIMEOUT, binary

SERVICE = "/expenses.v1.Expense"
PAYOUT = {"cents": 5, "approver": "ada"}


@ExpenseDef.define
async def expense(wf: Workflow, claim: Claim) -> Payout:
    assert claim.id == wf.id
    approval = await wf.signal(ExpenseSignals.APPROVE)
    return Payout(cents=claim.cents, approver=approval.value.approver)


@workflow
async def double(wf: Workflow, number: int) -> int:
    return 2 * number


pytestmark = pytest.mark.usefixtures("node_binary")


async def http(node: TestNode, method: str, path: str, body: object = None) -> Any:
    def send() -> Any:
        connection = HTTPConnection(node.server.removeprefix("http://"), timeout=TIMEOUT)
        headers = {"content-type": "application/json", "callboard-actor-key": "a"}
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            return json.load(connection.getresponse())
        finally:
            connection.close()

    return await asyncio.to_thread(send)


async def a_generated_workflow_completes_after_its_signal() -> None:
    async with TestNode(expense) as node:
        run = ExpenseDef.ref(node.client, "a")
        await run.start(Claim(cents=5))
        await run.signal(ExpenseSignals.APPROVE, Approval(approver="ada"))
        assert await run.result() == Payout(cents=5, approver="ada")


async def the_service_is_served_by_http_rules_connect_and_grpc() -> None:
    async with TestNode(expense) as node:
        assert await http(node, "PUT", "/claims/a", {"cents": 5}) == {}
        assert (await http(node, "POST", f"{SERVICE}/Remind", {}))["code"] == "permission_denied"
        assert await http(node, "POST", f"{SERVICE}/Approve", {"approver": "ada"}) == {}
        assert await http(node, "GET", "/claims/a") == PAYOUT
        async with grpc.aio.insecure_channel(node.server.removeprefix("http://")) as channel:
            claim = Claim(id="a", cents=5).SerializeToString()
            assert await channel.unary_unary(f"{SERVICE}/Start")(claim) == b""
            assert Payout.FromString(await channel.unary_unary(f"{SERVICE}/Run")(claim)).cents == 5


async def the_cancel_method_passes_its_reason() -> None:
    async with TestNode(expense) as node:
        await http(node, "PUT", "/claims/b", {})
        assert (
            await http(node, "POST", f"{SERVICE}/Cancel", {"id": "b", "reason": "duplicate"}) == {}
        )
        await node.settle()
        status = await http(node, "GET", "/v1/default/expense/b/status")
        assert status["status"] == "cancelled"
        assert "duplicate" in str(await http(node, "GET", "/claims/b"))


async def the_plain_routes_convert_json() -> None:
    async with TestNode(expense, double) as node:
        run = "/v1/default/expense/a"
        assert (await http(node, "POST", f"{run}/start", {"cents": 5}))["created"]
        assert await http(node, "POST", f"{run}/signal.Approve", {"approver": "ada"}) is None
        assert await http(node, "GET", f"{run}/result") == PAYOUT
        assert await http(node, "POST", "/v1/default/double/a/run", 2) == 4
        assert (await http(node, "POST", "/v1/default/expense/empty/start"))["created"]


async def the_openapi_document_has_the_public_actions() -> None:
    async with TestNode(expense, double) as node:
        document = await http(node, "GET", "/openapi.json")
    assert "execute" not in json.dumps(document)
    assert "Remind" not in json.dumps(document)
    paths = document["paths"]
    assert paths["/claims/{id}"].keys() == {"get", "put"}
    assert "expenses.v1.Approval" in str(paths["/v1/default/expense/{key}/signal.Approve"])
    responses = paths["/v1/default/expense/{key}/run"]["post"]["responses"]
    assert "expenses.v1.Payout" in str(responses["200"])
    assert "202" not in responses
    assert "created" in str(paths["/v1/default/double/{key}/start"])
    assert [it for it in paths if "{name}" in it] == ["/v1/default/double/{key}/signal.{name}"]


async def a_host_cannot_replace_the_type_of_stored_inputs() -> None:
    async with TestNode(expense) as node:
        with pytest.raises(HostError, match="the request of run changes"):
            await node.deploy(replace(expense, input=JsonCodec()))


async def a_diff_reports_each_breaking_change_once(tmp_path: Path) -> None:
    def diff(old: str, new: str) -> list[str]:
        proto = (ROOT / "sdk-gen/tests/workflows/expense.proto").read_text()
        (tmp_path / "expense.proto").write_text(proto.replace(old, new))
        command = [str(binary()), "--server", node.server, "-o", "jsonl", "types", "diff"]
        done = subprocess.run([*command, "registered", tmp_path], capture_output=True, check=False)
        changes = map(json.loads, done.stdout.splitlines())
        return [f"{it['level']}: {it['subject']}" for it in changes]

    async with TestNode(expense) as node:
        assert diff("", "") == []
        assert diff("rpc Approve", "rpc Accept") == ["removal: signal.Approve"]
        assert diff("Payout", "Refund") == ["wire: the reply of run"]
        option = 'workflow) = {name: "expense", retention_ms: 3600000}'
        assert diff(option, 'actor) = {name: "expense"}') == ["wire: the type"]


async def a_repeated_start_matches_with_or_without_the_id_field() -> None:
    async with TestNode(expense) as node:
        await ExpenseDef.ref(node.client, "a").start(Claim(cents=5))
        assert await http(node, "PUT", "/claims/a", {"cents": 5}) == {}
        assert "RUN_CONFLICT" in str(await http(node, "PUT", "/claims/a", {"cents": 6}))
