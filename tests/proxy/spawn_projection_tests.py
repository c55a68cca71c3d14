"""Spawn's projections and views."""

import os
import sys

import pytest

from processes import ROOT, Node, Proxy, eventually, run
from spawn import NAMED, PROJECTION, UNNAMED, Application, SpawnError, encode, invocation

# Spawn's applications declare no rpc for the action of a subject.
RECORD = "rpc Record(ShelfState) returns (google.protobuf.Empty);"
FOLDER = ROOT / "sdk-gen/tests/spawn"
PROTO = (FOLDER / "stock.proto").read_text().replace(RECORD, "")


def pack(name, message):
    return {1: f"type.googleapis.com/stock.{name}", 2: message}


class Stock(Application):
    def __init__(self, folder):
        super().__init__()
        self.file = folder / "stock.proto"
        self.env["PROXY_GRPC_INCLUDE_PROTOS_PATH"] = str(folder)
        self.actions = {
            "Fill": lambda turn: {3: {1: turn.get(4)}},
            "Adjust": lambda turn: {3: {1: turn.get(4)}},
            "Record": lambda turn: {3: {1: pack("Item", turn.get(4, 2))}},
        }

    def start(self, proto=PROTO, kind=PROJECTION, stateful=True):
        self.file.write_text(proto)
        actors = self.actor("Shelf", UNNAMED, stateful), self.actor("StockList", kind)
        self.register(*(actor | {2: {}} for actor in actors))

    def fill(self, shelf, sku, depot, units, action="Fill"):
        state = pack("ShelfState", {1: sku, 2: depot, 3: units})
        self.send("/x/actors/x/invoke", invocation(shelf, action, ref="Shelf") | {4: state})

    def view(self, name, where=None, **metadata):
        argument = {4: pack("Filter", where)} if where else {7: {}}
        request = invocation("StockList", name, metadata=metadata) | argument
        reply = self.send("/x/actors/x/invoke", request).get(4)
        assert reply.get(1) == b"type.googleapis.com/stock.Items"
        return [(it.get(1).decode(), it.get(2).decode(), it.get(3)) for it in reply.get(2).all(1)]


@pytest.fixture
def stock(node, tmp_path_factory):
    app = Stock(tmp_path_factory.mktemp("protos"))
    with Proxy(node, "--spawn", env=app.env) as app.proxy:
        yield app
    app.server.shutdown()


@pytest.mark.parametrize("kind", [PROJECTION, NAMED])
def test_only_the_subjects_actions_update_the_rows(stock, kind):
    stock.start(kind=kind)
    stock.fill("s1", "tea", "north", 5)
    stock.fill("s1", "jam", "north", 9, action="Adjust")
    stock.fill("s1", "tea", "south", 7)
    eventually(lambda: stock.view("ByDepot", {2: "south"}))
    assert stock.view("All") == stock.view("BySku", {1: "tea"}) == [("tea", "south", 7)]
    assert stock.view("ByDepot", {2: "north"}) == []
    _, second = (turn for turn in stock.turns if turn.get(2) == b"Record")
    assert (second.get(1, 1), second.get(6, 1), second.get(6, 3)) == (b"StockList", b"s1", b"Shelf")
    assert second.get(3, 1, 2) == encode({1: "tea", 2: "north", 3: 5})


def test_the_returned_state_chooses_the_row(stock):
    stock.actions["Record"] = lambda turn: {
        3: {1: pack("Item", {1: turn.get(4, 2, 2), 3: turn.get(4, 2, 3)})}
    }
    stock.start()
    for units, depot in enumerate(["north", "", "x" * 600, "north"], 1):
        stock.fill("s1", "tea", depot, units)
    expected = [("", "", 2), ("north", "", 4), ("x" * 600, "", 3)]
    eventually(lambda: sorted(stock.view("All")) == expected)


def test_actions_of_one_source_can_have_different_handlers(stock):
    stock.actions["Note"] = lambda _: {3: {1: pack("Item", {1: "note", 3: 1})}}
    subject = '{actor: "Shelf", source_action: "Adjust", action: "Note"}'
    stock.start(PROTO.replace("subjects: [", f"subjects: [{subject}, "))
    stock.fill("s1", "tea", "north", 5)
    stock.fill("s1", "tea", "north", 6, action="Adjust")
    eventually(lambda: stock.view("All") == [("note", "", 1), ("tea", "north", 5)])


def test_views_are_paged_as_in_spawn_for_any_application(node, stock):
    stock.start()
    rows = [(f"k{number:02}", "north", number) for number in range(1, 13)]
    for row in rows:
        stock.fill(row[0], *row)
    eventually(lambda: stock.view("All", page_size="50") == rows)
    with Proxy(node, "--spawn", env={"PROXY_HTTP_PORT": "0"}) as stock.proxy:
        assert stock.view("All") == rows[:10]
        assert stock.view("All", page="2") == rows[10:]
        assert stock.view("All", page="3") == []
        assert stock.view("ByDepot", {2: "north"}, page="3") == rows[4:6]
        assert stock.view("ByDepot") == rows[:2]
        assert stock.view("Last", page="2", page_size="1") == rows[:0:-1]
        with pytest.raises(SpawnError, match="page"):
            stock.view("All", page="first")
        with pytest.raises(SpawnError, match="1000"):
            stock.view("All", page_size="1001")
    reply = node.call("StockListRows:BySku", {"sku": "k03"}, system="shop")
    assert reply == {"items": [{"sku": "k03", "depot": "north", "units": 3}]}


def test_a_state_of_another_message_is_an_error_and_not_a_row(stock):
    stock.start()
    request = invocation("StockList", "Adjust") | {4: pack("Filter", {1: "tea"})}
    with pytest.raises(SpawnError, match=r"not a valid stock\.Item"):
        stock.send("/x/actors/x/invoke", request)


def test_a_missing_index_is_reported_with_its_fix(stock):
    proto = PROTO.replace("WHERE :depot IS NULL OR depot = :depot", "ORDER BY units DESC, depot")
    with pytest.raises(SpawnError, match="ByDepot") as caught:
        stock.start(proto)
    option = caught.value.args[1].split("`")[-2]
    proto = proto.replace("rpc All", f"{option} rpc All")
    stock.start(proto + 'import "callboard/options/v1/options.proto";')
    stock.fill("s1", "jam", "north", 1)
    stock.fill("s2", "tea", "north", 2)
    eventually(lambda: stock.view("ByDepot") == [("tea", "north", 2), ("jam", "north", 1)])


def test_unsupported_declarations_are_refused_by_name(stock):
    for old, new, name in [
        ('"Record"}', '"Record", start_time: {seconds: 1}}', "start_time"),
        ("snapshot_interval: 60000", "events_retention_strategy: {infinite: true}", "retention"),
        (", sourceable: true", "", "sourceable"),
        ('"Record"}', '"Missing"}', "Missing"),
        ("WHERE sku", "JOIN depots WHERE sku", "JOIN"),
        (" [(spawn.actors.searchable) = true]", "", "searchable"),
        ("message Items", "massage Items", r"stock\.proto:"),
        ("service StockList", "service Other", "PROXY_GRPC_INCLUDE_PROTOS_PATH"),
    ]:
        with pytest.raises(SpawnError, match=name):
            stock.start(PROTO.replace(old, new))
    with pytest.raises(SpawnError, match="stateful"):
        stock.start(stateful=False)
    with pytest.raises(SpawnError, match="only a PROJECTION can have"):
        stock.start(PROTO.replace("PROJECTION", "NAMED"), kind=NAMED)


def test_an_application_without_projections_does_not_need_valid_protos(stock):
    stock.start(PROTO.split("PROJECTION")[0], kind=NAMED)
    stock.fill("s1", "tea", "north", 5)


def test_a_ported_projection_has_one_actor_per_row_and_cannot_write_another(tmp_path):
    generated = run(
        "gen", "--lang", "python", "-I", FOLDER, "--out", tmp_path / "gen", "stock.proto"
    )
    assert generated.returncode == 0, generated.stderr
    env = {"PYTHONPATH": f"{tmp_path}{os.pathsep}{ROOT / 'sdks/python/src'}"}
    host = sys.executable, ROOT / "tests/proxy/stock_host.py"
    with Node(tmp_path / "data", "--", *host, env=env) as node:
        eventually(lambda: node.post("StockList:All", {})[0] == 200)
        for shelf, sku in [("s1", "tea"), ("s2", "tea"), ("s3", "TEA")]:
            node.call(f"Shelf/{shelf}/Fill", {"sku": sku, "units": 2})
        eventually(lambda: "of the projection's new state" in node.run("failures", "-o", "json"))
        eventually(lambda: (node.state("StockList/tea") or {}).get("units") == 4)
        rows = node.call("StockList:All", {})["items"]
        assert [(row["sku"], row["units"]) for row in rows] == [("tea", 4)]
