"""The Spawn projection in stock.proto, ported to the Python SDK."""

from callboard import run, serve
from gen.stock_actor import ShelfActor, StockListActor
from google.protobuf.empty_pb2 import Empty


class Shelf(ShelfActor):
    def fill(self, ctx, request):
        ctx.state.CopyFrom(request)
        return Empty()


class StockList(StockListActor):
    def record(self, ctx, request):
        ctx.state.sku = request.sku.lower()
        ctx.state.units += request.units
        return Empty()


run(serve(Shelf, StockList))
