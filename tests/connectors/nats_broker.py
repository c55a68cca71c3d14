"""A real NATS server, used with and without JetStream."""

import asyncio
import contextlib
import json
import secrets
import subprocess
import threading

import nats

from processes import ROOT, TIMEOUT
from services import Broker, Message, Service, free_port, is_listening


def headers_of(message):
    own = {"event-key": message.key, "Nats-Msg-Id": message.id}
    return message.headers | {name: value for name, value in own.items() if value}


def message_of(received):
    headers = received.headers or {}
    return Message(headers.get("event-key"), received.data, headers.get("Nats-Msg-Id"), headers)


class JetStream(Broker):
    """The stream `name` has the subjects `name.>`. `config` replaces parts of the configuration."""

    kind = "jetstream"

    def __init__(self, folder, **config):
        install = [ROOT / "tests/scripts/tools.sh", "nats"]
        program = subprocess.check_output(install, text=True).strip()
        self.port = free_port()
        self.hosts = [f"127.0.0.1:{self.port}"]
        self.secrets = {"password": secrets.token_hex(16)}
        self.login = {
            "servers": self.hosts[0],
            "username": "app",
            "password": {"secret": "password"},
        }
        self.file = folder / "nats.conf"
        self.config = {
            "listen": self.hosts[0],
            "max_payload": 8 << 20,
            "jetstream": {"store_dir": str(folder / "jetstream")},
            "authorization": {"users": [{"user": "app"} | self.secrets], "timeout": TIMEOUT},
        }
        self.configure(**config)
        command = [program, "-c", self.file]
        self.service = Service(
            folder / "nats.log", command, lambda: is_listening(self.port)
        ).start()
        self.positions, self._client, self._server = {}, None, None
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def configure(self, **config):
        self.config = {name: value for name, value in (self.config | config).items() if value}
        self.file.write_text(json.dumps(self.config, indent=1))

    def close(self):
        if self._client:
            with contextlib.suppress(OSError):
                self.run(self._client.close())
        self.service.kill()
        self.loop.call_soon_threadsafe(self.loop.stop)

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    @property
    def client(self):
        """A client that is connected to the current server process."""
        if self._server is not self.service.process:
            options = {"user": "app", "allow_reconnect": False, "connect_timeout": TIMEOUT}
            self._client = self.run(nats.connect(self.hosts[0], **options, **self.secrets))
            self._server = self.service.process
        return self._client

    @property
    def streams(self):
        return self.client.jetstream(timeout=TIMEOUT)

    def create(self, name, **config):
        self.run(self.streams.add_stream(name=name, subjects=[f"{name}.>"], **config))

    def data(self, name):
        return self.file.parent / "jetstream/jetstream/$G/streams" / name

    def delete(self, name):
        self.run(self.streams.delete_stream(name))

    def source(self, name, **settings):
        return {self.kind: self.login | {"stream": name} | settings}

    def sink(self, name, **settings):
        return {self.kind: self.login | {"stream": name, "subject": f"{name}.{{key}}"} | settings}

    def gather(self, operation, items):
        """Starts an operation for each item in order, with a few hundred in flight."""

        async def run_all(part):
            return await asyncio.gather(*map(operation, part))

        parts = (items[start : start + 500] for start in range(0, len(items), 500))
        return [result for part in parts for result in self.run(run_all(part))]

    def publish(self, name, messages, subject="events"):
        publish, subject = self.streams.publish, f"{name}.{subject}"
        self.gather(
            lambda it: publish(subject, it.payload, headers=headers_of(it) or None), messages
        )

    def consume(self, name):
        streams, start = self.streams, self.positions.get(name, 1)
        end = self.positions[name] = self.run(streams.stream_info(name)).state.last_seq + 1
        stored = self.gather(lambda sequence: streams.get_msg(name, sequence), range(start, end))
        return list(map(message_of, stored))


class CoreNats(JetStream):
    """Sources receive requests on the subject `name`. A stream records what sinks publish."""

    kind = "nats"

    def source(self, name, **settings):
        return {self.kind: self.login | {"subject": name} | settings}

    def sink(self, name, **settings):
        return {self.kind: self.login | {"subject": f"{name}.{{key}}"} | settings}

    def publish(self, name, messages):
        self.start_publishing(name, messages).result()

    def start_publishing(self, name, messages):
        """Repeats each request until it has a reply, one at a time per key. Returns a future."""

        async def request(client, message):
            while True:
                with contextlib.suppress(nats.errors.Error):
                    return await client.request(
                        name, message.payload, 3, headers=headers_of(message)
                    )
                await asyncio.sleep(0.3)

        async def send_key(client, key):
            for message in (it for it in messages if it.key == key):
                await asyncio.wait_for(request(client, message), TIMEOUT * 3)

        async def send_all():
            options = {"user": "app", "max_reconnect_attempts": -1, "reconnect_time_wait": 0.3}
            async with await nats.connect(self.hosts[0], **options, **self.secrets) as client:
                await asyncio.gather(*(send_key(client, key) for key in {m.key for m in messages}))

        return asyncio.run_coroutine_threadsafe(send_all(), self.loop)
