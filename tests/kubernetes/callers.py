"""Calls actors through an ActorSystem's Service, and checks that each call is applied once."""

import http.client
import json
import socket
import ssl
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from callboard import BlockingClient

from kube import FOLDER, MACHINE, TIMEOUT, eventually


class CallError(Exception):
    pass


class Http:
    """A plain HTTPS client with the client key. It keeps its connection, and never retries."""

    def __init__(self, namespace, name="shop", token=None, system="default"):
        self.access = namespace.secret(f"{name}-client")
        self._headers = {"Authorization": f"Bearer {token or self.access['token']}"}
        self._system = system
        context = ssl.create_default_context(cadata=self.access["ca.crt"])
        address = self.access["server"].removeprefix("https://")
        self._connection = http.client.HTTPSConnection(address, context=context, timeout=TIMEOUT)

    def call(self, kind, key, action, argument=None, timeout=120):
        path = "/".join(filter(None, ["/v1", self._system, kind, key, action]))
        headers = self._headers | {"callboard-timeout": f"{timeout}s"}
        try:
            self._connection.request("POST", path, json.dumps(argument), headers)
            response = self._connection.getresponse()
            body = response.read()
        except OSError:
            self.close()
            raise
        if response.status != 200:
            raise CallError(f"{response.status} {body.decode()}")
        return json.loads(body or "null")

    def close(self):
        self._connection.close()


class Load:
    """Counts up one actor per caller. Half of the callers use the SDK, and half use plain HTTP."""

    def __init__(
        self, namespace, callers=8, argument=1, total=lambda reply: reply, plain_http=True
    ):
        self.errors, self.wrong, self.slowest = [], [], 0
        self.counts = [0] * callers
        self._argument, self._total = argument, total
        self._stop = threading.Event()
        access, ca = namespace.secret("shop-client"), FOLDER / f"{namespace.name}-ca.crt"
        ca.write_text(access["ca.crt"])
        self._sdk = BlockingClient(access["server"], ca=ca, token=access["token"], timeout=120)
        clients = [
            Http(namespace) if plain_http and index % 2 else self._sdk for index in range(callers)
        ]
        self._threads = [
            threading.Thread(target=self._count, args=it, daemon=True) for it in enumerate(clients)
        ]
        for thread in self._threads:
            thread.start()

    def _count(self, index, client):
        key = uuid.uuid4().hex
        while not self._stop.wait(0.2):
            began = time.monotonic()
            try:
                total = self._total(client.call("Counter", key, "add", self._argument))
            except Exception as error:
                self.errors.append(f"{time.strftime('%T')} {type(client).__name__}: {error!r}")
                continue
            self.slowest = max(self.slowest, time.monotonic() - began)
            if total != self.counts[index] + 1:
                self.wrong.append(f"{key} went from {self.counts[index]} to {total}")
            self.counts[index] = total

    def check(self, expected_error=None):
        """Waits for a new answer to every caller, and returns the number of expected errors."""
        before = list(self.counts)
        eventually(
            lambda: all(map(int.__gt__, self.counts, before, strict=True)), lambda: self.errors[-3:]
        )
        (errors, self.errors), (wrong, self.wrong) = (self.errors, []), (self.wrong, [])
        unexpected = [it for it in errors if not expected_error or expected_error not in it]
        assert not unexpected, "\n".join(unexpected[:8])
        assert not wrong, "calls were lost or duplicated"
        print(
            f"{sum(self.counts)} calls so far, {len(errors)} errors, slowest {self.slowest:.1f} s"
        )
        self.slowest = 0
        return len(errors)

    def __enter__(self):
        self.check()
        return self

    def __exit__(self, failure, *_):
        try:
            if not failure:
                self.check()
        finally:
            self.stop()

    def stop(self):
        if not self._stop.is_set():
            self._stop.set()
            for thread in self._threads:
                thread.join()
            self._sdk.close()


class LongTurn:
    """A turn that runs until the test finishes it."""

    def __init__(self, namespace, kind):
        self._listener = socket.create_server((MACHINE, 0))
        self._listener.settimeout(TIMEOUT)
        address = f"{MACHINE}:{self._listener.getsockname()[1]}"
        call = (kind, uuid.uuid4().hex, "hold", address, TIMEOUT)
        self._reply = ThreadPoolExecutor(1).submit(Http(namespace).call, *call)

    def started(self):
        self._connection, _ = self._listener.accept()
        # A second attempt of the turn now fails.
        self._listener.close()
        with self._connection.makefile() as lines:
            self.pod = lines.readline().strip()
        return self

    def finish(self):
        self._connection.close()
        assert self._reply.result(TIMEOUT) == self.pod
