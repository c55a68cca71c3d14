"""Tests calls of generated methods against an ordinary gRPC server."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc.aio
import pytest

from callboard import CallError, Code, ServiceClient
from fake_node import scripted_server
from generated.actors_pb2 import Reply, Request
from generated.actors_rpc import Plain, Scratch


@asynccontextmanager
async def served(
    may_fail: asyncio.Event | None = None,
) -> AsyncIterator[tuple[ServiceClient, asyncio.Event]]:
    """Yields a client, and an event that is set when one of the server's streams ends."""
    over = asyncio.Event()

    async def write(request: Request, context: Any) -> AsyncIterator[Reply]:
        headers = dict(context.invocation_metadata())
        yield Reply(text=" ".join(headers[name] for name in request.text.split()))

    async def down(request: Request, context: Any) -> AsyncIterator[Reply]:
        context.add_done_callback(lambda _: over.set())
        for word in request.text.split():
            if word == "fail" and may_fail:
                await may_fail.wait()  # gRPC may drop unread messages when an error arrives
                await context.abort(grpc.StatusCode.NOT_FOUND, "no more")
            if word == "wait":
                await over.wait()
            yield Reply(text=word)

    async with (
        scripted_server({Scratch.WRITE: write, Plain.DOWN: down}) as address,
        ServiceClient(address, system="shop", token="t") as client,
    ):
        yield client, over


async def a_call_of_an_actor_service_carries_key_system_token_and_metadata() -> None:
    async with served() as (client, _):
        request = Request(text="callboard-actor-key callboard-system authorization trace")
        reply = await client.call(Scratch.WRITE, request, key="a/é 1%", metadata={"Trace": "7"})
        assert reply.text == "a/%C3%A9%201%25 shop Bearer t 7"
        with pytest.raises(ValueError, match="'user'"):
            await client.call(Scratch.WRITE, request, metadata={"user": "Jürgen"})
        with pytest.raises(CallError) as failed:
            await client.call(Plain.UNARY, request)
        assert failed.value.code == Code.UNIMPLEMENTED
        with pytest.raises(TypeError, match="takes Request, not Reply"):
            await client.call(Scratch.WRITE, reply)  # type: ignore[misc]
        with pytest.raises(TypeError, match="use stream"):
            await client.call(Plain.DOWN, request)
    with pytest.raises(CallError, match="closed"):
        await client.call(Scratch.WRITE, request)


async def a_stream_yields_its_messages_and_then_ends() -> None:
    may_fail = asyncio.Event()
    async with served(may_fail) as (client, _):
        with pytest.raises(CallError) as late:
            await anext(client.stream(Plain.DOWN, Request(text="wait"), timeout=0.01))
        assert late.value.code == Code.DEADLINE_EXCEEDED
        whole = client.stream(Plain.DOWN, Request(text="a b"))
        assert [reply.text async for reply in whole] == ["a", "b"]
        broken = client.stream(Plain.DOWN, Request(text="a fail"))
        assert (await anext(broken)).text == "a"
        may_fail.set()
        with pytest.raises(CallError, match="no more"):
            await anext(broken)


async def a_reader_that_leaves_cancels_its_stream() -> None:
    async with served() as (client, over):
        async for _ in client.stream(Plain.DOWN, Request(text="a wait")):
            break
        await over.wait()
