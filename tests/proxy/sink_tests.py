"""The hosts in TypeScript, Python and Java emit to a real sink, as their guides show.

The other SDKs test this with the examples of their guides.
"""

import http.server
import json
import os
import queue
import subprocess
import threading
from pathlib import Path

from language_hosts import build, hosts, wait_for_types
from processes import CALLBOARD, TIMEOUT, Node, eventually, kill_tree, run

LANGUAGES = ["typescript", "python", "java"]


def test_an_emitted_event_reaches_the_sinks_receiver(tmp_path, request):
    build(LANGUAGES)
    received = queue.Queue()

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            received.put((self.headers["event-key"], json.loads(body)))
            self.send_response(204)
            self.end_headers()

    receiver = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    request.addfinalizer(receiver.shutdown)
    address = f"127.0.0.1:{receiver.server_port}"
    definitions = tmp_path / "connectors.yaml"
    definitions.write_text(f"sinks: {{shipments: {{http: {{url: 'http://{address}/'}}}}}}")

    with Node(tmp_path / "data") as node, hosts(node, LANGUAGES):
        ports = ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]
        command = [Path(CALLBOARD).with_name("callboard-connect"), "--allow-host", address, *ports]
        connect = subprocess.Popen(command, env=os.environ | {"CALLBOARD_SERVER": node.address})
        request.addfinalizer(lambda: kill_tree(connect))
        apply = ["--server", node.address, "connectors", "apply", definitions]
        eventually(lambda: run(*apply).returncode == 0)
        types = [f"Values{language.title()}" for language in LANGUAGES]
        wait_for_types(node, ["sink.shipments", *types])
        for name in types:
            node.call(f"{name}/order-{name}/ship")
            assert received.get(timeout=TIMEOUT) == (f"order-{name}", {"order": f"order-{name}"})
