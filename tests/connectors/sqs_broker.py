"""ElasticMQ, an emulator of Amazon SQS."""

import fcntl
import subprocess
import sys
from pathlib import Path

import boto3
from botocore.config import Config

from processes import TARGET, run
from services import Broker, Message, Service, free_port, is_listening
from sqs_gateway import REGION, SECRET, TOKEN, Gateway

VERSION = "1.7.1"
POM = f"""<project><modelVersion>4.0.0</modelVersion>
<groupId>test</groupId><artifactId>elasticmq</artifactId><version>1</version>
<dependencies><dependency>
<groupId>org.elasticmq</groupId><artifactId>elasticmq-server_2.13</artifactId>
<version>{VERSION}</version>
</dependency></dependencies></project>"""
RELAY = Path(__file__).with_name("sqs_relay.py")
BATCH = 10


def install():
    """Returns the class path of the server."""
    folder = TARGET / f"tools/elasticmq-{VERSION}"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "lib").exists():
            (folder / "pom.xml").write_text(POM)
            command = ["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=new"]
            subprocess.run(command, cwd=folder, check=True)
            (folder / "new").rename(folder / "lib")
    return folder / "lib/*"


class Sqs(Broker):
    """Queues are FIFO queues, unless their name ends in `standard`.

    `service` is only a relay, because ElasticMQ reorders FIFO messages that it restores from disk.
    """

    kind = "sqs"

    def __init__(self, folder, on_disk=False):
        port, front = free_port(), free_port()
        settings = {
            "rest-sqs.bind-hostname": "127.0.0.1",
            "rest-sqs.bind-port": port,
            "rest-stats.enabled": "false",
            "messages-storage.enabled": str(on_disk).lower(),
            "messages-storage.uri": f"jdbc:h2:{folder}/messages;WRITE_DELAY=0",
        }
        command = ["java", "-Xmx400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        command += [f"-D{name}={value}" for name, value in settings.items()]
        command += ["-cp", install(), "org.elasticmq.server.Main"]
        self.emulator = Service(folder / "elasticmq.log", command, lambda: is_listening(port))
        run("certs", folder).check_returncode()
        self.gateway = Gateway(folder, port)
        relay = [sys.executable, RELAY, front, self.gateway.server_port]
        self.service = Service(folder / "relay.log", relay, lambda: is_listening(front))
        self.hosts = [f"127.0.0.1:{front}", f"127.0.0.1:{port}"]
        self.secrets = {"password": SECRET, "token": TOKEN, "ca": (folder / "ca.pem").read_text()}
        self.client = boto3.Session("PERMANENT", SECRET, region_name=REGION).client(
            "sqs",
            endpoint_url=f"http://127.0.0.1:{port}",
            config=Config(proxies={}, defaults_mode="legacy"),
        )

    def start(self):
        self.emulator.start()
        self.service.start()
        return self

    def close(self):
        self.service.kill()
        self.emulator.kill()
        self.gateway.shutdown()
        self.gateway.server_close()

    def url(self, name):
        suffix = "" if name.endswith("standard") else ".fifo"
        return f"https://{self.hosts[0]}/000000000000/{name}{suffix}"

    def create(self, name):
        queue = self.url(name).rsplit("/")[-1]
        attributes = {"FifoQueue": "true"} if queue.endswith(".fifo") else {}
        self.client.create_queue(QueueName=queue, Attributes=attributes)

    def sink(self, name, **settings):
        key = {"access_key_id": "PERMANENT", "secret_access_key": {"secret": "password"}}
        section = {"queue_url": self.url(name), "region": REGION, "credentials": key}
        section |= {"tls": {"ca": {"secret": "ca"}}} | settings
        return {"sqs": {name: value for name, value in section.items() if value is not None}}

    def source(self, name, **settings):
        return self.sink(name, **{"wait_time": "1s", "visibility_timeout": "6s"} | settings)

    def publish(self, name, messages):
        def entry(index, message):
            ids = {"MessageGroupId": message.key, "MessageDeduplicationId": message.id}
            headers = message.headers
            if name.endswith("standard"):
                ids, headers = {}, headers | {"event-key": message.key}
            attributes = {k: {"DataType": "String", "StringValue": v} for k, v in headers.items()}
            body = message.payload.decode()
            return {"Id": str(index), "MessageBody": body, "MessageAttributes": attributes} | ids

        for first in range(0, len(messages), BATCH):
            entries = [entry(*it) for it in enumerate(messages[first : first + BATCH])]
            reply = self.client.send_message_batch(QueueUrl=self.url(name), Entries=entries)
            assert not reply.get("Failed")

    def receive(self, name, **options):
        return self.client.receive_message(
            QueueUrl=self.url(name),
            MaxNumberOfMessages=BATCH,
            MessageAttributeNames=["All"],
            MessageSystemAttributeNames=["All"],
            **options,
        ).get("Messages", [])

    def consume(self, name):
        messages = []
        while batch := self.receive(name):
            for it in batch:
                attributes = it.get("MessageAttributes", {}).items()
                headers = {k: v.get("StringValue") or v["BinaryValue"] for k, v in attributes}
                key = it["Attributes"].get("MessageGroupId") or headers.get("event-key")
                message_id = it["Attributes"].get("MessageDeduplicationId")
                messages.append(Message(key, it["Body"].encode(), message_id, headers))
            entries = [
                {"Id": it["MessageId"], "ReceiptHandle": it["ReceiptHandle"]} for it in batch
            ]
            self.client.delete_message_batch(QueueUrl=self.url(name), Entries=entries)
        return messages

    def size(self, name):
        """Returns the number of messages that have not been deleted."""
        names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        reply = self.client.get_queue_attributes(QueueUrl=self.url(name), AttributeNames=names)
        return sum(map(int, reply["Attributes"].values()))
