"""The workflow `Script` of tests/workflows/README.md, as an HTTP host without an SDK."""

import contextlib
import json
import os
import threading
import time
import uuid
from concurrent.futures import Future, as_completed
from dataclasses import dataclass, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from execution import Body, CallboardError, Execution, Json, spawn
from writer import TYPES, run_action, write_values

DIRECTORY = Path(os.environ["SCRIPT_DIRECTORY"])
VERSION = os.environ.get("CALLBOARD_HOST_VERSION")


@dataclass
class Script:
    execution: Execution
    prefix: str = ""
    shielded: bool = False

    def run(self, program: list[Json]) -> list[Any]:
        return [self.apply(instruction) for instruction in program]

    def scope(self, name: str) -> "Script":
        return replace(self, prefix=f"{self.prefix}{name}/")

    def apply(self, it: Json) -> Any:
        named = {"name": self.prefix + it.get("name", ""), "shielded": self.shielded}

        def request(**fields: Any) -> Json:
            return self.execution.request(named | fields)

        match it["op"]:
            case "step":
                return self.step(named, it)
            case "sleep":
                request(sleep={"duration_ms": it.get("ms"), "until_ms": it.get("until_ms")})
            case "now":
                return request(sleep={})["ended_at_ms"]
            case "signal":
                answer = request(signal={"signal": it["name"], "timeout_ms": it.get("timeout_ms")})
                return "timeout" if "timed_out" in answer else answer.get("value")
            case "sender":
                answer = request(signal={"signal": it["name"]})
                return {"value": answer.get("value"), "sender": answer.get("sender", "")}
            case "end_stream":
                argument = {"error": it["error"]} if "error" in it else {}
                end = {"type": "Tokens", "key": it["key"], "action": "end", "argument": argument}
                request(tell=end)
            case "call" | "tell":
                return self.call(named, it)
            case "child":
                child = {"type": "Script", "key": it.get("id"), "argument": it["do"]}
                return request(child=child)["value"]
            case "all":
                branches = [spawn(self.run, program) for program in it["branches"]]
                for branch in as_completed(branches):
                    branch.result()
                return [branch.result() for branch in branches]
            case "race":
                return self.scope(it["name"]).race(named, it["branches"])
            case "limit":
                request(permit=it["limit"])
            case "patched":
                return self.run(it["new" if request(patch={})["patched"] else "old"])
            case "version":
                return self.run(it["programs"][VERSION])
            case "scope":
                return self.scope(it["name"]).run(it["do"])
            case "shielded":
                return replace(self, shielded=True).run(it["do"])
            case "repeat":
                result = None
                for index in range(it["times"]):
                    result = self.scope(f"{it['name']}-{index}").run(it["do"])
                return result
            case "catch":
                try:
                    return self.run(it["do"])
                except CallboardError as error:
                    return {"caught": error.args[0]["reason"]}
                except BaseException:
                    return {"caught": "OTHER"}
            case "restart":
                request(name="", restart={"argument": it["do"]})
            case "fail":
                raise CallboardError({"reason": it["reason"]})
            case _:
                raise RuntimeError("boom")
        return None

    def call(self, named: Json, it: Json) -> Any:
        call = {field: it[field] for field in ["type", "key", "action", "argument"] if field in it}

        def undo(order: Json) -> None:
            self.execution.request({"name": order["name"], "call": call | {"action": it["undo"]}})

        fields = named | {it["op"]: call}
        return self.execution.request(fields, undo if "undo" in it else None).get("value")

    def race(self, named: Json, programs: Json) -> Json:
        def report(name: str, branch: Future) -> str:
            branch.exception()
            return self.execution.request(named | {"race_branch": name})["winner"]

        branches = {name: spawn(self.scope(name).run, do) for name, do in programs.items()}
        winner = next(as_completed(spawn(report, *entry) for entry in branches.items())).result()
        return {"winner": winner, "value": branches[winner].result()}

    def step(self, named: Json, it: Json) -> Any:
        def undo(order: Json) -> None:
            body = self.body(it["undo"], named["name"], "undo", order.get("value"))
            self.execution.step({"name": order["name"], "step": {}}, body)

        retry = {"attempts_max": it.get("attempts"), "pause_ms": it.get("pause_ms")}
        step = {"retry": retry, "timeout_ms": it.get("timeout_ms"), "limit": it.get("limit")}
        body = self.body(it, named["name"], "step", None)
        return self.execution.step(named | {"step": step}, body, undo if "undo" in it else None)

    def body(self, it: Json, name: str, event: str, value: Any) -> Body:
        def run(attempt: Json, aborted: threading.Event) -> Any:
            line = {"run": self.execution.turn["actor"]["key"], "name": name, "value": value}
            line |= {"attempt": attempt["number"], "key": attempt["idempotency_key"]}
            record(line | {"event": event})
            if "write" in it:
                part = name if event == "step" else f"{name}/undo"
                owner = {"part": part, "writer": uuid.uuid4().hex}
                write_values(self.execution.turn, it["write"], owner, aborted)
            while "until" in it and not (DIRECTORY / it["until"]).exists():
                if aborted.wait(0.01):
                    record(line | {"event": "aborted"})
                    raise RuntimeError("aborted")
            if it.get("hang"):
                time.sleep(3600)
            if attempt["number"] <= it.get("throws", 0):
                raise RuntimeError("boom")
            if "fail" in it:
                raise CallboardError({"reason": it["fail"]})
            if it.get("nested"):
                self.apply({"op": "sleep", "name": "nested", "ms": 1})
            if "bytes" in it:
                return "x" * it["bytes"]
            return object() if it.get("unencodable") else it.get("value")

        return run


def record(event: Json) -> None:
    with (DIRECTORY / "events").open("ab", buffering=0) as file:
        file.write(json.dumps(event).encode() + b"\n")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        script = {"name": "Script", "workflow": {"tool": {"description": "Runs a program."}}}
        self.respond({"version": VERSION, "types": [script, *TYPES]})

    def do_POST(self) -> None:
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        execution = Execution(turn)
        if turn["actor"]["type"] == "Writer":
            self.respond(run_action(turn))
        elif isinstance(turn.get("argument"), list):
            self.respond(execution.run(lambda: Script(execution).run(turn["argument"])))
        else:
            self.respond({"error": {"reason": "INVALID_ARGUMENT_PAYLOAD"}})

    def respond(self, document: Json) -> None:
        body = json.dumps(document).encode()
        # The proxy closes the connection of a suspended execution.
        with contextlib.suppress(OSError):
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))


class Server(ThreadingHTTPServer):
    request_queue_size = 1024


host, port = os.environ["CALLBOARD_ENDPOINT_ADDRESS"].split(":")
Server((host, int(port)), Handler).serve_forever()
