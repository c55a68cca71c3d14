"""The other side of the HTTP connectors: a sender that retries, and a receiver process."""

import base64
import contextlib
import http.client
import http.server
import json
import random
import secrets
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from standardwebhooks import Webhook

from processes import eventually, request
from services import Broker, Message, Service, free_port, is_listening

SIGNED = {"standard_webhooks": {"key": {"secret": "password"}}}


def new_secret():
    return "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()


def signed(secret, event_id, body, when=None):
    """Returns the headers of Standard Webhooks."""
    when = when or datetime.now(UTC)
    return {
        "webhook-id": event_id,
        "webhook-timestamp": str(int(when.timestamp())),
        "webhook-signature": Webhook(secret).sign(event_id, when, body.decode()),
    }


class Http(Broker):
    """`publish` posts to the source "in" of `self.app`. `tls` is a CA, certificate and key file."""

    kind = "webhook"

    def __init__(self, folder, app=None, tls=()):
        port = free_port()
        self.folder, self.app, self.positions = folder, app, {}
        self.hosts = [f"127.0.0.1:{port}"]
        self.secrets = {"password": new_secret()}
        command = [sys.executable, __file__, folder, port, *tls]
        env = {"PYTHONPATH": str(Path(__file__).parents[1] / "proxy")}
        self.service = Service(folder / "receiver.log", command, lambda: is_listening(port), env)
        self.service.start()

    def close(self):
        self.service.kill()

    def create(self, name):
        (self.folder / name).touch()

    def source(self, name):
        return {"webhook": SIGNED}

    def sink(self, name, **settings):
        return {"http": {"url": f"http://{self.hosts[0]}/{name}"} | SIGNED | settings}

    def post(self, message, source="in"):
        """Sends one request to any connector process. Returns the status, or None."""
        event_id = message.id or secrets.token_hex(8)
        headers = {"content-type": "application/json"} | message.headers
        headers |= signed(self.secrets["password"], event_id, message.payload)
        headers |= {"event-key": message.key} if message.key else {}
        running = [it for it in self.app.connectors if it.process.poll() is None]
        url = f"{random.choice(running or self.app.connectors).url}/webhooks/{source}"
        with contextlib.suppress(OSError, http.client.HTTPException):
            return request(url, message.payload, headers)[0]

    def publish(self, name, messages, source="in"):
        def send_key(key):
            for message in (it for it in messages if it.key == key):
                eventually(lambda message=message: self.post(message, source) == 202)

        with ThreadPoolExecutor(16) as pool:
            list(pool.map(send_key, dict.fromkeys(it.key for it in messages)))

    def requests(self, name):
        """Returns all requests that the receiver has recorded for the path /`name`."""
        records = []
        for line in (self.folder / name).read_text().splitlines():
            # An incomplete line belongs to a request that has not been answered.
            with contextlib.suppress(ValueError):
                records.append(json.loads(line))
        return records

    def consume(self, name):
        records = self.requests(name)
        start, self.positions[name] = self.positions.get(name, 0), len(records)
        accepted = [(it["headers"], it["body"]) for it in records[start:] if it["status"] == 200]
        return [
            Message(
                headers.get("event-key"),
                body.encode("latin-1"),
                headers["idempotency-key"],
                headers,
            )
            for headers, body in accepted
        ]


class Receiver(http.server.BaseHTTPRequestHandler):
    """Records requests. The header `respond` lists the statuses for an event's first attempts."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        size = int(self.headers["content-length"])
        body = self.rfile.read(size).decode("latin-1")
        if len(body) < size:
            return
        headers = {name: value.encode("latin-1").decode() for name, value in self.headers.items()}
        script = iter(headers.get("respond", "").split())
        status = int(next(self.server.scripts.setdefault(headers["event-id"], script), 200))
        record = {"headers": headers, "body": body, "status": status, "time": time.time()}
        with self.server.lock, (self.server.folder / Path(self.path).name).open("a") as file:
            file.write("\n" + json.dumps(record))
        # The status 0 stands for a request that is never answered.
        if status:
            self.send_response_only(status)
            for name, value in headers.items():
                if name.startswith("respond-"):
                    self.send_header(name.removeprefix("respond-"), value)
            self.send_header("content-length", "0")
            self.end_headers()


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 512

    def __init__(self, folder, port, *tls):
        super().__init__(("127.0.0.1", int(port)), Receiver)
        self.folder, self.scripts, self.lock = Path(folder), {}, threading.Lock()
        if tls:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tls[0])
            context.load_cert_chain(*tls[1:])
            context.verify_mode = ssl.CERT_REQUIRED
            self.socket = context.wrap_socket(self.socket, True, do_handshake_on_connect=False)


if __name__ == "__main__":
    Server(*sys.argv[1:]).serve_forever()
