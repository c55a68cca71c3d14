"""Sends raw JSON-RPC to a node's MCP endpoint."""

import json

from deployment import open_url

CURRENT = "2026-07-28"
META = {
    "io.modelcontextprotocol/protocolVersion": CURRENT,
    "io.modelcontextprotocol/clientCapabilities": {},
}


class Endpoint:
    def __init__(self, address, token="", query=""):
        self.url = f"http://{address}/mcp{query}"
        self.headers = {"Content-Type": "application/json"}
        if token:
            self.headers["Authorization"] = f"Bearer {token}"

    def post(self, body, headers=None):
        """Returns the response, with its parsed body in `json`. Sends a GET if the body is None."""
        with open_url(self.url, body, self.headers | (headers or {})) as response:
            response.json = json.loads(response.read() or "null")
            return response

    def send(self, method, headers=None, meta=None, **params):
        """Sends a request of the current revision."""
        params["_meta"] = META | (meta or {})
        own = {"MCP-Protocol-Version": CURRENT, "Mcp-Method": method}
        if "name" in params:
            own["Mcp-Name"] = params["name"]
        message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        return self.post(json.dumps(message).encode(), own | (headers or {}))

    def tools(self):
        return {it["name"]: it for it in self.send("tools/list").json["result"]["tools"]}

    def result(self, name, arguments, **options):
        reply = self.send("tools/call", name=name, arguments=arguments, **options).json
        assert "result" in reply, reply
        return reply["result"]

    def call(self, name, arguments, **options):
        """Returns the structured content of a call that must succeed."""
        result = self.result(name, arguments, **options)
        assert not result.get("isError"), result
        return result["structuredContent"]

    def failure(self, name, arguments, **options):
        """Returns the text of a call that must fail."""
        result = self.result(name, arguments, **options)
        assert result["isError"], result
        return result["content"][0]["text"]
