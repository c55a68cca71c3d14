"""The tools that MCP's conformance suite expects."""

import asyncio

from callboard import ActorError, Code, Context, JsonActor, Tool, action, serve


class Fixtures(JsonActor[dict]):
    @action(tool=Tool("Returns a text.", name="test_simple_text", key="main"))
    async def text(self, ctx: Context[dict]) -> str:
        return "This is a simple text response for testing."

    @action(tool=Tool("Fails.", name="test_error_handling", key="main"))
    async def fail(self, ctx: Context[dict]) -> None:
        raise ActorError(Code.ABORTED, "INTENDED", "the test asked for a failure")


asyncio.run(serve(Fixtures))
