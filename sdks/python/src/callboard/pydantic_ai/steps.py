"""Names and starts the steps of one agent run."""

import asyncio
import hashlib
import re
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from pydantic_ai.durable_exec import record_durable_unit

from ..errorclasses import plain_error
from ..errors import ActorError, Code
from ..stepvalues import StepCodec
from ..workflows import StepOptions, Workflow
from .errors import agent_error, step_error
from .replystream import ReplyStream
from .transcript import Transcript

Json = dict[str, Any]

#: What the model of a later turn learns about a tool call that a stop has prevented.
STOPPED_TEXT = "The call did not run, because the reply was stopped."

#: A longer segment could exceed the 256 bytes of an operation's name.
_PLAIN_SEGMENT = re.compile(r"[\w.:<>-]{1,120}", re.ASCII)


class Stopped(Exception):
    """Ends the agent's loop, because a caller has stopped the reply."""


def segment(text: str) -> str:
    """Makes a text usable in an operation's name. A model chooses the ids of its tool calls."""
    if _PLAIN_SEGMENT.fullmatch(text):
        return text
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:32]


@dataclass
class Steps:
    """The operations of one agent run. A replay builds the same state again."""

    wf: Workflow
    stream: ReplyStream | None
    transcript: Transcript = field(default_factory=Transcript)
    stopped: bool = False
    _is_marked: bool = False
    _uses: Counter[str] = field(default_factory=Counter)
    _tasks: set[asyncio.Task[Any]] = field(default_factory=set)

    def unique(self, name: str) -> str:
        """Returns the name, with a number if it was used before."""
        self._uses[name] += 1
        return name if self._uses[name] == 1 else f"{name}#{self._uses[name]}"

    async def run_unless_stopped(
        self,
        name: str,
        body: Callable[[], Awaitable[Json]],
        options: StepOptions,
        *,
        is_model: bool = False,
    ) -> Json:
        """Like `run`, but a stop skips the body. Sets `stopped` if the result has that field."""
        stream = self.stream

        async def guarded() -> Json:
            # This check is inside the step, because the moment at which a parallel step sets the
            # flag can differ in a replay.
            if self.stopped:
                return {"stopped": True}
            if stream is None:
                return await body()
            if await (stream.is_stopped() if self._is_marked else stream.mark()):
                return {"stopped": True}
            return await body() | ({} if self._is_marked else {"marked": stream.key})

        result = await self.run(name, guarded, options, is_model=is_model)
        # A fork replays this result, but has another stream.
        self._is_marked |= stream is not None and result.get("marked") == stream.key
        self.stopped |= bool(result.get("stopped"))
        return result

    async def run(
        self,
        name: str,
        body: Callable[[], Awaitable[Json]],
        options: StepOptions,
        *,
        is_model: bool = False,
    ) -> Json:
        """Runs a step, whose name must come from `unique`."""
        has_run = False

        async def attempt() -> Json:
            nonlocal has_run
            has_run = True
            try:
                return self._storable(await body())
            except Exception as error:
                if (converted := step_error(error, is_model=is_model)) is error:
                    raise
                raise converted from error

        # When a tool fails, Pydantic AI cancels the parallel ones, at a moment that a replay cannot
        # repeat. Their steps therefore run to their end.
        task = asyncio.create_task(self.wf.step(name, attempt, **options))
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        try:
            result: Json = await asyncio.shield(task)
        except Exception as error:
            # Pydantic AI would react to classes such as TimeoutError, but this failure is final.
            if (original := agent_error(plain_error(error))) is error:
                raise
            raise original from error
        finally:
            record_durable_unit(executed=has_run)
        return result

    async def finish(self) -> None:
        """Waits for the steps whose callers were cancelled."""
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _storable(self, result: Json) -> Json:
        """Fails the step for a huge result. That would block the run, and leave its stream open."""
        try:
            self.wf._execution.check_size(StepCodec().encode(result))
        except (TypeError, ValueError) as error:
            message = f"the result cannot be stored: {error}"
            raise ActorError(Code.FAILED_PRECONDITION, "INVALID_STEP_RESULT", message) from error
        return result

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # Keeps asyncio from logging the error of a step without a caller.
