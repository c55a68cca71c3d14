"""Chooses the model: any OpenAI-compatible endpoint, or a scripted model that needs no key."""

import asyncio
import json
import os
import re
from collections.abc import AsyncIterator

from openai import AsyncOpenAI
from pydantic_ai.messages import ModelMessage, ToolReturnPart, UserPromptPart
from pydantic_ai.models import Model
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

#: Slow enough to reload the page in the middle of a reply.
TOKEN_SECONDS = 0.08
STORY = "Once upon a time, a parcel set out to find its way home. " * 10


def choose_model() -> Model:
    """Returns the model that MODEL names, at OPENAI_BASE_URL and with OPENAI_API_KEY."""
    name = os.environ.get("MODEL")
    if not name:
        return FunctionModel(stream_function=scripted)
    # The workflow retries a failed call, so the client does not have to.
    client = AsyncOpenAI(api_key=os.environ.get("OPENAI_API_KEY", "none"), max_retries=0)
    return OpenAIChatModel(name, provider=OpenAIProvider(openai_client=client))


async def scripted(
    messages: list[ModelMessage], _: AgentInfo
) -> AsyncIterator[str | DeltaToolCalls]:
    """Looks up an order and refunds it, or tells a story."""
    parts = [part for message in messages for part in message.parts]
    prompts = [str(part.content).lower() for part in parts if isinstance(part, UserPromptPart)]
    orders = re.findall(r"order (\w+)", " ".join(prompts))
    last = parts[-1]
    tool = None
    if isinstance(last, ToolReturnPart) and last.tool_name == "look_up_order":
        text = "A colleague must approve the refund."
        tool = "refund"
    elif isinstance(last, ToolReturnPart):
        text = f"Thanks for waiting. {last.content}"
    elif "story" in prompts[-1]:
        text = STORY
    elif "refund" not in prompts[-1]:
        text = "How can I help?"
    elif not orders:
        text = "Which order should I refund?"
    else:
        text = "Let me look at that order."
        tool = "look_up_order"
    for word in re.findall(r"\S+\s*", text):
        await asyncio.sleep(TOKEN_SECONDS)
        yield word
    if tool:
        yield {0: DeltaToolCall(tool, json.dumps({"order": orders[-1]}))}
