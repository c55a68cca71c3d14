"""Tests the example in Chromium, against a node that requires tokens."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

from playwright.sync_api import Locator, Page, expect

from callboard import BlockingClient, StreamType
from main import HERE, Stack
from openai_server import TIMEOUT, OpenAiServer

SignIn = Callable[..., Page]

MARKUP = "<img src=x onerror=alert(1)>"


def ask(page: Page, text: str) -> None:
    expect(page.get_by_role("button", name="Send")).to_be_enabled()
    page.get_by_label("Message").fill(text)
    page.get_by_role("button", name="Send").click()


def live_text(page: Page) -> Locator:
    return page.locator("#live p")


def stored_replies(page: Page) -> Locator:
    return page.locator("#messages .assistant")


def post(stack: Stack, token: str, path: str, body: object, **headers: str) -> tuple[int, Any]:
    headers |= {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    request = Request(f"http://{stack.address}{path}", json.dumps(body).encode(), headers)
    try:
        with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
            return response.status, json.loads(response.read() or "null")
    except HTTPError as error:
        return error.code, json.load(error)


def test_a_reply_survives_a_reload_and_crashes_and_waits_for_approval(
    stack: Stack, endpoint: OpenAiServer, sign_in: SignIn, tmp_path: Path
) -> None:
    log = tmp_path / "host.log"

    def start_host() -> None:
        with log.open("ab") as file:
            stack.start_host(endpoint.variables, file)

    start_host()
    ada = sign_in(stack.site.url, "ada")
    ask(ada, "Please refund order 7")
    first = endpoint.next()
    assert (first.request["model"], first.authorization) == ("local", "Bearer test-key")
    first.say("Let me ", "look.")
    first.finish("look_up_order", order="7")

    interrupted = endpoint.next()
    interrupted.say("This text ", "will be ")
    expect(live_text(ada)).to_have_text("Let me look. This text will be")
    ada.reload()
    interrupted.say("replaced")
    expect(live_text(ada)).to_have_text("Let me look. This text will be replaced")

    for process in (stack.host, stack.node):
        process.kill()
        process.wait()
    stack.start_node()
    start_host()
    repeated = endpoint.next()
    assert repeated.request == interrupted.request
    repeated.say("A colleague ", "must approve.")
    expect(live_text(ada)).to_have_text("Let me look. A colleague must approve.")
    repeated.finish("refund", order="7")

    bob = sign_in(stack.site.url, "bob", is_approver=True)
    expect(bob.locator("#waiting li")).to_contain_text('ada: refund {"order":"7"}')
    _, messages = post(stack, stack.admin_key, "/v1/default/Conversation/ada/messages", None)
    run_id = messages[0]["reply"]
    for name, is_approver in [("ada", False), ("eve", False), ("ada", True)]:
        token = stack.site.token_for(name, is_approver)
        decision = {"id": "call-refund", "approved": True}
        assert (
            post(stack, token, f"/v1/default/Answer/{run_id}/signal.approval", decision)[0] == 403
        )
    for path in [f"Reply/{run_id}/read", "Conversation/ada/messages", "Conversation/ada/stop"]:
        assert post(stack, stack.site.token_for("eve"), f"/v1/default/{path}", {})[0] == 403
    assert "refunding" not in log.read_text()

    bob.get_by_role("button", name="Approve").click()
    last = endpoint.next()
    assert last.request["messages"][-1]["content"] == "Order 7 was refunded."
    last.say("It is ", "refunded.")
    last.finish()
    text = "Let me look.\n\nA colleague must approve.\n\nIt is refunded."
    assert stored_replies(ada).locator("p").text_content() == text
    expect(stored_replies(ada)).to_contain_text("Approved by jwt:bob: refund")
    expect(bob.locator("#waiting li")).to_have_count(0)
    with BlockingClient(f"http://{stack.address}", token=stack.site.token_for("ada")) as client:
        content = client.wait(StreamType("Reply").ref(client.client, run_id).result())
    assert (content.text, content.status) == (text, "ended")
    assert endpoint.requests.empty()
    assert re.findall(r"tools: (looking up|refunding)", log.read_text()) == [
        "looking up",
        "refunding",
    ]


def test_tokens_and_tool_results_are_text_and_stop_aborts_the_model(
    stack: Stack, endpoint: OpenAiServer, sign_in: SignIn
) -> None:
    stack.start_host(endpoint.variables)
    ada = sign_in(stack.site.url, "ada")
    bob = sign_in(stack.site.url, "bob", is_approver=True)
    ask(ada, MARKUP)
    first = endpoint.next()
    first.say(MARKUP)
    first.finish("refund", order=MARKUP)
    expect(bob.locator("#waiting li")).to_contain_text(MARKUP)
    assert bob.locator("img").count() == 0
    bob.get_by_role("button", name="Approve").click()
    second = endpoint.next()
    second.say("<b>", "!")
    expect(live_text(ada)).to_have_text(f"{MARKUP} <b>!")
    expect(ada.locator("#live")).to_contain_text(f"refund: Order {MARKUP} was refunded.")
    assert ada.locator("img, b").count() == 0

    ada.get_by_role("button", name="Stop").click()
    second.wait_for_disconnection()
    expect(stored_replies(ada)).to_contain_text("Stopped.")
    expect(stored_replies(ada).locator("p")).to_have_text(f"{MARKUP} <b>!")
    expect(stored_replies(ada)).to_contain_text(f"refund: Order {MARKUP} was refunded.")
    assert ada.locator("img, b").count() == 0
    assert endpoint.requests.empty()


def test_the_readme_runs_with_the_scripted_model(sign_in: SignIn) -> None:
    environment = os.environ | {"PORT": "0", "MODEL": ""}
    command = [sys.executable, "main.py"]
    with subprocess.Popen(
        command, cwd=HERE, env=environment, stdout=subprocess.PIPE, text=True
    ) as program:
        try:
            assert program.stdout
            url, _, host = (program.stdout.readline().split()[-1] for _ in range(3))
            ada = sign_in(url, "ada")
            ask(ada, "Please refund order 7")
            expect(ada.locator("#live")).to_contain_text("Approval requested")
            ada.get_by_role("button", name="Stop").click()
            expect(stored_replies(ada)).to_contain_text("Stopped.")

            ask(ada, "Refund it after all")
            expect(ada.locator("#live")).to_contain_text("Approval requested")
            os.kill(int(host), signal.SIGKILL)
            sign_in(url, "bob", is_approver=True).get_by_role("button", name="Approve").click()
            expect(stored_replies(ada).nth(1)).to_contain_text("waiting. Order 7 was refunded.")
        finally:
            program.terminate()
    assert program.returncode == 0


def test_an_assistant_uses_the_conversation_of_its_user_over_mcp(stack: Stack) -> None:
    stack.start_host({})

    def rpc(user: str, method: str, **parameters: object) -> Any:
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        headers = {
            "MCP-Protocol-Version": "2025-11-25",
            "Accept": "application/json, text/event-stream",
        }
        return post(stack, stack.site.token_for(user), "/mcp", request, **headers)[1]["result"]

    tools = rpc("ada", "tools/list")["tools"]
    assert [tool["name"] for tool in tools] == ["ask_support", "read_support_messages"]
    assert not rpc("ada", "tools/call", name="ask_support", arguments={"text": "Hi!"}).get(
        "isError"
    )
    for user, sees_it in [("ada", True), ("eve", False)]:
        result = rpc(user, "tools/call", name="read_support_messages", arguments={})
        assert ("Hi!" in result["content"][0]["text"]) == sees_it
    history = stack.as_admin("callboard", "-o", "json", "actors", "calls", "Conversation/ada")
    assert "jwt:ada" in history
