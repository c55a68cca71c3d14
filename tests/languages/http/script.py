"""The workflow `Script` of tests/workflows/README.md, as an HTTP host without an SDK."""

import contextlib
import itertools
import json
import os
import time
import uuid
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from branches import Branch
from execution import Attempt, Body, CallboardError, Execution, Json
from writer import TYPES, run_action, write_values

DIRECTORY = Path(os.environ["SCRIPT_DIRECTORY"])
VERSION = os.environ.get("CALLBOARD_HOST_VERSION")


@dataclass
class Script:
    execution: Execution
    prefix: str = ""
    shielded: bool = False
    id: str = field(default_factory=lambda: uuid.uuid4().hex)
    notes: list[Any] = field(default_factory=list)
    patches: dict[tuple[str, bool], Branch] = field(default_factory=dict)

    def run(self, program: list[Json]) -> list[Any]:
        return [self.apply(instruction) for instruction in program]

    def scope(self, name: str) -> Script:
        return replace(self, prefix=f"{self.prefix}{name}/")

    def apply(self, it: Json) -> Any:
        scheduler = self.execution.scheduler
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
                wait = {"signal": it["name"], "timeout_ms": it.get("timeout_ms")}
                answer = request(signal=wait | {"may_follow_loser": False})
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
                return self.all(it["branches"])
            case "first":
                return self.first(it["branches"])
            case "note":
                result = self.run(it["do"])
                scheduler.check()
                self.notes.append([it["name"], result])
                record(self.line(named["name"], "note", result))
                return result
            case "finally":
                try:
                    return self.run(it["do"])
                finally:
                    record(self.line(named["name"], "left", None))
            case "release":
                scheduler.check()
                self.execution.send(named | {"release": {}})
            case "status":
                scheduler.check()
                self.execution.send({"custom_status": {"value": it["value"]}})
            case "catch_own":
                try:
                    return self.run(it["do"])
                except CallboardError as error:
                    if not error.error_class:
                        raise
                    return json.loads(error.error_class)
            case "race":
                return self.scope(it["name"]).race(named, it["branches"])
            case "limit":
                request(permit=it["limit"])
            case "patched":
                scheduler.check()
                if (key := (named["name"], self.shielded)) not in self.patches:
                    self.patches[key] = scheduler.start(lambda: request(patch={}), detached=True)
                answer = scheduler.first([self.patches[key]]).result()
                return self.run(it["new" if answer["patched"] else "old"])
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
        call = {key: it[key] for key in ["type", "key", "action", "argument"] if key in it}

        def undo(order: Json) -> None:
            kind = {"call": call | {"action": it["undo"]}} if it["undo"] else {"step": {}}
            self.execution.request({"name": order["name"]} | kind, body=lambda _: None)

        fields = named | {it["op"]: call}
        return self.execution.request(fields, undo if "undo" in it else None).get("value")

    def all(self, programs: list[Any]) -> list[Any]:
        branches = [self.execution.scheduler.start(self.run, program) for program in programs]
        running = list(branches)
        while running:
            running.remove(ended := self.execution.scheduler.first(running))
            ended.result()
        return [branch.result() for branch in branches]

    def first(self, programs: list[Any]) -> Json:
        branches = [self.execution.scheduler.start(self.run, program) for program in programs]
        first = self.execution.scheduler.first(branches)
        for branch in branches:
            if not branch.done():
                branch.stop()
        return {"index": branches.index(first), "value": first.result()}

    def race(self, named: Json, programs: Json) -> Json:
        scheduler = self.execution.scheduler

        def report(name: str) -> str:
            scheduler.first([branches[name]])
            return self.execution.request(named | {"race_branch": name})["winner"]

        branches = {
            name: scheduler.start(self.scope(name).run, do) for name, do in programs.items()
        }
        winner = scheduler.first([scheduler.start(report, name) for name in branches]).result()
        if winner not in branches:
            raise LookupError(f"the race lacks its stored winner, the branch {winner!r}")
        return {"winner": winner, "value": scheduler.first([branches[winner]]).result()}

    def step(self, named: Json, it: Json) -> Any:
        line = self.line(named["name"], "step", None) | {"seen": len(self.notes)}

        def undo(order: Json) -> None:
            own = {
                "event": "undo",
                "value": order.get("value"),
                "step_key": order["idempotency_key"],
            }
            body = self.body(it["undo"], line | own)
            self.execution.request({"name": order["name"], "step": {}}, body=body)

        retry = {"attempts_max": it.get("attempts"), "pause_ms": it.get("pause_ms")}
        step = {"retry": retry, "timeout_ms": it.get("timeout_ms"), "limit": it.get("limit")}
        if it.get("observe") or "argument" in it:
            step["arguments"] = list(self.notes) if it.get("observe") else it["argument"]
        fields, body = named | {"step": step}, self.body(it, line)
        return self.execution.request(fields, undo if "undo" in it else None, body).get("value")

    def line(self, name: str, event: str, value: Any) -> Json:
        run = self.execution.turn["actor"]["key"]
        return {"run": run, "name": name, "event": event, "value": value, "execution": self.id}

    def body(self, it: Json, event: Json) -> Body:
        def run(attempt: Attempt) -> Any:
            number = attempt.order["number"]
            line = event | {"attempt": number, "key": attempt.order["idempotency_key"]}
            line["checkpoint"] = attempt.order.get("checkpoint")
            record(line)
            if "write" in it:
                owner = {"part": attempt.name, "writer": uuid.uuid4().hex}
                write_values(self.execution.turn, it["write"], owner, attempt.aborted)
            if "checkpoint" in it:
                attempt.update(checkpoint=it["checkpoint"])
            if it.get("counts") and number == 1:
                for item in itertools.count(1):
                    attempt.update(checkpoint=item)
                    if attempt.aborted.is_set():
                        break
                    record(line | {"event": "counted"})
                    time.sleep(0.01)
            if number <= it.get("exit", 0):
                os._exit(1)
            if "ms" in it:
                time.sleep(it["ms"] / 1000)
                record(line | {"event": "undone" if line["event"] == "undo" else "ended"})
            while "until" in it and not (DIRECTORY / it["until"]).exists():
                if attempt.aborted.wait(0.01):
                    record(line | {"event": "aborted"})
                    raise RuntimeError("aborted")
            if it.get("hang"):
                time.sleep(3600)
            if number <= it.get("throws", 0):
                raise RuntimeError("boom")
            if "fail" in it:
                raise CallboardError({"reason": it["fail"]})
            if "decline" in it:
                error_class = json.dumps({"declined": it["decline"]})
                raise CallboardError({"reason": "DECLINED"}, error_class)
            if it.get("nested"):
                self.apply({"op": "sleep", "name": "nested", "ms": 1})
            if it.get("lossy"):
                self.execution.send({"notice": {"reason": "FIELD_NOT_STORED", "message": "lossy"}})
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
