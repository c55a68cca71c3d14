"""The metrics and the trace of runs."""

import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

from processes import Node, eventually, request
from programs import THROW, call, child, restart, signal, step
from script_app import EphemeralNode

#: The field numbers from an OTLP request to its spans, and those of a span.
SPANS = (1, 2, 2)
SPAN_FIELDS = {"trace": 1, "id": 2, "parent": 4, "name": 5}


def fields(message, number, *path):
    found = UnknownFieldSet(Empty.FromString(message))
    values = [it.data for it in found if it.field_number == number]
    return [inner for it in values for inner in fields(it, *path)] if path else values


class Collector(BaseHTTPRequestHandler):
    def do_POST(self):
        for span in fields(self.rfile.read(int(self.headers["Content-Length"])), *SPANS):
            decoded = {name: b"".join(fields(span, it)) for name, it in SPAN_FIELDS.items()}
            self.server.spans.append(decoded)
        self.send_response(200)
        self.end_headers()


@pytest.fixture
def collector():
    with ThreadingHTTPServer(("127.0.0.1", 0), Collector) as server:
        server.spans = []
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def test_a_run_has_one_trace_across_replays_restarts_calls_and_children(collector, own, tmp_path):
    url = f"http://127.0.0.1:{collector.server_port}/v1/traces"
    env = {"CALLBOARD__OTLP__TRACES_ENDPOINT": url, "CALLBOARD__OTLP__SAMPLE": "1"}
    own.use(Node(tmp_path / "data", env=env))
    add = call("add", "Ledger/k/add")
    run = own.start(add, signal("go"), child("c", add), restart(add)).suspends("go")
    run.signal("go")
    assert run.result() == [3]
    spans = collector.spans
    eventually(lambda: sum(b"Ledger" in it["name"] for it in spans) == 3)
    eventually(lambda: {it["parent"] for it in spans} - {it["id"] for it in spans} == {b""})
    assert len({it["trace"] for it in spans}) == 1
    assert len({it["id"] for it in spans}) == len(spans)
    assert sum(not it["parent"] for it in spans) == 1


def test_the_metrics_count_each_run_and_failed_attempt_once(own):
    own.use(EphemeralNode())
    replayed = own.start(step("a", throws=2, pause_ms=1), signal("go")).suspends("go")
    replayed.signal("go")
    replayed.result()
    own.start(step("a", fail="NO")).failure()
    blocked = own.start(THROW)
    blocked.blocked()
    blocked.call("terminate")
    metrics = request(f"http://{own.node.started['adminAddress']}/metrics")[1].decode()
    text = "\n".join(line for line in metrics.splitlines() if 'workflow="Script"' in line)
    runs = dict(re.findall(r'callboard_workflow_runs_total\{.*status="(\w+)".* (\d+)', text))
    once = dict.fromkeys(["completed", "failed", "blocked", "terminated"], "1")
    assert runs == {"running": "3", "cancelled": "0", **once}
    assert re.findall(r"callboard_workflow_step_failures_total\{.* (\d+)", text) == ["3"]
