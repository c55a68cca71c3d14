"""Serves the page, and a token issuer for development.

The issuer signs a token for any name without a password, so it must stay on loopback.
"""

import json
import re
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm

AUDIENCE = "ai-agent"
TOKEN_SECONDS = 3600
KEY_ID = "development"
NAME = re.compile(r"[a-z0-9]{1,40}")
PUBLIC = Path(__file__).with_name("public")
FILES = {"/": PUBLIC / "index.html", "/app.js": PUBLIC / "app.js"}
#: The browser client's modules are served as they are, so that the example needs no bundler.
SDK = Path(__file__).resolve().parents[2] / "sdks/typescript/dist"
SDK_MODULE = re.compile(r"/sdk/((?:[\w-]+/)?[\w-]+\.js)")


class Website(ThreadingHTTPServer):
    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self._key = ec.generate_private_key(ec.SECP256R1())
        public_key = ECAlgorithm.to_jwk(self._key.public_key(), as_dict=True)
        discovery = {"issuer": self.url, "jwks_uri": f"{self.url}/jwks.json"}
        self.documents: dict[str, Any] = {
            "/.well-known/openid-configuration": discovery,
            "/jwks.json": {"keys": [public_key | {"kid": KEY_ID, "alg": "ES256", "use": "sig"}]},
        }

    def token_for(self, name: str, is_approver: bool = False) -> str:
        claims = {
            "iss": self.url,
            "aud": AUDIENCE,
            "sub": name,
            "exp": int(time.time()) + TOKEN_SECONDS,
            "groups": ["approvers"] if is_approver else [],
        }
        return jwt.encode(claims, self._key, "ES256", {"kid": KEY_ID})


class Handler(BaseHTTPRequestHandler):
    server: Website

    def do_GET(self) -> None:
        path = urlsplit(self.path).path
        module = SDK_MODULE.fullmatch(path)
        file = SDK / module[1] if module else FILES.get(path)
        if not self._has_own_host():
            # The node accepts calls only from this origin, and not from `localhost`.
            self._respond(302, b"", Location=self.server.url)
        elif file and file.is_file():
            kind = "text/javascript" if file.suffix == ".js" else "text/html; charset=utf-8"
            self._respond(200, file.read_bytes(), kind)
        elif path in self.server.documents:
            self._respond_json(200, self.server.documents[path])
        else:
            self._respond_json(404, {"message": "Not found."})

    def do_POST(self) -> None:
        url = urlsplit(self.path)
        fields = parse_qs(url.query)
        name = fields.get("name", [""])[0]
        if url.path != "/token" or not self._has_own_host():
            self._respond_json(404, {"message": "Not found."})
        elif not NAME.fullmatch(name):
            self._respond_json(400, {"message": "A name has 1 to 40 small letters and digits."})
        else:
            self._respond_json(200, {"token": self.server.token_for(name, "approver" in fields)})

    def log_message(self, *_: Any) -> None:
        pass

    def _has_own_host(self) -> bool:
        return f"http://{self.headers['Host']}" == self.server.url

    def _respond_json(self, status: int, document: object) -> None:
        self._respond(status, json.dumps(document).encode(), "application/json")

    def _respond(self, status: int, body: bytes, kind: str = "text/plain", **headers: str) -> None:
        self.send_response(status)
        for name, value in {"Content-Type": kind, **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)
