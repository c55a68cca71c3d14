"""A Spawn application with the named actor Till, and a web server that calls it."""

import os
import shutil
import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import spawn


class Web(BaseHTTPRequestHandler):
    def do_GET(self):
        total = application.invoke("Till", "add")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(str(total).encode())


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
application = spawn.Application()
application.proxy = SimpleNamespace(address=f"127.0.0.1:{os.environ['PROXY_HTTP_PORT']}")
actions = ThreadingHTTPServer(("0.0.0.0", int(os.environ["USER_FUNCTION_PORT"])), spawn.Handler)
actions.application = application
threading.Thread(target=actions.serve_forever, daemon=True).start()
web = ThreadingHTTPServer(("0.0.0.0", 8800), Web)
if "--projection" in sys.argv:
    os.makedirs("/shared/protos", exist_ok=True)
    shutil.copy(Path(__file__).with_name("stock.proto"), "/shared/protos")
    application.actions = {"Fill": spawn.add, "Record": spawn.add}
    kinds = {"Shelf": spawn.UNNAMED, "StockList": spawn.PROJECTION}
    application.register(*(application.actor(*it) | {2: {}} for it in kinds.items()))
else:
    application.register()
web.serve_forever()
