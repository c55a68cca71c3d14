"""Fixtures. The tests of a file share a node with an OpenID provider, access rules and shop.py."""

import base64
import json
import subprocess
from pathlib import Path
from urllib.parse import urlencode

import pytest

from deployment import SECURED, Client, Deployment, Node, free_address
from endpoint import Endpoint
from processes import request

HERE = Path(__file__).parent
RULES = [
    ["Cart/{subject}", "--action", "add"],
    ["Note/{subject}:*", "--action", "save"],
    ["Note/{subject}:*", "--action", "crash"],
    ["Note/{claim:org}:*", "--action", "share"],
    *(["refund/{subject}:*", "--action", it] for it in ("start", "status", "result", "cancel")),
]


class Shop(Deployment):
    def open(self):
        port = free_address().split(":")[1]
        self.issuer = f"http://127.0.0.1:{port}"
        issuer = self.spawn("node", HERE / "issuer.mjs", port, stdout=subprocess.PIPE)
        assert "ready\n" in issuer.stdout
        self.nodes = [Node(self.folder / "node")]
        self.address = self.nodes[0].address
        self.url = f"http://{self.address}/mcp"
        self.settings = SECURED | {
            "ACCESS__JWT_ISSUER": self.issuer,
            "ACCESS__JWT_AUDIENCE": "urn:shop",
            "LISTEN__CORS_ORIGINS": "https://shop.example",
            "MCP__ENABLED": "true",
            "MCP__URL": self.url,
            "MCP__SCOPES": "tools",
        }
        self.launch(*self.nodes)
        self.client = Client([self.address], SECURED["ACCESS__ADMIN_KEY"])
        self.run_host(HERE / "shop.py")
        for rule in RULES:
            self.client.run("access", "allow", "jwt:*", "caller", *rule)
        self.admin = Endpoint(self.address, self.client.token)

    def token(self, user, audience=None):
        form = urlencode({"grant_type": "client_credentials", "resource": audience or self.url})
        secret = base64.b64encode(f"{user}:only-for-tests".encode()).decode()
        headers = {"Authorization": f"Basic {secret}"}
        return json.loads(request(f"{self.issuer}/token", form.encode(), headers)[1])[
            "access_token"
        ]

    def user(self, name, audience=None):
        return Endpoint(self.address, self.token(name, audience))


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    with Shop(tmp_path_factory.mktemp("shop")) as shop:
        shop.open()
        yield shop


@pytest.fixture
def app(tmp_path):
    with Deployment(tmp_path) as deployment:
        yield deployment
