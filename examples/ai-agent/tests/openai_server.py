"""A small OpenAI-compatible endpoint, whose replies the test writes token by token."""

import json
import queue
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

TIMEOUT = 60


class Completion:
    """One streamed request, which stays open until the test finishes it."""

    def __init__(self, handler: BaseHTTPRequestHandler) -> None:
        self.request = json.loads(handler.rfile.read(int(handler.headers["Content-Length"])))
        self.authorization = handler.headers["Authorization"]
        self.is_finished = threading.Event()
        self._handler = handler

    def say(self, *tokens: str) -> None:
        for token in tokens:
            self._send({"content": token})

    def finish(self, tool: str = "", **arguments: str) -> None:
        if tool:
            function = {"name": tool, "arguments": json.dumps(arguments)}
            call = {"index": 0, "id": f"call-{tool}", "type": "function", "function": function}
            self._send({"tool_calls": [call]})
        self._send({}, "tool_calls" if tool else "stop")
        self._handler.wfile.write(b"data: [DONE]\n\n")
        self.is_finished.set()

    def wait_for_disconnection(self) -> None:
        self._handler.connection.settimeout(TIMEOUT)
        assert self._handler.connection.recv(1) == b""

    def _send(self, delta: dict[str, Any], finish_reason: str | None = None) -> None:
        choice = {"index": 0, "delta": delta, "finish_reason": finish_reason}
        chunk = {"id": "c", "object": "chat.completion.chunk", "created": 1, "model": "local"}
        self._handler.wfile.write(f"data: {json.dumps(chunk | {'choices': [choice]})}\n\n".encode())


class OpenAiServer(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests: queue.Queue[Completion] = queue.Queue()
        #: The host's variables for this endpoint.
        self.variables = {
            "MODEL": "local",
            "OPENAI_BASE_URL": f"http://127.0.0.1:{self.server_port}/v1",
            "OPENAI_API_KEY": "test-key",
            "NO_PROXY": "127.0.0.1",
        }

    def next(self) -> Completion:
        return self.requests.get(timeout=TIMEOUT)


class Handler(BaseHTTPRequestHandler):
    server: OpenAiServer

    def do_POST(self) -> None:
        assert self.path == "/v1/chat/completions"
        completion = Completion(self)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        self.server.requests.put(completion)
        completion.is_finished.wait(TIMEOUT)
