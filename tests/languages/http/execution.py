"""The workflow protocol of docs/http-hosts.md, with threads and the standard library."""

import itertools
import json
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from branches import Scheduler, Suspended, spawn

Json = dict[str, Any]

OPENER = build_opener(ProxyHandler({}))
UNAVAILABLE = {"kind": "platform", "reason": "ENDPOINT_UNAVAILABLE", "code": 14, "retry": True}
WATCH_DELAY_S = 0.1
ALIVE_INTERVAL_S = 1


class CallboardError(Exception):
    """A deliberate error, or the error of an operation. Its argument is the protocol's error."""

    def __init__(self, error: Json, error_class: str | None = None) -> None:
        super().__init__(error)
        self.error_class = error_class


def describe(error: BaseException) -> Json:
    if isinstance(error, CallboardError):
        return error.args[0]
    return {"kind": "exception", "message": str(error)}


@dataclass
class Attempt:
    execution: Execution
    name: str
    order: Json
    aborted: threading.Event = field(default_factory=threading.Event)

    def update(self, **fields: Any) -> bool:
        """Returns false if the proxy needs no further update."""
        identity = {"name": self.name, "number": self.order["number"]}
        return self.execution.post("/attempt", identity | fields) is not None

    def run(self, body: Body, report: Callable[[Json], None]) -> None:
        work = spawn(body, self)
        if not wait([work], WATCH_DELAY_S).done:
            watch: Future = Future()
            self.execution.send({"name": self.name, "watch": {}}, watch.set_result)
            wait([work, watch, self.execution.scheduler.ended], return_when="FIRST_COMPLETED")
            if not work.done():
                self.aborted.set()
                wait([work], watch.result().get("stop_within_ms", 0) / 1000 if watch.done() else 0)
        if work.done():
            report(self.outcome(work))
            return
        report({"running": True})
        while not wait([work], ALIVE_INTERVAL_S).done:
            if not self.update():
                return
        self.update(report=self.outcome(work))

    def outcome(self, work: Future) -> Json:
        if error := work.exception():
            return {"error": describe(error), "error_class": getattr(error, "error_class", None)}
        try:
            return {"value": self.execution.checked(work.result())}
        except (TypeError, ValueError) as error:
            return {"invalid_result": str(error)}


Body = Callable[[Attempt], Any]
Undo = Callable[[Json], Any]


class Execution:
    def __init__(self, turn: Json) -> None:
        self.turn = turn
        self.scheduler = Scheduler()
        self.indexes = itertools.count()
        self.compensations: dict[str, Undo] = {}

    def run(self, function: Callable[[], Any]) -> Json:
        """Returns the turn's result."""
        self.send({"idle": {}}, self.answer_idle)
        try:
            return self.scheduler.run(lambda: self.finish(function))
        except Suspended:
            return {"error": UNAVAILABLE}

    def finish(self, function: Callable[[], Any]) -> Json:
        try:
            result = {"reply": self.checked(function())}
            finish = {}
        except Exception as error:
            result = {"error": describe(error)}
            kind = "failure" if isinstance(error, CallboardError) else "exception"
            finish = {kind: result["error"], "error_class": getattr(error, "error_class", None)}
        self.request({"finish": finish})
        return result

    def answer_idle(self, response: Json) -> None:
        self.send({"idle": {"number": response["idle_check"]["number"]}}, self.answer_idle)

    def request(self, fields: Json, undo: Undo | None = None, body: Body | None = None) -> Json:
        """Returns the outcome of an operation. A step has a body."""
        self.scheduler.check()
        if undo:
            self.compensations.setdefault(fields["name"], undo)
        outcome: Future = Future()
        self.begin(fields | {"has_undo": bool(undo)}, body, outcome)

        def abandon() -> None:
            outcome.cancel()
            if fields.get("name") and "race_branch" not in fields:
                self.send({"name": fields["name"], "abandon": {}})
            if "permit" in fields:
                self.send({"name": fields["name"], "release": {}})

        response = self.scheduler.first([outcome], abandon).result()
        if "invalid" in response:
            raise ValueError(response["invalid"])
        if "error" in response:
            raise CallboardError(response["error"], response.get("error_class"))
        return response

    def begin(self, fields: Json, body: Body | None, outcome: Future) -> None:
        """Follows the responses until the outcome. The branch may be cancelled meanwhile."""

        def report(content: Json) -> None:
            self.begin({"name": fields["name"], "report": content}, body, outcome)

        def compensate(order: Json) -> None:
            self.compensations[order["of"]](order)
            if not outcome.cancelled():
                self.begin(fields, body, outcome)

        def receive(response: Json) -> None:
            if "undo" in response:
                self.scheduler.start(compensate, response["undo"])
            elif "attempt" in response:
                spawn(Attempt(self, fields["name"], response["attempt"]).run, body, report)
            elif not outcome.cancelled():
                outcome.set_result(response)

        self.send(fields, receive)

    def checked(self, value: Any) -> Any:
        size = len(json.dumps(value))
        if size > (limit := self.turn["execution"]["value_bytes_max"]):
            raise ValueError(f"the result has {size} bytes, the limit is {limit}")
        return value

    def send(self, fields: Json, receive: Callable[[Json], None] = lambda _: None) -> None:
        """Calls `receive` at the response's place in the sequence, when all branches wait."""
        numbered = {"index": next(self.indexes)}

        def poll() -> None:
            response = self.post("/workflow", numbered | fields)
            while response and response.get("repeat"):
                response = self.post("/workflow", numbered)
            if response is None:
                self.scheduler.suspend()
            else:
                self.scheduler.deliver(response.get("sequence"), lambda: receive(response))

        spawn(poll)

    def post(self, path: str, body: Json) -> Json | None:
        """Returns `None` if the execution or the attempt has ended."""
        try:
            with OPENER.open(
                self.turn["callback_url"] + path, json.dumps(body).encode()
            ) as response:
                return json.load(response)
        except (OSError, ValueError) as error:
            if isinstance(error, HTTPError) and error.code == 400:
                return {"invalid": json.load(error)["error"]["message"]}
            return None
