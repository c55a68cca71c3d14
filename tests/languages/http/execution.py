"""The workflow protocol of docs/http-hosts.md, with threads and the standard library."""

import itertools
import json
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

Json = dict[str, Any]
# Receives the attempt, and an event that is set when the attempt is aborted.
Body = Callable[[Json, threading.Event], Any]

OPENER = build_opener(ProxyHandler({}))
UNAVAILABLE = {"kind": "platform", "reason": "ENDPOINT_UNAVAILABLE", "code": 14, "retry": True}
REFUSALS_MAX = 100
thread_state = threading.local()


class CallboardError(Exception):
    """A deliberate error, or the error of an operation. Its argument is the protocol's error."""


class Suspended(BaseException):
    """The execution has ended."""


def spawn(function: Callable[..., Any], *arguments: Any) -> Future:
    """Runs a function in a thread that does not delay the program's exit."""
    future: Future = Future()

    def run() -> None:
        try:
            future.set_result(function(*arguments))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def describe(error: BaseException) -> Json:
    if isinstance(error, CallboardError):
        return error.args[0]
    return {"kind": "exception", "message": str(error)}


class Execution:
    def __init__(self, turn: Json) -> None:
        self.turn = turn
        self.indexes = itertools.count()
        self.compensations: dict[str, Callable[[Json], Any]] = {}
        self.has_ended = False
        self.next_sequence = 0
        self.changed = threading.Condition()

    def run(self, function: Callable[[], Any]) -> Json:
        """Returns the turn's result."""
        try:
            try:
                result = {"reply": self.checked(function())}
                finish = {}
            except Exception as error:
                result = {"error": describe(error)}
                kind = "failure" if isinstance(error, CallboardError) else "exception"
                finish = {kind: result["error"]}
            self.request({"finish": finish})
        except Suspended:
            return {"error": UNAVAILABLE}
        return result

    def request(self, fields: Json, undo: Callable[[Json], Any] | None = None) -> Json:
        if hasattr(thread_state, "in_step"):
            raise RuntimeError("an operation cannot run inside a step")
        if undo:
            self.compensations.setdefault(fields["name"], undo)
        while "undo" in (response := self.send(fields | {"has_undo": bool(undo)})):
            self.compensations[response["undo"]["of"]](response["undo"])
        if "error" in response:
            raise CallboardError(response["error"])
        return response

    def step(self, fields: Json, body: Body, undo: Callable[[Json], Any] | None = None) -> Any:
        response = self.request(fields, undo)
        while "attempt" in response:
            report = self.attempt(fields["name"], body, response["attempt"])
            response = self.request({"name": fields["name"], "report": report})
        return response.get("value")

    def attempt(self, name: str, body: Body, attempt: Json) -> Json:
        aborted = threading.Event()

        def run() -> Any:
            thread_state.in_step = True
            return body(attempt, aborted)

        work = spawn(run)
        if not wait([work], 0.1).done:
            # The index is taken here, so that the report cannot overtake the watch.
            watch = spawn(self.send, {"name": name, "watch": {}}, next(self.indexes))
            if work not in wait([work, watch], return_when="FIRST_COMPLETED").done:
                aborted.set()
                if not wait([work], watch.result()["stop_within_ms"] / 1000).done:
                    return {"unfinished": True}
        if error := work.exception():
            return {"error": describe(error)}
        try:
            return {"value": self.checked(work.result())}
        except (TypeError, ValueError) as error:
            return {"invalid_result": str(error)}

    def checked(self, value: Any) -> Any:
        size = len(json.dumps(value))
        if size > (limit := self.turn["execution"]["value_bytes_max"]):
            raise ValueError(f"the result has {size} bytes, the limit is {limit}")
        return value

    def send(self, fields: Json, index: int | None = None) -> Json:
        numbered = {"index": next(self.indexes) if index is None else index}
        response = self.post(numbered | fields)
        while response.get("repeat"):
            response = self.post(numbered)
        with self.changed:
            self.has_ended |= not response
            self.changed.wait_for(
                lambda: self.has_ended or response["sequence"] == self.next_sequence
            )
            self.next_sequence += 1
            self.changed.notify_all()
        if self.has_ended:
            thread_state.refusals = getattr(thread_state, "refusals", 0) + 1
            if thread_state.refusals > REFUSALS_MAX:
                # A loop that catches everything would spin, and a thread cannot be killed.
                threading.Event().wait()
            raise Suspended
        return response

    def post(self, body: Json) -> Json:
        """Returns an empty response if the execution has ended."""
        if self.has_ended:
            return {}
        url = self.turn["callback_url"] + "/workflow"
        try:
            with OPENER.open(url, json.dumps(body).encode()) as response:
                return json.load(response)
        except OSError as error:
            if isinstance(error, HTTPError) and error.code == 400:
                raise ValueError(json.load(error)["error"]["message"]) from None
            return {}
