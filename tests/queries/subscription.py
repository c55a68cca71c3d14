"""A live query or a followed log that is read in the background."""

import contextlib
import http.client
import json
import socket
import threading
import time
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from deployment import CallError, Client
from processes import TIMEOUT

Page = dict[str, Any]
RETRY_SECONDS = 0.05


class Subscription:
    """Subscribes at the client's first node.

    A new subscription would hide a lost wake-up. It therefore subscribes again only if the node
    has lost its lease, which a stalled machine can cause at any time.
    """

    def __init__(self, client: Client, path: str, **argument: object) -> None:
        self.pages: list[Page] = []
        self.error: Exception | None = None
        self.changed = threading.Condition()
        self.address = client.addresses[0]
        self.socket: socket.socket | None = None
        headers = client.headers | {"Accept": "application/x-ndjson"}
        body = json.dumps(argument) if argument else None
        self.request = ("POST" if body else "GET", f"/v1/default{path}", body, headers)
        threading.Thread(target=self.run, daemon=True).start()
        self.wait(lambda _: True)

    def __enter__(self) -> Subscription:
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)

    def run(self) -> None:
        while not self.error:
            try:
                self.read()
            except Exception as error:
                if str(error).startswith("LEASE_LOST"):
                    time.sleep(RETRY_SECONDS)
                    continue
                with self.changed:
                    self.error = error
                    self.changed.notify_all()

    def read(self) -> None:
        with contextlib.closing(http.client.HTTPConnection(self.address)) as connection:
            connection.request(*self.request)
            self.socket = connection.sock
            response = connection.getresponse()
            if response.status != 200:
                raise CallError(json.load(response))
            for line in filter(bytes.strip, response):
                self.receive(json.loads(line, parse_float=Decimal))
        raise EOFError("the stream has ended")

    def receive(self, message: Page) -> None:
        if "error" in message:
            raise CallError(message["error"])
        page = message["result"]
        if "changes" in page:
            rows = page["rows"] = list(self.pages[-1]["rows"])
            for change in page["changes"]:
                rows[change["index"] : change["index"] + change["remove"]] = change["insert"]
        with self.changed:
            self.pages.append(page)
            self.changed.notify_all()

    def wait(self, condition: Callable[[Page], object]) -> Page:
        """Returns the newest page once it meets the condition."""
        with self.changed:
            is_met = self.changed.wait_for(
                lambda: self.error or (self.pages and condition(self.pages[-1])), TIMEOUT
            )
            if self.error:
                raise self.error
            assert is_met, f"the newest page is still {self.pages[-1:]!s:.1000}"
            return self.pages[-1]

    def expect(self, rows: list[Page]) -> Page:
        return self.wait(lambda page: page["rows"] == rows)

    def expect_keys(self, *keys: str) -> Page:
        return self.wait(lambda page: tuple(row["key"] for row in page["rows"]) == keys)
