"""A real RabbitMQ server with a plain and a TLS listener."""

import contextlib
import itertools
import os
import secrets
import subprocess
from pathlib import Path

import pika

from http_certificates import Certificates
from processes import ROOT, TIMEOUT
from services import Broker, Message, Service, free_port, is_listening

VHOST = "shop/eu"


class RabbitMq(Broker):
    kind = "rabbitmq"

    def __init__(self, folder, first=None):
        """With `first`, the server joins that server's cluster when it starts."""
        install = [ROOT / "tests/scripts/tools.sh", "rabbitmq"]
        programs = Path(subprocess.check_output(install, text=True).strip())
        self.scripts = programs.parent / "lib/rabbitmq/sbin"
        self.port, tls_port, epmd_port = free_port(), free_port(), free_port()
        self.hosts = [f"127.0.0.1:{self.port}", f"127.0.0.1:{tls_port}"]
        certificates = Certificates(folder)
        self.secrets = {"password": secrets.token_hex(16)} | certificates.secrets
        self.login = {
            "servers": self.hosts[0],
            "vhost": VHOST,
            "username": "app",
            "password": {"secret": "password"},
        }
        if first:
            self.secrets, epmd_port = first.secrets, int(first.env["ERL_EPMD_PORT"])
        self.first = first
        self.configure(folder, *certificates.server)
        self.env = {
            "PATH": f"{programs}:{os.environ['PATH']}",
            "HOME": first.env["HOME"] if first else str(folder),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(epmd_port),
            "ERL_AFLAGS": "-kernel inet_dist_use_interface {127,0,0,1}",
            "ERL_CRASH_DUMP_SECONDS": "0",
            "RABBITMQ_DIST_PORT": str(free_port()),
            "RABBITMQ_NODENAME": f"n{self.port}@localhost",
            "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
            "RABBITMQ_CONF_ENV_FILE": str(folder / "env"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "plugins"),
            "RABBITMQ_LOG_BASE": str(folder / "log"),
            "RABBITMQ_MNESIA_BASE": str(folder / "data"),
            # This keeps the server in the foreground.
            "RUNNING_UNDER_SYSTEMD": "true",
        }
        # Erlang would otherwise start epmd as a daemon that outlives the tests.
        self.epmd = Service(
            folder / "epmd.log", [programs / "epmd"], lambda: is_listening(epmd_port), self.env
        )
        self.service = Service(
            folder / "rabbitmq.log",
            [self.scripts / "rabbitmq-server"],
            lambda: is_listening(self.port) and is_listening(tls_port),
            self.env,
        )

    def configure(self, folder, ca, certificate, key):
        config = {
            "listeners.tcp.1": self.hosts[0],
            "listeners.ssl.1": self.hosts[1],
            "ssl_options.cacertfile": ca,
            "ssl_options.certfile": certificate,
            "ssl_options.keyfile": key,
            "ssl_options.verify": "verify_peer",
            "ssl_options.fail_if_no_peer_cert": "false",
            "ssl_cert_login_from": "common_name",
            "auth_mechanisms.1": "PLAIN",
            "auth_mechanisms.2": "EXTERNAL",
            "default_vhost": VHOST,
            "default_user": "app",
            "default_pass": self.secrets["password"],
        }
        if self.first:
            nodes = [self.first.env["RABBITMQ_NODENAME"], f"n{self.port}@localhost"]
            config["cluster_formation.peer_discovery_backend"] = "classic_config"
            config |= {
                f"cluster_formation.classic_config.nodes.{n}": it for n, it in enumerate(nodes)
            }
        (folder / "rabbitmq.conf").write_text("".join(f"{k} = {v}\n" for k, v in config.items()))
        (folder / "plugins").write_text("[rabbitmq_auth_mechanism_ssl].")
        (folder / "env").touch()

    def start(self):
        if not self.first:
            self.epmd.start()
        self.service.start()
        return self

    def close(self):
        self.service.kill()
        self.epmd.kill()

    def control(self, *arguments):
        command = [self.scripts / "rabbitmqctl", *arguments]
        subprocess.run(command, env=os.environ | self.env, check=True, timeout=TIMEOUT)

    @contextlib.contextmanager
    def channel(self):
        login = pika.PlainCredentials("app", self.secrets["password"])
        parameters = pika.ConnectionParameters("127.0.0.1", self.port, VHOST, login, heartbeat=0)
        with pika.BlockingConnection(parameters) as connection:
            yield connection.channel()

    def create(self, name, queue_type="quorum", **arguments):
        arguments = {f"x-{k.replace('_', '-')}": v for k, v in arguments.items()}
        with self.channel() as channel:
            channel.queue_declare(
                name, durable=True, arguments=arguments | {"x-queue-type": queue_type}
            )

    def state(self, name):
        """Returns a queue's `message_count` and `consumer_count`."""
        with self.channel() as channel:
            return channel.queue_declare(name, passive=True).method

    def source(self, name, **settings):
        return {self.kind: self.login | {"queue": name} | settings}

    def sink(self, name, **settings):
        return {self.kind: self.login | {"routing_key": name} | settings}

    def publish(self, name, messages, **properties):
        with self.channel() as channel:
            # The commit waits for all messages at once. With confirms, pika would wait for each.
            channel.tx_select()
            for it in messages:
                headers = it.headers | ({"event-key": it.key} if it.key else {})
                own = pika.BasicProperties(
                    message_id=it.id, headers=headers, delivery_mode=2, **properties
                )
                channel.basic_publish("", name, it.payload, own)
            channel.tx_commit()

    def consume(self, name):
        with self.channel() as channel:
            count = min(channel.queue_declare(name, passive=True).method.message_count, 1000)
            if not count:
                return []
            channel.basic_qos(prefetch_count=count)
            deliveries = list(
                itertools.islice(channel.consume(name, inactivity_timeout=TIMEOUT), count)
            )
            channel.cancel()
            channel.basic_ack(count, multiple=True)
        assert all(it.delivery_mode == 2 for _, it, _ in deliveries), "messages are persistent"
        return [
            Message(it.headers.get("event-key"), body, it.message_id, it.headers)
            for _, it, body in deliveries
        ]
