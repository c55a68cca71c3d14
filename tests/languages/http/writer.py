"""The types `Tokens` and `Writer` of tests/workflows/README.md, without an SDK."""

import itertools
import json
import os
import threading
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request

from execution import OPENER, UNAVAILABLE, CallboardError, Json, describe

DIRECTORY = Path(os.environ["SCRIPT_DIRECTORY"])
BATCH_BYTES_MAX = 192 * 1024
ECHO = {"name": "echo", "description": "Returns its argument.", "key": "echo-{key}"}
ALL = {"name": "all", "sql": "SELECT _key", "tool": {"description": "Lists the writers."}}
TYPES = [
    {"name": "Tokens", "stream": {"retention_ms": 600_000}},
    {
        "name": "Writer",
        "actions": [{"name": "write"}, {"name": "follow"}, {"name": "echo", "tool": ECHO}],
        "queries": [ALL],
        "call_history": {"max_age_ms": 3_600_000, "payloads": True},
    },
]


def run_action(turn: Json) -> Json:
    """Returns the result of a turn of `Writer`."""
    argument: Any = turn.get("argument")
    result = {"state": {}, "reply": argument}
    try:
        if turn["action"] == "write":
            result["reply"] = {"stopped": write_values(turn, argument, {}, threading.Event())}
            result["tells"] = [{"type": "Tokens", "key": argument["key"], "action": "end"}]
        elif turn["action"] == "follow":
            result["reply"] = follow(turn["actor"]["system"], argument)
    except OSError:
        return {"error": UNAVAILABLE}
    except Exception as error:
        return {"error": describe(error)}
    return result


def write_values(turn: Json, order: Json, owner: Json, aborted: threading.Event) -> bool:
    """Returns whether the stream was stopped. `owner` has the part and the writer of a step."""
    sequences = itertools.count()

    def send(values: list[Any]) -> bool:
        write = {"type": "Tokens", "key": order["key"], "sequence": next(sequences)}
        response = post(turn["callback_url"] + "/stream", write | owner | {"values": values})
        if "error" in response:
            raise CallboardError(response["error"])
        return response["reply"]["stopped"]

    stopped = send([]) or any(send(batch) for batch in batches(order["values"]))
    while order.get("endless") and not stopped:
        if aborted.wait(0.01):
            raise RuntimeError("aborted")
        stopped = send(["."])
    thrown = DIRECTORY / f"{order['key']}.thrown"
    if order.get("throws") and not thrown.exists():
        thrown.touch()
        raise RuntimeError("boom")
    return stopped


def batches(values: list[Any]) -> list[list[Any]]:
    result: list[list[Any]] = []
    size = BATCH_BYTES_MAX
    for value in values:
        length = len(json.dumps(value)) + len(", ")
        if size + length > BATCH_BYTES_MAX:
            result.append([])
            size = 0
        result[-1].append(value)
        size += length
    return result


def follow(system: str, key: str) -> Json:
    """Reads a stream to its end by long polling."""
    server = os.environ["CALLBOARD_SERVER"].split(",")[0].removeprefix("http://")
    url = f"http://{server}/v1/{system}/Tokens/{quote(key, safe='')}/read"
    token = os.environ.get("CALLBOARD_TOKEN")
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    parts: dict[str, list[Any]] = {}
    page: Json = {"position": 0, "more": True}
    while page["more"] or page["status"] in ("absent", "open"):
        try:
            page = post(url, {"after": page["position"], "wait": True}, headers)
        except HTTPError as error:
            if error.code != 504:
                raise
            continue
        for event in page["events"]:
            if event.get("reset"):
                parts.pop(event["part"], None)
            if event.get("values"):
                parts.setdefault(event["part"], []).extend(event["values"])
    return {"values": list(itertools.chain(*parts.values())), "status": page["status"]}


def post(url: str, body: Json, headers: dict[str, str] | None = None) -> Json:
    all_headers = {"Content-Type": "application/json"} | (headers or {})
    with OPENER.open(Request(url, json.dumps(body).encode(), all_headers)) as response:
        return json.load(response)
