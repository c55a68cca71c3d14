"""A scripted Spawn application. Its messages are dicts from Spawn's field numbers to values."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from endpoint import response
from processes import request

SYSTEM = "shop"
NAMED, UNNAMED, POOLED, TASK, PROJECTION = 1, 2, 3, 5, 6
OK, ACTOR_NOT_FOUND, ERROR = 1, 2, 3
JSON_TYPE = "type.googleapis.com/eigr.functions.protocol.JSONType"


def varint(number):
    return bytes([number]) if number < 128 else bytes([number % 128 + 128]) + varint(number >> 7)


def encode(message):
    out = b""
    for field, values in message.items():
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                out += varint(field << 3) + varint(value)
            elif value is not None:
                data = encode(value) if isinstance(value, dict) else value
                data = data.encode() if isinstance(data, str) else data
                out += varint(field << 3 | 2) + varint(len(data)) + data
    return out


class Message(bytes):
    def all(self, field):
        data = iter(self)
        found = []

        def number(first):
            return first if first < 128 else first - 128 + (number(next(data)) << 7)

        for first in data:
            tag, value = number(first), number(next(data))
            if tag & 7:
                value = Message(next(data) for _ in range(value))
            found += [value] * (tag >> 3 == field)
        return found

    def get(self, field, *inner):
        value = (self.all(field) or [Message()])[-1]
        return value.get(*inner) if inner else value

    def map(self, field):
        return {entry.get(1).decode(): entry.get(2).decode() for entry in self.all(field)}

    def json(self, *path):
        return json.loads(self.get(*path, 2, 1) or "null")


def pack(value):
    return None if value is None else {1: JSON_TYPE, 2: {1: json.dumps(value)}}


def entries(mapping):
    return [{1: name, 2: value} for name, value in (mapping or {}).items()]


def invocation(name, action, value=None, ref=None, metadata=None, one_way=False, at=0):
    target = {1: {1: SYSTEM}, 2: {1: {1: name, 2: SYSTEM}}, 3: action, 11: ref}
    return target | {4: pack(value), 5: one_way, 8: entries(metadata), 9: at}


def result(state=None, reply=None, workflow=None, tags=None):
    return {3: {1: pack(state), 5: entries(tags)}, 4: pack(reply), 5: workflow}


def add(turn):
    total = turn.json(3, 1) + (turn.json(4) or 1)
    return result(total, total)


class SpawnError(Exception):
    pass


class Application:
    """An action gets an ActorInvocation. It returns a message, or bytes to write before closing."""

    def __init__(self):
        self.actions = {"add": add}
        self.turns = []
        self.proxy = None
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.application = self
        self.env = {"USER_FUNCTION_PORT": str(self.server.server_port), "PROXY_HTTP_PORT": "0"}
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def actor(self, name, kind=NAMED, stateful=True, timers=None, channels=None):
        return {
            1: {1: name, 2: SYSTEM},
            2: {1: entries({"tier": "free"}), 2: pack(0)},
            3: {1: kind, 2: stateful},
            4: [{1: action} for action in self.actions],
            5: timers,
            6: {1: channels},
        }

    def registration(self, *actors, sdk="other"):
        actors = actors or (self.actor("Till"), self.actor("Cart", UNNAMED))
        return {1: {1: sdk}, 2: {1: SYSTEM, 2: {1: entries({it[1][1]: it for it in actors})}}}

    def register(self, *actors, **options):
        return self.send("", self.registration(*actors, **options))

    def spawn(self, name, parent, query=""):
        self.send(f"/{SYSTEM}/actors/spawn{query}", {1: {1: name, 2: SYSTEM, 3: parent}})

    def invoke(self, *arguments, **options):
        return self.send("/x/actors/x/invoke", invocation(*arguments, **options)).json(4)

    def send(self, path, message):
        body = message if isinstance(message, bytes) else encode(message)
        status, answer = request(f"http://{self.proxy.address}/api/v1/system{path}", body)
        answer = Message(answer)
        assert (status == 200) == (answer.get(1, 1) == OK)
        if status != 200:
            raise SpawnError(answer.get(1, 1), answer.get(1, 2).decode())
        return answer


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        assert self.path == "/api/v1/actors/actions"
        turn = Message(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.application.turns.append(turn)
        answer = self.server.application.actions[turn.get(2).decode()](turn)
        self.close_connection = isinstance(answer, bytes)
        self.wfile.write(answer if self.close_connection else response(encode(answer)))
