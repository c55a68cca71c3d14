"""Tests live results behind a proxy that resets idle HTTP/2 streams."""

import asyncio
from contextlib import closing, suppress

import pytest

from callboard import Client, Context, JsonActor, action
from real_node import TIMEOUT, served

DATA, RST_STREAM = 0x0, 0x3
INTERNAL_ERROR, CANCEL = 0x2, 0x8


class Journal(JsonActor[None]):
    @action
    async def write(self, ctx: Context[None], number: int) -> None:
        ctx.append_log(number)


class ResettingProxy:
    """Relays connections to a node, and resets their streams on request."""

    def __init__(self, node: str) -> None:
        self.node = node
        self.streams: set[tuple[asyncio.StreamWriter, bytes]] = set()

    def reset_streams(self, code: int) -> None:
        assert self.streams
        while self.streams:
            client, stream = self.streams.pop()
            client.write(bytes([0, 0, 4, RST_STREAM, 0]) + stream + code.to_bytes(4, "big"))

    async def serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        host, _, port = self.node.rpartition(":")
        frames, node = await asyncio.open_connection(host, int(port))
        with closing(client), closing(node), suppress(asyncio.IncompleteReadError, OSError):
            await asyncio.gather(self.relay_requests(requests, node), self.relay(frames, client))

    async def relay_requests(self, data: asyncio.StreamReader, to: asyncio.StreamWriter) -> None:
        while chunk := await data.read(65536):
            to.write(chunk)
        to.close()

    async def relay(self, frames: asyncio.StreamReader, to: asyncio.StreamWriter) -> None:
        while header := await frames.readexactly(9):
            payload = await frames.readexactly(int.from_bytes(header[:3], "big"))
            to.write(header + payload)
            if header[3] == DATA:
                self.streams.add((to, header[5:]))


@pytest.mark.parametrize("code", [INTERNAL_ERROR, CANCEL])
async def a_followed_log_resumes_after_a_reset(server: str, code: int) -> None:
    proxy = ResettingProxy(server)
    key = f"reset-{code}"
    with closing(await asyncio.start_server(proxy.serve, "127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        async with served(server, Journal) as client, Client(address, timeout=TIMEOUT) as reader:
            entries = reader.follow_log(Journal, key)
            for number in (1, 2, 3):
                await client.call("Journal", key, "write", number)
                assert (await anext(entries)).value == number
                proxy.reset_streams(code)
