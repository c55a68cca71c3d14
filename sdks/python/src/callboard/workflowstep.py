"""Runs one attempt of a workflow's step, and encodes its outcome."""

import asyncio
import copy
import hashlib
import inspect
import threading
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from . import errorclasses, ids, turnresults
from .errors import CallError
from .outlivingwork import WORK, OutlivingWork
from .protocol.callboard.host.v1.host_pb2 import Turn
from .protocol.callboard.host.v1.workflow_pb2 import StepReport
from .protocol.callboard.type.v1.type_pb2 import ActorId, Payload
from .stacktraces import TRACE_BYTES_MAX, stack_trace
from .stepvalues import StepCodec
from .streamcalls import StreamSink, StreamWriters
from .streamwriter import StreamWriter
from .telemetry import TurnSpan
from .threads import Threads

CHECKPOINT_BYTES_MAX = 16 * 1024
_KEY_LENGTH = 32


@dataclass(frozen=True, slots=True)
class Attempt:
    """The running attempt of a step or a compensation."""

    #: Starts at 1.
    number: int
    #: The same for all attempts of the step. Pass it to the services that the step calls.
    idempotency_key: str
    #: Set when a blocking body should stop. An async body is also cancelled.
    aborted: threading.Event = field(default_factory=threading.Event)
    #: In a compensation, the idempotency key of its step, or "" if that is unknown. In a step, its
    #: own key.
    step_key: str = ""
    _checkpoint: Payload = field(default_factory=Payload, repr=False, compare=False)
    _save: Callable[[Payload], object] | None = field(default=None, repr=False, compare=False)

    @property
    def checkpoint(self) -> Any:
        """The last checkpoint of an earlier attempt, or None."""
        return StepCodec().decode(self._checkpoint)

    def heartbeat(self, checkpoint: object = None) -> None:
        """Records the step's progress for its next attempt. It does not wait, and is thread-safe.
        Raises ValueError for more than 16 KiB. In a thread, it then raises CancelledError if the
        attempt is aborted.
        """
        payload = StepCodec().encode(checkpoint)
        if (size := len(payload.data)) > CHECKPOINT_BYTES_MAX:
            limit = CHECKPOINT_BYTES_MAX
            raise ValueError(f"the checkpoint has {size} bytes, the limit is {limit}; store less")
        if checkpoint is not None and self._save is not None:
            self._save(payload)
        if self.aborted.is_set() and asyncio._get_running_loop() is None:
            raise asyncio.CancelledError


ATTEMPT: ContextVar[Attempt | None] = ContextVar("callboard_attempt", default=None)
STEP: ContextVar[RunningStep | None] = ContextVar("callboard_step", default=None)


@dataclass(frozen=True, slots=True)
class StepBody:
    """A step's code, and the encoder of its result."""

    function: Callable[..., object]
    encode: Callable[[object], Payload]
    #: For a compensation, the idempotency key of its step.
    step_key: str | None = None
    arguments: tuple[object, ...] = ()
    #: Receives the checkpoint before each attempt.
    check_checkpoint: Callable[[Payload], None] = lambda _: None
    #: Receives the arguments of an attempt that has returned None.
    check_arguments: Callable[[tuple[object, ...]], None] = lambda _: None


def derive_key(token: str, name: str) -> str:
    """Returns the idempotency key that the node gives a step."""
    return hashlib.sha256(f"{token}\n{name}".encode()).hexdigest()[:_KEY_LENGTH]


def describe_exception(error: BaseException) -> CallError:
    """Converts an unexpected exception to an error that fits into a frame."""
    described = turnresults.crashed(error)
    described.message = f"{type(error).__name__}: {error}".removesuffix(": ")[:TRACE_BYTES_MAX]
    return described


class RunningStep:
    """One attempt, which can be aborted."""

    def __init__(
        self, name: str, body: StepBody, attempt: Attempt, threads: Threads, calls: StreamSink
    ) -> None:
        self._name = name
        self._writers = StreamWriters(calls)
        self._body = body
        self.attempt = attempt
        self._threads = threads
        #: Unset while the body runs in a thread, which cannot be cancelled.
        self._task: asyncio.Task[object] | None = None
        self._work = OutlivingWork()

    def abort(self) -> None:
        """Asks the body to stop."""
        self.attempt.aborted.set()
        self._writers.cancel()
        self._work.abort()
        if self._task is not None:
            self._task.cancel()

    def write_stream(self, stream: ids.ActorId) -> StreamWriter:
        """Returns a writer whose part has the step's name."""
        return self._writers.open(stream, self._name)

    async def run(self, actor: ActorId, traced: Turn) -> StepReport:
        """Runs the body in a span that `traced` describes."""
        ATTEMPT.set(self.attempt)
        STEP.set(self)
        WORK.set(self._work)
        span = TurnSpan.begin(actor, traced)
        try:
            arguments = copy.deepcopy(self._body.arguments)
            value = await self._invoke(arguments)
            # A step with another result may have used its copy to compute that.
            if arguments and (value is None or isinstance(value, bool)):
                self._body.check_arguments(arguments)
            await self._writers.close()
        except KeyboardInterrupt, GeneratorExit:
            raise
        except BaseException as cause:
            if isinstance(cause, CallError) and cause.from_actor and not cause.crashed:
                error, stack = cause, ""
            else:
                error, stack = describe_exception(cause), stack_trace(cause)
            if span is not None:
                span.failed(error, cause, stack)
            kind = errorclasses.describe(cause)
            return StepReport(error=error.to_proto(), stack_trace=stack, error_class=kind)
        finally:
            self._writers.cancel()
            if span is not None:
                span.end()
        try:
            return StepReport(value=self._body.encode(value))
        except Exception as cause:
            return StepReport(invalid_result=describe_exception(cause).to_proto().message)

    async def _invoke(self, arguments: tuple[object, ...]) -> object:
        function = self._body.function
        # A step takes no permit of the pool, because long steps would hold back plain actions.
        if inspect.iscoroutinefunction(function):
            value = function(*arguments)
        else:
            value = await self._threads.run(function, arguments, to_end=True)
        if not inspect.isawaitable(value):
            return value
        self._task = asyncio.current_task()
        if self.attempt.aborted.is_set():
            self.abort()
        has_returned = False
        try:
            value = await value
            has_returned = True
            return value
        finally:
            self._task = None
            if self.attempt.aborted.is_set() or not has_returned:
                await self._work.join()
