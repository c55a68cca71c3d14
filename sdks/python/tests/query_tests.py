"""Queries, projections and logs: on a real node, in the test kit, and on a node that is too old."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.empty_pb2 import Empty

from callboard import (
    ActorError,
    BlockingClient,
    CallError,
    Change,
    Client,
    Code,
    Context,
    Host,
    HostError,
    JsonActor,
    LogSettings,
    Page,
    ReadContext,
    Row,
    Source,
    action,
)
from callboard.protocol.callboard.host.v1.host_pb2 import NodeFrame, Welcome
from callboard.testing import TestKit
from fake_node import FakeNode, hosted
from generated_queries import lots_actor as lots
from generated_queries.lots_pb2 import (
    BidRequest,
    ListOpenRequest,
    LotChange,
    LotState,
    OfferRequest,
)
from loop import LOOP
from real_node import TIMEOUT, callboard, served, until

NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


@dataclass
class Listing:
    shop: str = ""
    price: Decimal = Decimal(0)
    at: datetime = NOON
    serial: int = 0


class Ware(
    JsonActor[Listing],
    indexes={"by_price": "shop, price decimal", "by_time": "at timestamp", "by_serial": "serial"},
    queries={
        "of": "SELECT * WHERE shop = :shop ORDER BY price",
        "above": "SELECT _key, price WHERE shop = :shop AND price > :price",
        "later": "SELECT _key WHERE at > :at",
        "serials": "SELECT serial WHERE serial IN :serials",
    },
    log=LogSettings(max_entries=3, max_age=timedelta(days=1)),
):
    @action
    async def put(self, ctx: Context[Listing], listing: Listing) -> list[Decimal]:
        """Returns the two previous prices."""
        ctx.state = listing
        ctx.append_log(listing)
        if listing.price < 0:
            raise ActorError(Code.INVALID_ARGUMENT, "NEGATIVE")
        page = await ctx.read_log(entry=Listing, newest_first=True, limit=2)
        return [entry.value.price for entry in page.entries]

    @action
    async def remove(self, ctx: Context[Listing]) -> None:
        ctx.delete()

    @action(read_only=True)
    def neighbours(self, ctx: ReadContext[Listing]) -> list[str]:
        return keys(ctx.wait(ctx.query(Ware, "of", {"shop": ctx.state.shop})))


class Stocktake(JsonActor[Listing], sources=[Source("Ware", "add", key="shop", fields=["price"])]):
    @action("Add")
    async def add(self, ctx: Context[Listing], change: Change[Listing]) -> None:
        ctx.state.price += (change.after or Listing()).price - (change.before or Listing()).price


class Diary(JsonActor[None]):
    @action
    async def write(self, ctx: Context[None], sizes: list[int]) -> None:
        for size in sizes:
            ctx.append_log("x" * size)

    @action(read_only=True)
    async def peek(self, ctx: Any) -> None:
        ctx.append_log("lost")


class Lot(lots.LotActor):
    async def offer(self, ctx: lots.LotCtx, request: OfferRequest) -> LotState:
        ctx.state = LotState(seller=request.seller, price=request.price, status="open")
        return ctx.state

    async def bid(self, ctx: lots.LotCtx, request: BidRequest) -> LotState:
        ctx.state.price = request.price
        ctx.append_log(request)
        return ctx.state


class Seller(lots.SellerActor):
    async def on_lot(self, ctx: lots.SellerCtx, request: LotChange) -> Empty:
        ctx.state.total += request.after.price - request.before.price
        return Empty()


def keys(page: Page[Row[Any]]) -> list[str]:
    return [row.key for row in page.rows]


async def put(client: Client, shop: str, **prices: int) -> None:
    for key, price in prices.items():
        await client.call("Ware", key, "put", Listing(shop, Decimal(price)))


async def reaches(pages: AsyncIterator[Page[Row[Listing]]], wanted: str) -> None:
    while keys(page := await anext(pages)) != wanted.split():
        pass
    page.rows.clear()  # must not disturb later pages


async def a_query_pages_through_typed_rows(server: str) -> None:
    async with served(server, Ware) as client:
        await put(client, "p", p1=100, p2=9, p3=20)
        assert await client.call("Ware", "p1", "neighbours") == ["p2", "p3", "p1"]
        shop = {"shop": "p"}
        first = await client.query(Ware, "of", shop, page_size=2)
        assert first.rows[0] == Row("p2", Listing("p", Decimal(9)), {})
        last = await client.query("Ware", "of", shop, row=Row[Listing], cursor=first.next_cursor)
        assert last == Page([Row("p1", Listing("p", Decimal(100)), {})])
        rows = client.query_all("Ware", "of", shop, page_size=1)
        assert [row["state"]["price"] async for row in rows] == ["9", "20", "100"]
        count = await client.sql("SELECT COUNT(*) FROM Ware WHERE shop = :shop", shop)
        assert count == Page([{"count": 3}], columns=("count",), index="by_price")


async def every_spelling_of_select_all_returns_decoded_states(server: str) -> None:
    async with served(server, Ware) as client:
        await put(client, "w", w1=1)
        for start in ["", "/* all */ -- fields\n select /* of */ * FROM Ware"]:
            page = await client.sql(f"{start} WHERE shop = 'w'", actor_type=Ware)
            assert page.rows == [Row("w1", Listing("w", Decimal(1)), {})]
        columns = "/* one */ SELECT shop /* column */ FROM Ware WHERE shop = 'w'"
        assert (await client.sql(columns, actor_type=Ware)).rows == [{"shop": "w"}]


async def all_digits_of_parameters_reach_the_node(server: str) -> None:
    low = Listing("d", Decimal("0.10000000000000000001"), NOON, 2**63 - 2)
    high = Listing("d", Decimal("0.10000000000000000002"), NOON + timedelta(seconds=1), 2**63 - 1)
    async with served(server, Ware) as client:
        await client.call("Ware", "low", "put", low)
        await client.call("Ware", "high", "put", high)
        above = await client.query(Ware, "above", {"shop": "d", "price": low.price}, row=Listing)
        assert [row.price for row in above.rows] == [high.price]
        tokyo = NOON.astimezone(timezone(timedelta(hours=9)))
        assert (await client.query(Ware, "later", {"at": tokyo})).rows == [{"key": "high"}]
        serials = await client.query(Ware, "serials", {"serials": {low.serial}})
        assert serials.rows == [{"serial": low.serial}]


async def a_mistake_in_a_query_is_explained(server: str) -> None:
    class Unindexed(JsonActor[Listing], queries={"of": "SELECT * WHERE shop = :shop"}):
        @action
        async def touch(self, ctx: Context[Listing]) -> None: ...

    with pytest.raises(HostError, match=r"INDEX_REQUIRED.*shop"):
        await Host(Unindexed, server=server).serve()
    async with served(server, Ware) as client:
        with pytest.raises(CallError, match="INVALID_QUERY") as raised:
            await client.sql("SELECT * FROM Ware\nWHERE = 1")
        assert [raised.value.metadata[name] for name in ("line", "column")] == ["2", "7"]
        with pytest.raises(CallError, match="INVALID_CURSOR"):
            await client.query(Ware, "of", {"shop": "x"}, cursor="forged")
        with pytest.raises(CallError, match=r"INVALID_ARGUMENT.*shop"):
            await anext(client.watch(Ware, "of"))
        with pytest.raises(TypeError, match="no option 'shop'"):
            await client.query(Ware, "of", shop="x")  # type: ignore[call-arg]
        scan = "SELECT * WHERE colour = 'red'"
        with pytest.raises(CallError, match="INDEX_REQUIRED"):
            await client.sql(scan, actor_type=Ware)
        assert not (await client.sql(scan, actor_type=Ware, allow_scan=True)).rows


@contextmanager
def stored_node(data: Path, port: str = "0") -> Iterator[str]:
    """Runs a node that keeps its data, and kills it when the block exits."""
    with callboard("dev", "--data", str(data), "--port", port, "--admin-port", "0") as node:
        assert node.stdout
        yield json.loads(node.stdout.readline())["address"]
        node.kill()


async def a_live_query_and_a_followed_log_survive_a_restart(tmp_path: Path) -> None:
    with stored_node(tmp_path) as address:
        reader = Client(address, timeout=TIMEOUT)
        pages = reader.watch(Ware, "of", {"shop": "s"}, row=Row[Listing])
        entries = reader.follow_log(Ware, "a", entry=Listing)
        async with served(address, Ware) as client:
            await reaches(pages, "")
            await put(client, "s", a=1, b=2, c=3, d=4)
            await reaches(pages, "a b c d")
            await put(client, "s", b=5)
            await reaches(pages, "a c d b")
            assert (await anext(entries)).position == 1
    # One reader retries while the node is down. The other has to catch up afterwards.
    waiting = asyncio.ensure_future(reaches(pages, "c d b a"))
    with stored_node(tmp_path, address.rpartition(":")[2]):
        async with reader, served(address, Ware) as client:
            await put(client, "s", a=6)
            await waiting
            entry = await anext(entries)
            assert (entry.position, entry.value.price) == (2, Decimal(6))
        with pytest.raises(CallError, match="the client was closed"):
            await anext(entries)


@pytest.mark.parametrize("real", [True, False])
async def a_turn_reads_only_committed_entries(server: str, real: bool) -> None:
    async with served(server, Ware) as client:
        ware = client.ref("Ware", "log") if real else TestKit(Ware).ref
        with pytest.raises(ActorError, match="NEGATIVE"):
            await ware.call("put", Listing(price=Decimal(-1)))
        seen = [await ware.call("put", Listing(price=Decimal(price))) for price in range(4)]
        assert seen == [[], ["0"], ["1", "0"], ["2", "1"]]
        if real:
            page = await client.read_log(Ware, "log", limit=2)
            assert ([entry.position for entry in page.entries], page.more) == ([2, 3], True)
        await ware.call("remove")
        assert await ware.call("put", Listing()) == []


async def a_projection_follows_changes_moves_and_deletions(server: str) -> None:
    async with served(server, Ware, Stocktake) as client:
        await put(client, "from", m1=1, m2=20, m3=300)
        await put(client, "to", m2=40)
        await client.call("Ware", "m3", "remove")
        await put(client, "from", m1=2)
        sql = "SELECT * WHERE _key IN ('from', 'to') ORDER BY _key"
        async for page in client.watch_sql(sql, actor_type=Stocktake):
            if [row.state.price for row in page.rows] == [2, 40]:
                break


async def an_index_follows_a_migrated_state(server: str) -> None:
    class Old(JsonActor[dict[str, str]]):
        type_name = "Renamed"

        @action
        async def touch(self, ctx: Context[dict[str, str]]) -> None:
            ctx.state["store"] = "s"

    class Renamed(
        JsonActor[Listing],
        state_version=1,
        indexes={"by_shop": "shop"},
        queries={"of": "SELECT * WHERE shop = 's'", "every": "SELECT *"},
    ):
        @staticmethod
        def migrate(state: Any, version: int) -> Any:
            return {"shop": state["store"]}

        @action
        async def touch(self, ctx: Context[Listing]) -> None:
            ctx.state = replace(ctx.state, serial=1)

    async with served(server, Old) as client:
        await client.call("Renamed", "r", "touch")
    async with served(server, Renamed) as client:
        assert (await client.query(Renamed, "every")).rows == [Row("r", Listing("s"), {})]
        assert (await client.query(Renamed, "of")).rows == []
        await client.call("Renamed", "r", "touch")
        assert (await client.query(Renamed, "of")).rows == [Row("r", Listing("s", serial=1), {})]


async def a_generated_client_runs_protobuf_queries(server: str) -> None:
    async with served(server, Lot, Seller) as client:
        for key, price in (("a", 1), ("b", 2)):
            await lots.LotRef(client, key).offer(OfferRequest(id=key, seller="ada", price=price))
        queries = lots.LotQueries(client)
        request = ListOpenRequest(max_price=9, page_size=1)
        request.page_token = (await queries.list_open(request)).next_page_token
        assert [row.key for row in (await queries.list_open(request)).lots] == ["b"]
        bid = BidRequest(id="a", price=2**62 + 1)
        async with queries.watch_open(ListOpenRequest(max_price=9)) as pages:
            assert len((await anext(pages)).lots) == 2
            await lots.LotRef(client, "a").bid(bid)
            assert [row.key for row in (await anext(pages)).lots] == ["b"]
        for kind in (None, BidRequest):
            assert (await client.read_log(Lot, "a", entry=kind)).entries[0].value == bid
        page = await client.sql("SELECT * WHERE _key = 'a'", actor_type=Lot)
        assert page.rows[0].state == LotState(seller="ada", status="open", price=bid.price)
        top = lots.SellerQueries(client).top
        await until(top, lambda reply: [row.total for row in reply.sellers] == [bid.price + 2])


def the_blocking_client_needs_no_host(server: str) -> None:
    async def fill() -> None:
        async with served(server, Ware) as client:
            await put(client, "b", b1=2, b2=1)

    LOOP.run_until_complete(fill())
    shop = {"shop": "b"}
    with BlockingClient(server, timeout=TIMEOUT) as client:
        page = client.query(Ware, "of", shop)
        assert keys(page) == ["b2", "b1"]
        assert list(client.query_all(Ware, "of", shop, page_size=1)) == page.rows
        assert next(client.watch(Ware, "of", shop)) == page
        assert [next(client.follow_log(Ware, "b1"))] == client.read_log(Ware, "b1").entries


async def the_kit_keeps_a_log_and_refuses_queries() -> None:
    kit = TestKit(Ware)
    for serial in range(4):
        await kit.call("put", Listing(serial=serial))
    assert [value["serial"] for value in kit.log] == [1, 2, 3]
    await kit.clock.advance(timedelta(days=2))
    assert kit.log == []
    with pytest.raises(CallError, match="queries need a real node"):
        await kit.call("neighbours")
    kit.stub(Ware, {"of": {"rows": [Row("k", Listing(), {})]}})
    assert await kit.call("neighbours") == ["k"]
    with pytest.raises(CallError, match="queries need a real node"):
        await lots.SellerQueries(TestKit(Seller)).top()


async def a_repeated_turn_keeps_its_call_ids_whatever_it_reads() -> None:
    class Reader(JsonActor[None]):
        @action
        async def pay(self, ctx: Context[None]) -> None:
            for _ in range(ctx.attempt):
                await ctx.read_log()
            await ctx.ref("Bank", "b").call("pay")

    kit = TestKit(Reader)
    kit.stub("Bank", {"pay": None})
    kit.next_call(fault="before-commit")
    await kit.call("pay", idempotency_key="k")
    assert [call.request_id for call in kit.calls] == ["k/0", "k/0"]


async def an_invalid_append_fails_its_turn() -> None:
    kit = TestKit(Diary)
    with pytest.raises(CallError, match="read-only and cannot append"):
        await kit.call("peek")
    for sizes, limit in (([2**18], "262144"), ([2**17] * 8, "1048576"), ([0] * 1025, "1024")):
        with pytest.raises(CallError, match=limit):
            await kit.call("write", sizes)
    assert kit.log == []


@pytest.mark.parametrize("actor", [Ware, Stocktake, Lot])
async def an_old_node_gets_no_declarations(actor: Any) -> None:
    async with FakeNode() as node:
        serving = asyncio.create_task(Host(actor, server=node.address).serve())
        session = await node.sessions.get()
        session.send(NodeFrame(welcome=Welcome(protocol_major=1, protocol_minor=1)))
        with pytest.raises(HostError, match=rf"{actor.__name__}.*upgrade the node"):
            await serving


async def an_old_node_gets_no_log_entries() -> None:
    async with hosted(Diary) as session:
        session.run("Diary", "a", ("write", b"[1]"))
        assert (await session.result()).error.reason == "PROTOCOL_VERSION"
