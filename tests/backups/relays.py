"""Relays that stand between a node and a real server, and inject faults."""

import contextlib
import http.client
import http.server
import select
import socket
import socketserver
import threading
import time

from processes import TIMEOUT


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, upstream, handler):
        super().__init__(("127.0.0.1", 0), handler)
        self.upstream = upstream
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.pattern = None
        self.has_held = threading.Event()
        self.is_released = threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    @contextlib.contextmanager
    def holding(self, pattern):
        """Holds requests that contain the pattern. Yields a function that waits for the first."""

        def wait():
            assert self.has_held.wait(TIMEOUT), f"no request contained {pattern}"

        self.has_held, self.is_released = threading.Event(), threading.Event()
        self.pattern = pattern
        try:
            yield wait
        finally:
            self.pattern = None
            self.is_released.set()

    def inspect(self, data):
        if (pattern := self.pattern) and pattern in data:
            self.has_held.set()
            self.is_released.wait(TIMEOUT)

    def handle_error(self, *_):
        """Killed processes break their connections."""

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class DatabaseRelay(Relay):
    def __init__(self, upstream):
        super().__init__(upstream, Pipe)


class Pipe(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        with socket.create_connection(self.server.upstream.split(":")) as database:
            database.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                source = select.select([self.request, database], [], [])[0][0]
                if not (data := source.recv(1 << 20)):
                    return
                if source is self.request:
                    self.server.inspect(data)
                (database if source is self.request else self.request).sendall(data)


class BucketRelay(Relay):
    def __init__(self, upstream):
        self.fault = None
        self.requests = []
        super().__init__(upstream, Forward)

    def count(self, method):
        return sum(line.startswith(method) for line in self.requests)


class Forward(http.server.BaseHTTPRequestHandler):
    def forward(self):
        relay, fault = self.server, self.server.fault
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        headers = {name.lower(): value for name, value in self.headers.items()}
        relay.requests.append(self.requestline)
        relay.inspect(self.requestline.encode())
        if fault == "down":
            return
        if fault == "full" and self.command in ("PUT", "POST"):
            self.send_error(507)
            return
        if fault == "slow":
            time.sleep(1.5)
        if fault == "credentials":
            headers["authorization"] = headers["authorization"][:-8] + "0" * 8
        with contextlib.closing(http.client.HTTPConnection(relay.upstream)) as server:
            server.request(self.command, self.path, body, headers)
            response = server.getresponse()
            content = response.read()
        if fault == "lost responses" and self.command == "PUT":
            return
        if fault == "unconditional" and response.status == 412:
            response.status, response.headers["etag"] = 200, '"0"'
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    def log_message(self, *_):
        pass
