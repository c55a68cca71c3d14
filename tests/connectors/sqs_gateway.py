"""An HTTPS server in front of ElasticMQ that checks signatures, which ElasticMQ does not do."""

import contextlib
import http.client
import json
import re
import ssl
import threading
from collections import Counter, defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

REGION = "eu-west-1"
SECRET, TOKEN = "the-secret-access-key", "the-session-token"
# The access keys, with their session tokens.
KEYS = {"PERMANENT": None, "TEMPORARY": TOKEN}


class Gateway(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, certificates, broker_port):
        super().__init__(("127.0.0.1", 0), Handler)
        self.broker_port = broker_port
        # By queue and action: the number of requests, and responses that replace the next ones.
        self.counts, self.faults = Counter(), defaultdict(list)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(certificates / "server.pem", certificates / "server.key")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, address):
        # Tests kill both the broker and its clients.
        with (
            contextlib.suppress(OSError, http.client.HTTPException),
            self.tls.wrap_socket(request, server_side=True) as secure,
        ):
            super().finish_request(secure, address)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.broker = http.client.HTTPConnection("127.0.0.1", self.server.broker_port)
        with contextlib.closing(self.broker):
            super().handle()

    def do_POST(self):
        status, reply = self.respond(self.rfile.read(int(self.headers["content-length"])))
        body = reply if isinstance(reply, bytes) else json.dumps(reply).encode()
        self.send_response_only(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def respond(self, body):
        if not self.is_signed(body):
            # AWS also quotes the request.
            return 403, {"__type": "SignatureDoesNotMatch", "message": str(self.headers)}
        queue = json.loads(body)["QueueUrl"].rsplit("/")[-1].removesuffix(".fifo")
        kind = queue, self.headers["x-amz-target"].removeprefix("AmazonSQS.")
        self.server.counts[kind] += 1
        if faults := self.server.faults[kind]:
            return faults.pop(0)
        self.broker.request("POST", self.path, body, dict(self.headers))
        response = self.broker.getresponse()
        return response.status, response.read()

    def is_signed(self, body):
        fields = dict(re.findall(r"(\w+)=([^,/]+)", self.headers["authorization"]))
        headers = {name: self.headers[name] for name in fields["SignedHeaders"].split(";")}
        request = AWSRequest("POST", f"https://{headers['host']}{self.path}", headers, body)
        request.context["timestamp"] = headers["x-amz-date"]
        signer = SigV4Auth(Credentials(fields["Credential"], SECRET), "sqs", REGION)
        text = signer.string_to_sign(request, signer.canonical_request(request))
        is_known = (fields["Credential"], headers.get("x-amz-security-token")) in KEYS.items()
        return is_known and signer.signature(text, request) == fields["Signature"]
