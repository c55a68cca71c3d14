"""Apache Kafka from its Maven artifacts, with a listener for each kind of authentication."""

import contextlib
import fcntl
import subprocess

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ElectionType,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from processes import TARGET, TIMEOUT, eventually
from services import Broker, Message, Service, free_port

VERSION = "4.4.0"
ARTIFACTS = [("org.apache.kafka", "kafka_2.13", VERSION), ("org.slf4j", "slf4j-simple", "1.7.36")]
CLUSTER_ID = "Y2FsbGJvYXJkLXRlc3RzMQ"
PASSWORD = "kafka-test-password"
MESSAGE_BYTES_MAX = 4_000_000
# The tests' own clients use OPEN, and connectors use the other listeners.
LISTENERS = {"OPEN": "PLAINTEXT", "SASL": "SASL_PLAINTEXT", "TLS": "SASL_SSL", "MTLS": "SSL"}
SECURITY = "org.apache.kafka.common.security"
SCRAM = f"{SECURITY}.scram.ScramLoginModule required;"
LOGINS = {
    "PLAIN": f"{SECURITY}.plain.PlainLoginModule required "
    f'user_connect="{PASSWORD}" user_guest="{PASSWORD}";',
    "SCRAM-SHA-256": SCRAM,
    "SCRAM-SHA-512": SCRAM,
    "OAUTHBEARER": f"{SECURITY}.oauthbearer.OAuthBearerLoginModule required "
    'unsecuredLoginStringClaim_sub="broker" unsecuredValidatorRequiredScope="orders";',
}
SETTINGS = {
    "controller.listener.names": "CONTROLLER",
    "inter.broker.listener.name": "OPEN",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:connect;User:CN=client",
    "sasl.enabled.mechanisms": ",".join(LOGINS),
    "ssl.keystore.type": "PEM",
    "ssl.truststore.type": "PEM",
    "listener.name.mtls.ssl.client.auth": "required",
    "listener.name.tls.oauthbearer.connections.max.reauth.ms": 3000,
    "message.max.bytes": MESSAGE_BYTES_MAX,
    "offsets.topic.replication.factor": 1,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    "broker.heartbeat.interval.ms": 500,
    "log.cleaner.backoff.ms": 500,
    "log.cleaner.dedupe.buffer.size": 4_000_000,
    "log.retention.ms": -1,
    "num.network.threads": 1,
}


def install():
    """Downloads the server once, and returns its class path."""
    folder = TARGET / f"tools/kafka-{VERSION}"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "lib").exists():
            names = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>".format
            needs = "".join(f"<dependency>{names(*it)}</dependency>" for it in ARTIFACTS)
            (folder / "pom.xml").write_text(
                f"<project><modelVersion>4.0.0</modelVersion>{names('tests', 'kafka', 1)}"
                f"<dependencies>{needs}</dependencies></project>"
            )
            command = ["mvn", "-B", "-q", "dependency:copy-dependencies", "-DoutputDirectory=part"]
            subprocess.run(command, cwd=folder, check=True)
            (folder / "part").rename(folder / "lib")
    return f"{folder}/lib/*"


def make_certificates(folder):
    """Writes NAME.pem and NAME.key for a CA, the server, a client and an unrelated CA."""
    new = "openssl req -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1"
    leaf = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
    server = f"{leaf} -addext subjectAltName=IP:127.0.0.1"
    for name, options in {"ca": "", "other-ca": "", "server": server, "client": leaf}.items():
        command = f"{new} -subj /CN={name} -keyout {name}.key -out {name}.pem {options}"
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    parts = [(folder / name).read_text() for name in ("server.key", "server.pem")]
    (folder / "keystore.pem").write_text("".join(parts))


def results(futures):
    """Waits for a request of the admin client."""
    return [future.result(TIMEOUT) for future in futures.values()]


def login(mechanism="PLAIN", username="connect"):
    return {"mechanism": mechanism, "username": username, "password": {"secret": "password"}}


class Server(Service):
    """One Kafka process. Number 1 is also the controller."""

    def __init__(self, folder, number, controller):
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in LISTENERS}
        listeners = self.addresses | ({"CONTROLLER": controller} if number == 1 else {})
        protocols = LISTENERS | {"CONTROLLER": "PLAINTEXT"}
        settings = SETTINGS | {
            "node.id": number,
            "process.roles": "broker,controller" if number == 1 else "broker",
            "controller.quorum.voters": f"1@{controller}",
            "listeners": ",".join(map("://".join, listeners.items())),
            "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
            "log.dirs": folder / f"kafka-{number}",
            "ssl.keystore.location": folder / "keystore.pem",
            "ssl.truststore.location": folder / "ca.pem",
        }
        for listener in ("sasl", "tls"):
            for mechanism, module in LOGINS.items():
                settings[f"listener.name.{listener}.{mechanism.lower()}.sasl.jaas.config"] = module
        file = folder / f"kafka-{number}.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        java = ["java", "-Xmx400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", install()]
        command = [*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file]
        for bits in (256, 512):
            command += ["--add-scram", f"SCRAM-SHA-{bits}=[name=connect,password={PASSWORD}]"]
        formatted = subprocess.run([*command, "--ignore-formatted"], capture_output=True, text=True)
        assert formatted.returncode == 0, formatted.stderr[-4000:]
        super().__init__(folder / f"kafka-{number}.log", [*java, "kafka.Kafka", file])
        self.ready = lambda: b"Kafka Server started" in self.log_file.read_bytes()

    def start(self):
        self.log_file.write_text("")
        return super().start()


class Kafka(Broker):
    kind = "kafka"

    def __init__(self, folder):
        make_certificates(folder)
        self.folder, self.controller = folder, f"127.0.0.1:{free_port()}"
        self.service = Server(folder, 1, self.controller)
        self.hosts = list(self.service.addresses.values())
        files = ["ca.pem", "other-ca.pem", "client.pem", "client.key"]
        self.secrets = {"password": PASSWORD} | {it: (folder / it).read_text() for it in files}
        self.client = {
            "bootstrap.servers": self.service.addresses["OPEN"],
            "enable.metrics.push": False,
            "allow.auto.create.topics": False,
            "reconnect.backoff.max.ms": 200,
            "message.max.bytes": MESSAGE_BYTES_MAX,
            "log_level": 0,
        }
        self.consumers = {}

    def start(self):
        self.service.start()
        self.admin = AdminClient(self.client)
        return self

    def close(self):
        for consumer in self.consumers.values():
            consumer.close()
        self.service.kill()

    @contextlib.contextmanager
    def extra_server(self, number):
        """Adds a broker to the cluster for the duration of the block."""
        server = Server(self.folder, number, self.controller)
        try:
            yield server.start()
        finally:
            server.kill()
            # Kafka advertises a killed broker until its heartbeat times out. The next test's
            # connector would refuse the cluster, because that address is not an allowed host.
            eventually(lambda: number not in self.admin.list_topics(timeout=TIMEOUT).brokers)

    def create(self, name, partitions=4, config=None, replicas=(1,), last=None):
        """`last` replaces the replicas of the last partition."""
        assignment = [list(replicas)] * (partitions - 1) + [list(last or replicas)]
        topic = NewTopic(name, partitions, replica_assignment=assignment, config=config or {})
        results(self.admin.create_topics([topic]))
        self.wait_for_partitions(name, partitions)

    def wait_for_partitions(self, name, count):
        def have_leaders():
            wanted = {TopicPartition(name, index): OffsetSpec.latest() for index in range(count)}
            try:
                return results(self.admin.list_offsets(wanted))
            except KafkaException:
                return False

        eventually(lambda: len(self.partitions(name)) == count and have_leaders())

    def partitions(self, name):
        return self.admin.list_topics(name, TIMEOUT).topics[name].partitions

    def elect_preferred_leader(self, name):
        """Moves partition 0 back to its first replica, once that is in sync."""
        preferred = self.partitions(name)[0].replicas[0]
        eventually(lambda: preferred in self.partitions(name)[0].isrs)
        self.admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(name, 0)]).result(TIMEOUT)
        eventually(lambda: self.partitions(name)[0].leader == preferred)

    def data(self, name):
        """The tests that use it write to one partition."""
        segments = self.folder.glob(f"kafka-1/{name}-*/*.log")
        return max(segments, key=lambda it: it.stat().st_size).parent

    def delete(self, name):
        results(self.admin.delete_topics([name]))
        eventually(lambda: not self.partitions(name))

    def source(self, name, listener="SASL", **settings):
        section = {"brokers": self.service.addresses[listener], "topic": name, "sasl": login()}
        return {"kafka": {key: it for key, it in (section | settings).items() if it is not None}}

    sink = source

    def producer(self, settings=None):
        # murmur2 is the partitioner of the Java client. One request at a time keeps the order.
        defaults = {"partitioner": "murmur2", "max.in.flight": 1}
        return Producer(self.client | defaults | (settings or {}))

    def publish(self, name, messages, producer=None, **options):
        """`options` may set the `partition` and the `timestamp`."""
        producer, errors = self.producer() if producer is None else producer, []
        # Without this request, a new producer may look the topic up only after a second.
        producer.list_topics(name, TIMEOUT)
        options["on_delivery"] = lambda error, _: error and errors.append(error)
        for it in messages:
            producer.produce(name, it.payload, it.key, headers=it.headers, **options)
        assert (producer.flush(TIMEOUT), errors) == (0, [])

    def records(self, name):
        """Like `consume`, but returns the client's own messages."""
        if name not in self.consumers:
            settings = {"group.id": "tests", "enable.auto.commit": False, "check.crcs": True}
            self.consumers[name] = Consumer(self.client | settings)
            starts = [TopicPartition(name, it, OFFSET_BEGINNING) for it in self.partitions(name)]
            self.consumers[name].assign(starts)
        return [it for it in self.consumers[name].consume(10_000, 0.1) if not it.error()]

    def consume(self, name):
        messages = []
        for record in self.records(name):
            headers = {name: value.decode() for name, value in record.headers() or []}
            key = record.key() and record.key().decode()
            messages.append(Message(key, record.value(), headers.get("event-id"), headers))
        return messages
