"""A host of stock.proto. Its argument is the folder that contains the generated package."""

import asyncio
import importlib
import sys

from callboard import serve

sys.path.insert(0, sys.argv[1])
generated = importlib.import_module("generated.stock_actor")
messages = importlib.import_module("generated.stock_pb2")


class Stock(generated.StockActor):
    async def receive(self, ctx, request):
        ctx.state.units += request.unit_count
        return ctx.state

    async def inspect(self, ctx, _request):
        return messages.Report(grade=7, weight=float("nan"))

    async def correct(self, ctx, request):
        ctx.state = request
        return request


asyncio.run(serve(Stock))
