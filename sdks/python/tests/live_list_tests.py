"""Lists, searches, lookups and the deletions of logs, on a real node."""

from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any

import pytest

from callboard import (
    BlockingClient,
    Change,
    Context,
    JsonActor,
    LogPage,
    LogSettings,
    ReadContext,
    Source,
    action,
)
from callboard.testing import TestKit
from loop import LOOP
from real_node import TIMEOUT, served, until


@dataclass
class Text:
    title: str = ""
    body: str = ""
    labels: list[str] = field(default_factory=list)


@dataclass
class Usage:
    uses: int = 0


class Note(
    JsonActor[Text],
    indexes={"text": "title words", "by_title": "title nocase, _created"},
    queries={
        "titled": "SELECT _key, body WHERE title = :title ORDER BY _created",
        "search": "SELECT Label.uses AS uses JOIN Label ON labels[] WHERE SEARCH(title, :text)",
    },
    log=LogSettings(max_entries=2),
):
    @action
    async def put(self, ctx: Context[Text], text: Text) -> None:
        ctx.state = text
        ctx.append_log(text.title)

    @action
    async def remove(self, ctx: Context[Text]) -> None:
        ctx.delete()

    @action(read_only=True)
    async def bounds(self, ctx: ReadContext[Text]) -> str:
        return summary(await ctx.read_log(deletions=True))


class Label(JsonActor[Usage], sources=[Source("Note", "on_note", key="labels[]")]):
    @action
    async def on_note(self, ctx: Context[Usage], change: Change[Text]) -> None:
        ctx.state.uses += 1


def summary(page: LogPage[Any]) -> str:
    return f"{[entry.position for entry in page.entries]} {page.first_position} {page.exists}"


async def a_list_is_larger_than_a_page(server: str) -> None:
    async with served(server, Note, Label) as client:
        for key in "abcdefghi":
            await client.call("Note", key, "put", Text("Large", "x" * 400_000))
        parameters = {"title": "LARGE"}
        first = await client.query(Note, "titled", parameters, list_size=8)
        assert (len(first.rows), first.next_cursor is None) == (8, False)
        async with aclosing(client.watch(Note, "titled", parameters, list_size=8)) as lists:
            assert [row["key"] for row in (await anext(lists)).rows] == list("abcdefgh")
            await client.call("Note", "c", "remove")
            assert [row["key"] for row in (await anext(lists)).rows] == list("abdefghi")


async def a_search_looks_up_a_projection_that_is_keyed_by_a_list(server: str) -> None:
    async with served(server, Note, Label) as client:
        await client.call("Note", "s", "put", Text("Café printer", labels=["x", "y"]))
        await until(
            lambda: client.query(Note, "search", {"text": "cafe pri"}),
            lambda page: page.rows == [{"uses": [1, 1]}],
        )


async def a_follower_of_pages_learns_of_deletions(server: str) -> None:
    async with served(server, Note, Label) as client:
        async with aclosing(client.follow_log_pages(Note, "followed")) as pages:
            assert summary(await anext(pages)) == "[] 1 False"
            for wanted in ["[1] 1 True", "[2] 1 True"]:
                await client.call("Note", "followed", "put", Text())
                assert summary(await anext(pages)) == wanted
            await client.call("Note", "followed", "remove")
            last = await until(lambda: anext(pages), lambda page: not page.exists)
            assert summary(last) == "[] 3 False"
        assert await client.read_log(Note, "followed") == LogPage([], False)


@pytest.mark.parametrize("real", [True, False])
async def a_turn_reads_the_bounds_of_its_log(server: str, real: bool) -> None:
    async with served(server, Note, Label) as client:
        note = client.ref("Note", "bounds") if real else TestKit(Note).ref
        assert await note.call("bounds") == "[] 1 False"
        for _ in range(3):
            await note.call("put", Text())
        assert await note.call("bounds") == "[2, 3] 2 True"
        await note.call("remove")
        assert await note.call("bounds") == "[] 4 False"


def the_blocking_client_reads_lists_and_bounds(server: str) -> None:
    async def fill() -> None:
        async with served(server, Note, Label) as client:
            for key in ["b1", "b1", "b1", "b2"]:
                await client.call("Note", key, "put", Text("blocking"))

    LOOP.run_until_complete(fill())
    with BlockingClient(server, timeout=TIMEOUT) as client:
        first = next(client.watch(Note, "titled", {"title": "blocking"}, list_size=1))
        assert [row["key"] for row in first.rows] == ["b1"]
        assert summary(next(client.follow_log_pages(Note, "b1", after=2))) == "[3] 2 True"
