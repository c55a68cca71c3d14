"""The second actor in the trace. Shop awaits it, and it sends a one-way call to Ledger."""

import asyncio

from callboard import Context, JsonActor, action, serve
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("story")


class Stock(JsonActor[dict[str, int]]):
    @action()
    async def take(self, ctx: Context[dict[str, int]], count: int) -> int:
        with tracer.start_as_current_span("pick"):
            ctx.state["taken"] = ctx.state.get("taken", 0) + count
            ctx.tell(ctx.ref("Ledger", ctx.self.key).call("note", count))
        return ctx.state["taken"]


asyncio.run(serve(Stock))
