"""An HTTP host without an SDK, whose actions and faults each test chooses."""

import base64
import contextlib
import hmac
import json
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from processes import request


def add(turn):
    total = turn.get("state", 0) + turn["argument"]
    return {"state": total, "reply": total}


def callback(turn, route, **body):
    status, response = request(f"{turn['callback_url']}/{route}", json.dumps(body).encode())
    return status, json.loads(response)


def response(body, status="200 OK", headers="", length=None):
    length = len(body) if length is None else length
    return f"HTTP/1.1 {status}\r\n{headers}Content-Length: {length}\r\n\r\n".encode() + body


class Endpoint:
    """Serves the type `T`. An action returns a result, or bytes to write before closing."""

    def __init__(self):
        self.actions = {"add": add, "result": lambda turn: turn["argument"]}
        self.settings = {}
        self.types = ["T"]
        self.manifest = {}
        self.manifest_reads = 0
        self.encode = response
        self.secret = None
        self.tls = None
        self.connections = []
        # This socket never listens. It reserves the port while the server is stopped.
        self.reservation = socket.socket()
        self.reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reservation.bind(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.reservation.getsockname()[1]}/actors"
        self.start()

    def start(self):
        self.server = Server(self.reservation.getsockname(), Handler)
        self.server.endpoint = self
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self):
        self.server.shutdown()
        self.server.server_close()
        for connection in self.connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def get_request(self):
        connection, address = super().get_request()
        if self.endpoint.tls:
            connection = self.endpoint.tls.wrap_socket(connection, server_side=True)
        self.endpoint.connections.append(connection)
        return connection, address


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        endpoint = self.server.endpoint
        actions = [{"name": name} for name in endpoint.actions]
        types = [{"name": name, "actions": actions} | endpoint.settings for name in endpoint.types]
        endpoint.manifest_reads += 1
        self.answer(b"", lambda: {"types": types} | endpoint.manifest)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        turn = json.loads(body) | {"body": body}
        self.answer(body, lambda: self.server.endpoint.actions[turn["action"]](turn))

    def answer(self, body, compute):
        result = compute() if self.is_signed(body) else response(b"", "401 Unauthorized")
        self.close_connection = isinstance(result, bytes)
        if not self.close_connection:
            result = self.server.endpoint.encode(json.dumps(result).encode())
        with contextlib.suppress(OSError):
            self.wfile.write(result)

    def is_signed(self, body):
        if not (secret := self.server.endpoint.secret):
            return True
        prefix = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}."
        digest = hmac.digest(secret.encode(), prefix.encode() + body, "sha256")
        signatures = self.headers.get("webhook-signature", "").split()
        return f"v1,{base64.b64encode(digest).decode()}" in signatures
