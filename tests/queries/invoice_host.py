"""A host of invoice.proto. Its argument is the folder that contains the generated package."""

import asyncio
import importlib
import sys

from callboard import serve
from google.protobuf.empty_pb2 import Empty

sys.path.insert(0, sys.argv[1])
generated = importlib.import_module("generated.invoice_actor")


class Invoice(generated.InvoiceActor):
    async def put(self, ctx, request):
        ctx.state = request
        return request


class Revenue(generated.RevenueActor):
    async def on_invoice(self, ctx, _change):
        ctx.state.changes += 1
        return Empty()


asyncio.run(serve(Invoice, Revenue))
