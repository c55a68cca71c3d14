"""Runs the agent and its command line against a real node, which queries and projections need."""

from __future__ import annotations

import json
import os
import subprocess
import threading
from collections.abc import Callable, Iterator

import pytest
from agent import CONTEXT_MESSAGES, Conversation, Usage
from callboard import ActorError, BlockingClient, Host
from chat import main
from model import Message

TIMEOUT_SECONDS = 120

Chat = Callable[..., str]


@pytest.fixture
def client() -> Iterator[BlockingClient]:
    binary = os.environ.get("CALLBOARD", "callboard")
    command = [binary, "-q", "-o", "jsonl", "dev", "--ephemeral", "--port=0", "--admin-port=0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as node:
        try:
            assert node.stdout
            server = json.loads(node.stdout.readline())["address"]
            with BlockingClient(server, timeout=TIMEOUT_SECONDS) as connection:
                host = connection.wait(Host(Conversation, Usage, server=server).__aenter__())
                connection.wait(host.ready())
                # Closing the client fails a test that would otherwise watch a query forever.
                watchdog = threading.Timer(TIMEOUT_SECONDS, connection.close)
                watchdog.start()
                yield connection
                watchdog.cancel()
                connection.wait(host.__aexit__(None, None, None))
        finally:
            node.terminate()


@pytest.fixture
def chat(client: BlockingClient, capsys: pytest.CaptureFixture[str]) -> Chat:
    def run(*arguments: str) -> str:
        main(client, list(arguments))
        return capsys.readouterr().out.strip()

    return run


@pytest.mark.parametrize(
    ("verb", "result"),
    [("approve", "Order 7 was refunded."), ("decline", "The refund was declined.")],
)
def a_refund_waits_for_approval(client: BlockingClient, chat: Chat, verb: str, result: str) -> None:
    assert chat("ask", "c1", "ada", "Order 7 arrived broken") == "How can I help?"
    assert chat("waiting") == ""
    assert chat("ask", "c1", "ada", "Please refund it") == "A colleague must approve this refund."
    key, call_id, about = chat("waiting").split(" ", 2)
    assert (key, about) == ("c1", "ada: refund order 7")
    with pytest.raises(ActorError, match="needs approval"):
        chat("ask", "c1", "ada", "Hello?")
    with pytest.raises(ActorError, match="not pending"):
        chat(verb, "c1", "another-call")
    chat(verb, "c1", call_id)
    assert chat("waiting") == ""
    entries = client.follow_log(Conversation, "c1", after=4, entry=Message)
    assert next(entries).value == Message("tool", result)
    assert next(entries).value == Message("assistant", f"Thanks for waiting. {result}")


def the_model_sees_only_the_newest_messages(chat: Chat) -> None:
    chat("ask", "c1", "ada", "Order 7 arrived broken")
    for _ in range(CONTEXT_MESSAGES // 2):
        chat("ask", "c1", "ada", "Hello")
    assert chat("ask", "c1", "ada", "Please refund it") == "Which order should I refund?"


def the_top_ten_sums_the_conversations_of_each_customer(client: BlockingClient, chat: Chat) -> None:
    for words in range(1, 13):
        for key in (f"a{words}", f"b{words}"):
            chat("ask", key, f"u{words}", "hi " * words)
    # Each reply has four words. The projection is updated shortly after the conversations.
    top = [{"customer": f"u{words}", "tokens": 2 * (words + 4)} for words in range(12, 2, -1)]
    assert any(page.rows == top for page in client.watch(Usage, "top"))
    assert chat("top").startswith("u12 32\nu11 30\n")
