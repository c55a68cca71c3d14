"""Names and starts the steps of one agent run."""

from __future__ import annotations

import asyncio
import hashlib
import re
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from pydantic_ai.durable_exec import record_durable_unit

from ..streams import StreamType
from ..streamwriter import StreamWriter
from ..workflows import StepOptions, Workflow
from .errors import agent_error, step_error

Json = dict[str, Any]

#: A longer segment could exceed the 256 bytes of an operation's name.
_PLAIN_SEGMENT = re.compile(r"[\w.:<>-]{1,120}", re.ASCII)


class Stopped(Exception):
    """Ends the agent's loop, because a caller has stopped its stream."""


def segment(text: str) -> str:
    """Makes a text usable in an operation's name. A model chooses the ids of its tool calls."""
    if _PLAIN_SEGMENT.fullmatch(text):
        return text
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:32]


@dataclass
class Steps:
    """The operations of one agent run. A replay builds the same state again."""

    wf: Workflow
    stream: StreamType | str | None
    key: str
    #: The text of the model calls so far.
    text: str = ""
    stopped: bool = False
    _uses: Counter[str] = field(default_factory=Counter)
    _tasks: set[asyncio.Task[Any]] = field(default_factory=set)

    def unique(self, name: str) -> str:
        """Returns the name, with a number if it was used before."""
        self._uses[name] += 1
        return name if self._uses[name] == 1 else f"{name}#{self._uses[name]}"

    def writer(self) -> StreamWriter | None:
        """Returns the running step's writer, or None if the run has no stream."""
        return None if self.stream is None else self.wf.write_stream(self.stream, self.key)

    async def run(
        self, name: str, body: Callable[[], Awaitable[Json]], options: StepOptions
    ) -> Json:
        """Runs a step. Raises `Stopped` if its result has the field `stopped`."""
        if self.stopped:
            raise Stopped
        has_run = False

        async def attempt() -> Json:
            nonlocal has_run
            has_run = True
            try:
                return await body()
            except Exception as error:
                if (converted := step_error(error)) is error:
                    raise
                raise converted from error

        # When a tool fails, Pydantic AI cancels the parallel ones, at a moment that a replay cannot
        # repeat. Their steps therefore run to their end.
        task = asyncio.create_task(self.wf.step(self.unique(name), attempt, **options))
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        try:
            result: Json = await asyncio.shield(task)
        except Exception as error:
            if (original := agent_error(error)) is error:
                raise
            raise original from error
        finally:
            record_durable_unit(executed=has_run)
        if result.get("stopped"):
            self.stopped = True
            self.text += result.get("text", "")
            raise Stopped
        return result

    async def finish(self) -> None:
        """Waits for the steps whose callers were cancelled."""
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # Keeps asyncio from logging the error of a step without a caller.
