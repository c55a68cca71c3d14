"""A typed actor receives and emits protobuf, as the manual shows."""

import contextlib
import re
import sys

import pytest

from nats_broker import JetStream
from processes import ROOT, eventually
from services import Message

MANUAL = (ROOT / "docs/connectors.md").read_text()
SINK = re.search(r"```proto\n([^`]*)", MANUAL)[1]
EMIT = re.search(r"`(ctx.tell\(ShipmentsRef.*?)`", MANUAL)[1]
PROTO = """
syntax = "proto3";
package shop;
import "callboard/options/v1/options.proto";
import "google/protobuf/empty.proto";
message Shipment { uint32 order_no = 1; }
service Order {
  option (callboard.options.v1.actor) = {state_type: "Shipment"};
  rpc Ship(Shipment) returns (Shipment);
}
"""
HOST = f"""
from callboard import run, serve
from gen.shop_actor import OrderActor, ShipmentsRef

class Order(OrderActor):
    async def ship(self, ctx, shipment):
        {EMIT}
        return shipment

run(serve(Order))
"""


@pytest.fixture
def broker(tmp_path):
    with contextlib.closing(JetStream(tmp_path)) as server:
        yield server


def test_protobuf_and_its_json_form_go_in_and_protobuf_comes_out(app, broker, topic, monkeypatch):
    monkeypatch.chdir(app.folder)
    (app.folder / "shop.proto").write_text(PROTO + SINK)
    (app.folder / "main.py").write_text(HOST)
    app.run("gen", "--lang", "python", "--out", "gen", "shop.proto")
    app.service([sys.executable, "main.py"], env=app.host.env).start()
    eventually(lambda: "Order" in app.run("types", "list"))
    broker.create("out")
    broker.publish(topic, [Message(None, it) for it in (b"\x08\x07", b'{"orderNo": "7"}')])
    source = broker.source(topic) | {"type": "Order", "action": "Ship"}
    result = app.try_apply(sources={"in": source | {"key": {"field": "order_id"}}})
    assert "does not exist in shop.Shipment" in result.stderr

    source["key"] = {"field": "order_no"}
    app.apply(sources={"in": source}, sinks={"shipments": broker.sink("out")})
    emitted = []
    eventually(lambda: emitted.extend(broker.consume("out")) or len(emitted) == 2)
    seen = {(it.key, it.payload, it.headers["protobuf-type"]) for it in emitted}
    assert seen == {("7", b"\x08\x07", "shop.Shipment")}
