"""Tests of authentication, permissions and allowed hosts. kafka_tests.py runs them."""

import base64
import contextlib
import http.server
import json
import socketserver
import ssl
import struct
import threading
import time
import urllib.parse

from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from confluent_kafka import admin

from contract import LEDGER, numbered
from kafka_broker import PASSWORD, login, results
from kafka_source import expect, into
from processes import eventually
from services import free_port

TRUST = {"ca": {"secret": "ca.pem"}}
IDENTITY = {"certificate": {"secret": "client.pem"}, "key": {"secret": "client.key"}}


@contextlib.contextmanager
def tls_server(broker, handler):
    """Runs a server with the broker's certificate. The handler appends to its list `seen`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(broker.folder / "keystore.pem")
    with socketserver.TCPServer(("127.0.0.1", 0), handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.seen, server.host = [], f"127.0.0.1:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


class TokenEndpoint(http.server.BaseHTTPRequestHandler):
    """Issues the unsigned tokens that Kafka's built-in validator accepts."""

    def do_POST(self):
        form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        client = base64.b64decode(self.headers["Authorization"].split()[1]).decode()
        if client != f"connect:{PASSWORD}" or form["grant_type"] != ["client_credentials"]:
            self.send_error(401)
            return
        self.server.seen += form["scope"]
        claims = {"sub": "connect", "scope": form["scope"], "exp": int(time.time()) + 300}
        parts = [json.dumps(it).encode() for it in ({"alg": "none"}, claims)]
        token = "".join(base64.urlsafe_b64encode(it).decode().rstrip("=") + "." for it in parts)
        # The client replaces a token 30 seconds before it expires.
        body = json.dumps({"access_token": token, "expires_in": 35}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class IamListener(socketserver.StreamRequestHandler):
    """Accepts the SASL handshake, and records the signed request. Only AWS has the real server."""

    def frame(self):
        return self.rfile.read(int.from_bytes(self.rfile.read(4)))

    def handle(self):
        handshake = self.frame()
        assert handshake.endswith(b"AWS_MSK_IAM")
        self.wfile.write(struct.pack(">i4shi", 10, handshake[4:8], 0, 0))
        request = self.frame()
        self.server.seen.append(json.loads(request[request.index(b'{"') :]))


def cause(app, name):
    return app.wait_for(name, state="failing")["cause"]


def allow_guest(broker, topic, operation):
    resource = (admin.ResourceType.TOPIC, topic, admin.ResourcePatternType.LITERAL)
    rule = admin.AclBinding(*resource, "User:guest", "*", operation, admin.AclPermissionType.ALLOW)
    results(broker.admin.create_acls([rule]))


def last_error(app, name):
    return (app.status(name).get("last_error") or {}).get("message", "")


class Security:
    def test_scram_tls_and_client_certificates(self, app, broker, topic):
        sections = {
            "scram256": broker.source(topic, sasl=login("SCRAM-SHA-256")),
            "scram512": broker.source(topic, "TLS", sasl=login("SCRAM-SHA-512"), tls=TRUST),
            "mutual": broker.source(topic, "MTLS", sasl=None, tls=TRUST | IDENTITY),
        }
        sources = {name: into(broker, topic, name) | it for name, it in sections.items()}
        app.apply(sources=sources, sinks={"out": sections["mutual"]})
        app.emit("out", {"n": 1})
        for name in sections:
            expect(app, [1], name)

    def test_failed_authentication_names_its_cause(self, app, broker, topic):
        other = {"ca": {"secret": "other-ca.pem"}}
        cases = {
            "scram": (broker.sink(topic, sasl=login("SCRAM-SHA-512", "nobody")), "credentials"),
            "no-sasl": (broker.sink(topic, sasl=None), "`sasl`"),
            "no-tls": (broker.sink(topic, "TLS"), "`tls`"),
            "untrusted": (broker.sink(topic, "TLS", tls=other), "UnknownIssuer"),
            "no-certificate": (broker.sink(topic, "MTLS", sasl=None, tls=TRUST), "credentials"),
        }
        assert app.try_apply(sinks={name: it for name, (it, _) in cases.items()}).returncode != 0
        for name, (_, text) in cases.items():
            assert text in cause(app, name)

    def test_oauth_tokens_and_sessions_are_renewed(self, app, broker, name):
        broker.create(name, 1)
        with tls_server(broker, TokenEndpoint) as server:
            app.add_connector(broker, "--allow-host", server.host)
            sasl = {
                "mechanism": "OAUTHBEARER",
                "token_url": f"https://{server.host}/token",
                "token_ca": TRUST["ca"],
                "client_id": "connect",
                "client_secret": {"secret": "password"},
                "scope": "orders",
            }

            def section(lag_group=None, **changes):
                return broker.source(
                    name, "TLS", tls=TRUST, sasl=sasl | changes, lag_group=lag_group
                )

            app.apply(sources={"in": section(lag_group=False) | LEDGER})
            app.try_apply(sinks={"id": section(client_id="x"), "scope": section(scope="other")})
            assert "401" in cause(app, "id")
            assert "credentials" in cause(app, "scope")
            eventually(lambda: server.seen.count("orders") > 1)
            broker.publish(name, numbered([1]))
            expect(app, [1])
            assert not last_error(app, "in")
            elsewhere = section(token_url=f"https://127.0.0.1:{free_port()}/token")
            assert "--allow-host" in app.try_apply(sinks={"out": elsewhere}).stderr

    def test_the_msk_signature_equals_that_of_the_aws_sdk(self, app, broker):
        secret = {"secret": "password"}
        keys = {"access_key_id": "TESTKEY", "secret_access_key": secret, "session_token": secret}
        sasl = {"mechanism": "AWS_MSK_IAM", "region": "eu-west-1", "credentials": keys}
        with tls_server(broker, IamListener) as server:
            app.add_connector(broker, "--allow-host", server.host)
            sink = broker.sink("orders", brokers=server.host, tls=TRUST, sasl=sasl)
            app.try_apply(sinks={"out": sink})
            signed = eventually(lambda: server.seen)[0]
        date = signed["x-amz-date"]
        assert signed["x-amz-credential"].startswith(f"TESTKEY/{date[:8]}/eu-west-1/")
        assert signed["x-amz-security-token"] == PASSWORD
        names = ["Algorithm", "Credential", "Date", "Expires", "Security-Token", "SignedHeaders"]
        query = {f"X-Amz-{it}": signed[f"x-amz-{it.lower()}"] for it in names}
        query["Action"] = "kafka-cluster:Connect"
        request = AWSRequest("GET", "https://127.0.0.1/", params=query)
        request.context["timestamp"] = date
        signer = SigV4QueryAuth(Credentials("TESTKEY", PASSWORD), "kafka-cluster", "eu-west-1")
        text = signer.string_to_sign(request, signer.canonical_request(request))
        assert signed["x-amz-signature"] == signer.signature(text, request)

    def test_read_and_write_on_the_topic_are_sufficient(self, app, broker, topic):
        section = broker.source(topic, sasl=login(username="guest"))
        # With Describe alone, every request of a source succeeds except the fetch.
        allow_guest(broker, topic, admin.AclOperation.DESCRIBE)
        app.try_apply(sources={"in": section | LEDGER}, sinks={"out": section})
        assert "lack the permission" in cause(app, "in")
        allow_guest(broker, topic, admin.AclOperation.READ)
        broker.publish(topic, numbered([0]))
        app.emit("out", {"n": 1}, key="k0")
        eventually(lambda: "cannot publish" in last_error(app, "out"))
        eventually(lambda: "lag_group" in last_error(app, "in"))
        allow_guest(broker, topic, admin.AclOperation.WRITE)
        expect(app, [0, 1])

    def test_an_advertised_address_must_be_allowed(self, app, broker, name):
        broker.create(name, 1)
        advertised = broker.service.addresses["OPEN"]
        alias = advertised.replace("127.0.0.1", "localhost")
        app.add_connector(None, "--allow-host", alias)
        result = app.try_apply(sinks={"out": broker.sink(name, brokers=alias, sasl=None)})
        assert f"--allow-host {advertised}" in result.stderr

    def test_one_reachable_address_is_enough(self, app, broker, name):
        broker.create(name, 1)
        down = f"127.0.0.1:{free_port()}"
        app.add_connector(broker, "--allow-host", down)
        brokers = f"{down}, {broker.service.addresses['SASL']}"
        app.apply(sinks={"out": broker.sink(name, brokers=brokers)})

    def test_invalid_settings_are_rejected(self, app, broker, topic):
        cases = {
            "one topic": {"topic": "a,b"},
            "HOST:PORT": {"brokers": f"SASL_SSL://{broker.hosts[0]}"},
            "SCRAM-SHA-512": {"sasl": login("GSSAPI")},
            "{secret: NAME}": {"sasl": login() | {"password": PASSWORD}},
            "only to sources": {"lag_group": "monitor"},
        }
        for text, settings in cases.items():
            error = app.try_apply(sinks={"out": broker.sink(topic, **settings)}).stderr
            assert text in error
            assert PASSWORD not in error
