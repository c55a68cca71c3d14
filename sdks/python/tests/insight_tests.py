"""Tests for cluster inspection, against a real node and against fakes for paging and failures."""

import asyncio
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any

import grpc
import pytest

from callboard import (
    ActorError,
    BlockingClient,
    CallError,
    Client,
    Code,
    Context,
    JsonActor,
    action,
)
from callboard.protocol.callboard.control.v1 import control_pb2 as pb
from callboard.protocol.callboard.control.v1 import insight_pb2
from callboard.protocol.callboard.control.v1.control_rpc import ActorsService
from callboard.protocol.callboard.control.v1.insight_rpc import InsightService
from callboard.rpc import Rpc
from callboard.stacktraces import stack_trace
from fake_node import scripted_server
from real_node import TIMEOUT, served, until

HELD, OPEN = asyncio.Event(), asyncio.Event()


def read_prices(message: str, depth: int) -> None:
    if depth:
        look_further(message, depth - 1)
    raise ValueError(message)


def look_further(message: str, depth: int) -> None:
    """Adds a distinct stack frame, because Python collapses repeated frames in a traceback."""
    read_prices(message, depth)


class Shelf(JsonActor[str]):
    def initial(self) -> str:
        return ""

    @action()
    async def put(self, ctx: Context[str], text: str) -> int:
        ctx.state = text
        ctx.tags["size"] = "large" if len(text) > 5 else "small"
        return len(text)

    @action(turn_timeout=timedelta(minutes=10))
    async def hold(self, ctx: Context[str]) -> None:
        HELD.set()
        await OPEN.wait()

    @action()
    async def refuse(self, ctx: Context[str]) -> None:
        raise ActorError(Code.FAILED_PRECONDITION, "FULL")

    @action()
    async def crash(self, ctx: Context[str], times: int) -> None:
        try:
            read_prices("é\ud800" * times * 100, times)
        except ValueError as error:
            raise RuntimeError("no prices") from error


async def keys(client: Client, **options: Any) -> list[str]:
    return [one.actor.key async for one in client.actors.list("Shelf", **options)]


async def all_actors_are_listed_by_prefix_tag_and_size(server: str) -> None:
    async with served(server, Shelf) as client:
        for key, text in {"l-a": "middle", "l-b": "x", "l-c": "the largest", "other": "x"}.items():
            await client.call("Shelf", key, "put", text)
        assert await keys(client, prefix="l-") == ["l-a", "l-b", "l-c"]
        assert await keys(client, prefix="l-", tags={"size": "large"}) == ["l-a", "l-c"]
        assert await keys(client, prefix="l-", largest="state", limit=2) == ["l-c", "l-a"]
        with pytest.raises(ValueError, match="only must be one of busy, stuck, failing"):
            await keys(client, only="idle")
        with pytest.raises(TypeError, match="unknown option stuck"):
            await keys(client, stuck=True)


async def a_busy_actor_reports_its_running_call_host_and_waiting_calls(server: str) -> None:
    async with served(server, Shelf) as client:
        await client.send("Shelf", "busy", "hold", idempotency_key="first")
        await HELD.wait()
        later = asyncio.ensure_future(client.call("Shelf", "busy", "put", "later"))
        try:
            info = await until(lambda: client.actors.get("Shelf", "busy"), lambda a: a.mailbox == 2)
            assert info.condition == "running" and info.running and info.running.host
            assert (info.running.action, info.running.request_id) == ("hold", "first")
            assert [one.action for one in info.waiting] == ["put"]
            sessions = {one.host: one.types for one in (await client.hosts()).sessions}
            assert sessions[info.running.host] == ("default/Shelf",)
            assert info.running.host.version == "v7"
            assert await keys(client, only="busy") == ["busy"]
            assert await keys(client, largest="mailbox") == ["busy"]
        finally:
            OPEN.set()
            await later


async def only_operators_see_the_stack_of_a_crash_with_its_cause(server: str) -> None:
    async with served(server, Shelf) as client:
        for name, argument in (("refuse", None), ("put", []), ("crash", 1), ("crash", 200)):
            with pytest.raises(CallError) as raised:
                await client.call("Shelf", "failing", name, argument)
            assert "read_prices" not in str(raised.value)
        found = await until(
            lambda: client.failures("Shelf", "failing"), lambda one: len(one.turns) == 4
        )
        deep, shallow, unread, declared = sorted(found.turns, key=lambda turn: turn.action)
        for turn in (deep, shallow):
            chain = r"in read_prices\n.*\nValueError: é\\ud800(?s:.*)RuntimeError: no prices\n$"
            assert re.search(chain, turn.stack_trace), turn.stack_trace
        assert "PayloadError" in unread.stack_trace
        assert declared.error and (declared.error.reason, declared.stack_trace) == ("FULL", "")
        activity = await client.activity(Shelf.definition)
        (crash,) = (one for one in activity.types[0].actions if one.action == "crash")
        assert (crash.host_time.count, crash.failures) == (2, {"ACTION_ERROR": 2})
        assert activity.bounds and crash.host_time.total


def a_long_chain_of_exceptions_keeps_both_of_its_ends() -> None:
    error = ValueError("the first")
    for number in range(200):
        cause, error = error, ValueError(f"{number} " + "ü" * 9000)
        error.__cause__ = cause
    text = stack_trace(error)
    assert len(text.encode()) <= 8192 and "the first" in text and "ValueError: 199 ü" in text


async def a_trace_returns_matching_turns_up_to_its_count(server: str) -> None:
    async with served(server, Shelf) as client:
        limits: dict[str, Any] = {"value_bytes": 20, "count": 2, "lasts": 600}
        async with client.trace("Shelf", "traced", action="put", values=True, **limits) as turns:
            await client.call("Shelf", "untraced", "put", "a")
            await client.send("Shelf", "traced", "refuse")
            await client.call("Shelf", "traced", "put", "b")
            await client.call("Shelf", "traced", "put", "c" * 30)
            first, second = [turn async for turn in turns]
        values = (first.argument, first.reply, first.state_after)
        assert [one and one.json for one in values] == ["b", 1, "b"]
        assert second.argument and (second.argument.cut, second.argument.bytes) == (True, 32)

        async with client.trace("Shelf", "quiet", lasts=600) as quiet:
            waiting = asyncio.ensure_future(anext(quiet, None))
            await client.hosts()
        assert await waiting is None


async def a_blocking_client_lists_and_traces(server: str) -> None:
    def look() -> None:
        with BlockingClient(server, timeout=TIMEOUT) as blocking:
            blocking.call("Shelf", "blocking", "put", "x")
            (one,) = blocking.each(blocking.client.actors.list("Shelf", prefix="blocking"))
            assert one.revision == 1
            assert list(blocking.each(blocking.client.trace("Shelf", "quiet", lasts=0.01))) == []

    async with served(server, Shelf):
        await asyncio.to_thread(look)


@asynccontextmanager
async def scripted(
    rpc: Rpc[Any, Any], answer: Callable[[Any, Any], AsyncIterator[Any]]
) -> AsyncIterator[Client]:
    """A client of a server that has one method."""
    async with (
        scripted_server({rpc: answer}) as address,
        Client(address, timeout=TIMEOUT) as client,
    ):
        yield client


async def a_listing_skips_empty_pages_and_sorts_by_size_across_pages() -> None:
    pages = [{"a": 5, "b": 3}, {}, {"c": 9, "d": 1}]
    asked: list[pb.ListActorsRequest] = []

    async def answer(request: pb.ListActorsRequest, _: Any) -> AsyncIterator[Any]:
        asked.append(request)
        number = int(request.page_token or 0)
        page = pb.ListActorsResponse(
            next_page_token=str(number + 1) if number < 2 else "", silent_nodes=[4] * (number == 1)
        )
        for key, size in pages[number].items():
            page.actors.add(state_bytes=size).actor.key = key
        yield page

    async with scripted(ActorsService.LIST_ACTORS, answer) as client:
        silent: list[tuple[int, ...]] = []
        assert await keys(client, only="stuck", on_silent=silent.append) == ["a", "b", "c", "d"]
        assert silent == [(4,)]
        assert await keys(client, only="failing", limit=3) == ["a", "b", "c"]
        assert await keys(client, largest="state", limit=2) == ["c", "a"]
    assert asked[2].only == pb.ActorFilter.ACTOR_FILTER_STUCK
    assert asked[5].only == pb.ActorFilter.ACTOR_FILTER_FAILING


async def a_trace_is_retried_until_it_starts_and_reports_gaps() -> None:
    attempts: list[object] = []
    seen = asyncio.Event()

    async def answer(request: object, context: Any) -> AsyncIterator[Any]:
        attempts.append(request)
        if len(attempts) == 2:
            yield insight_pb2.TraceTurnsResponse()
            turns = [insight_pb2.EndedTurn(action="put")]
            yield insight_pb2.TraceTurnsResponse(turns=turns, dropped=7, silent_nodes=[4])
            await seen.wait()
        await context.abort(grpc.StatusCode.UNAVAILABLE)

    async with scripted(InsightService.TRACE_TURNS, answer) as client:
        trace = client.trace("Shelf")
        assert (await anext(trace)).action == "put"
        seen.set()
        with pytest.raises(CallError) as broken:
            await anext(trace)
        assert broken.value.code == Code.UNAVAILABLE
        assert (trace.dropped, trace.silent_nodes, len(attempts)) == (7, (4,), 2)
