"""A relay between a host and a node, which loses one of the node's frames."""

import select
import socket
import socketserver
import threading


class LossyRelay(socketserver.ThreadingTCPServer):
    """Closes the connection instead of passing on the first data that contain `pattern`."""

    daemon_threads = True

    def __init__(self, upstream, pattern):
        super().__init__(("127.0.0.1", 0), Pipe)
        self.upstream = upstream
        self.pattern = pattern
        self.has_lost = False
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def handle_error(self, *_):
        """Killed processes break their connections."""

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Pipe(socketserver.BaseRequestHandler):
    def handle(self):
        relay = self.server
        with socket.create_connection(relay.upstream.split(":")) as node:
            while True:
                source = select.select([self.request, node], [], [])[0][0]
                if not (data := source.recv(1 << 20)):
                    return
                if source is node and relay.pattern in data and not relay.has_lost:
                    relay.has_lost = True
                    return
                (self.request if source is node else node).sendall(data)
