"""Follows a resumable stream over server-sent events, in the way that EventSource does."""

import http.client
import json
import time

from processes import TIMEOUT


class StreamReader:
    def __init__(self, address, stream, token=""):
        self.address = address
        self.path = f"/v1/default/{stream}/read"
        self.headers = {"Accept": "text/event-stream"}
        if token:
            self.headers["Authorization"] = f"Bearer {token}"
        self.received = []
        self.resets = 0
        self.position = 0
        self.error = None
        self._connection = None
        self._response = None

    @property
    def values(self):
        return [value for _, value in self.received]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.disconnect()

    def disconnect(self):
        if self._connection:
            self._connection.close()
        self._connection = None

    def next_event(self):
        """Returns the fields of the next event. Reconnects after a lost connection."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            assert time.monotonic() < deadline, "no event has arrived"
            try:
                if fields := self._read_event():
                    return fields
            except OSError, http.client.HTTPException:
                self.disconnect()
                time.sleep(0.05)

    def _read_event(self):
        if not self._connection:
            self._connection = http.client.HTTPConnection(self.address, timeout=TIMEOUT)
            self._connection.request("GET", self.path, headers=self.headers)
            self._response = self._connection.getresponse()
            assert self._response.status == 200, self._response.read()
        fields = {}
        while (line := self._response.readline().decode()) != "\n":
            if not line.endswith("\n"):
                raise ConnectionError
            name, _, value = line[:-1].partition(": ")
            fields[name] = value
        if "id" in fields:
            self.headers["Last-Event-ID"] = fields["id"]
        return fields if "data" in fields else None

    def next_page(self):
        while "event" in (fields := self.next_event()):
            assert fields["event"] == "error", fields
        page = json.loads(fields["data"])
        for event in page["events"]:
            assert event["position"] > self.position
            if event.get("reset"):
                self.resets += 1
                self.received = [it for it in self.received if it[0] != event["part"]]
            self.received += [(event["part"], value) for value in event.get("values", [])]
        self.position = page["position"]
        self.error = page.get("error")
        return page

    def until(self, condition):
        while not condition():
            assert self.next_page()["status"] in ("absent", "open") or condition()

    def finish(self):
        """Returns the final status and values."""
        while (page := self.next_page())["more"] or page["status"] in ("absent", "open"):
            pass
        return page["status"], self.values
