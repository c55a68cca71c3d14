"""Google's fake of Pub/Sub, behind TLS and checks of tokens and roles (pubsub_server)."""

import fcntl
import hashlib
import json
import subprocess
from pathlib import Path

import grpc
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)
from google.pubsub_v1 import PublisherClient, SubscriberClient

from processes import TARGET, run
from services import Broker, Message, Service, free_port, is_listening

SOURCE = Path(__file__).with_name("pubsub_server")
TOPICS, SUBSCRIPTIONS = "projects/shop/topics/", "projects/shop/subscriptions/"


def install():
    version = hashlib.sha256(b"".join(it.read_bytes() for it in sorted(SOURCE.iterdir())))
    program = TARGET / f"tools/pubsub-server/{version.hexdigest()[:16]}"
    program.parent.mkdir(parents=True, exist_ok=True)
    with program.with_name("lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            subprocess.run(
                ["go", "build", "-buildvcs=false", "-o", program], cwd=SOURCE, check=True
            )
    return program


def new_key():
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def key_file(role, key):
    """Returns the JSON key of a service account that has one role."""
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    fields = {"type": "service_account", "project_id": "shop", "private_key_id": "1"}
    return json.dumps(fields | {"private_key": pem, "client_email": f"{role}@shop.test"}, indent=2)


class PubSub(Broker):
    """Each topic has a subscription of the same name. `service` is only a relay to the fake."""

    kind = "pubsub"

    def __init__(self, folder):
        run("certs", folder).check_returncode()
        key, program = new_key(), install()
        public = key.public_key().public_bytes(Encoding.DER, PublicFormat.PKCS1)
        (folder / "account.der").write_bytes(public)
        self.secrets = {role: key_file(role, key) for role in ("publisher", "subscriber")}
        self.secrets["ca"] = (folder / "ca.pem").read_text()
        ports = [free_port() for _ in range(3)]
        self.endpoint, secure, self.emulator = (f"127.0.0.1:{port}" for port in ports)
        self.hosts = [self.endpoint, self.emulator]
        relay = [program, "relay", self.endpoint, secure]
        self.service = Service(folder / "relay.log", relay, lambda: is_listening(ports[0]))
        serve = [program, "serve", folder, self.emulator, secure]
        self.fake = Service(folder / "fake.log", serve, lambda: is_listening(ports[1]))
        self.channel = grpc.insecure_channel(self.emulator, [("grpc.enable_http_proxy", 0)])
        # A client that is given a channel looks for no credentials.
        self.publisher, self.subscriber = (
            client(transport=client.get_transport_class("grpc")(channel=self.channel))
            for client in (PublisherClient, SubscriberClient)
        )

    def close(self):
        self.channel.close()
        self.service.kill()
        self.fake.kill()

    def create(self, name):
        self.publisher.create_topic(name=TOPICS + name)
        self.publisher.create_topic(name=f"{TOPICS}{name}dead")
        # Only a subscription with a dead letter policy counts its deliveries.
        policy = {"dead_letter_topic": f"{TOPICS}{name}dead", "max_delivery_attempts": 100}
        self.subscriber.create_subscription(
            {
                "name": SUBSCRIPTIONS + name,
                "topic": TOPICS + name,
                "ack_deadline_seconds": 7,
                "enable_message_ordering": True,
                "dead_letter_policy": policy,
            }
        )

    def section(self, role, settings):
        access = {"endpoint": self.endpoint, "tls": {"ca": {"secret": "ca"}}}
        section = access | {"credentials": {"secret": role}} | settings
        return {"pubsub": {name: value for name, value in section.items() if value is not None}}

    def source(self, name, **settings):
        own = {"subscription": SUBSCRIPTIONS + name, "wait_time": "3s"}
        return self.section("subscriber", own | settings)

    def sink(self, name, **settings):
        return self.section("publisher", {"topic": TOPICS + name} | settings)

    def publish(self, name, messages):
        batch = [
            {"data": m.payload, "ordering_key": m.key, "attributes": m.headers} for m in messages
        ]
        self.publisher.publish(topic=TOPICS + name, messages=batch)

    def pull(self, name):
        reply = self.subscriber.pull(subscription=SUBSCRIPTIONS + name, max_messages=1000)
        return list(reply.received_messages)

    def consume(self, name):
        messages = []
        while batch := self.pull(name):
            messages += [it.message for it in batch]
            ids = [it.ack_id for it in batch]
            self.subscriber.acknowledge(subscription=SUBSCRIPTIONS + name, ack_ids=ids)
        return [
            Message(it.ordering_key, it.data, it.attributes["event-id"], dict(it.attributes))
            for it in messages
        ]

    def requests(self, method, name):
        """Returns how many requests connectors have sent for a subscription."""
        return self.fake.log().count(f"{method} {name}\n")
