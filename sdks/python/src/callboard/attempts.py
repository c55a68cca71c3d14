"""The attempts that a host runs. They outlive their turn and their session."""

import asyncio
import contextlib
import functools
import math
from collections.abc import Callable

from . import jsonvalue
from .backoff import Backoff
from .codec import JSON
from .errors import CallError, Retry
from .ids import ActorId
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .protocol.callboard.host.v1.host_pb2 import Turn
from .protocol.callboard.type.v1.type_pb2 import Payload
from .sideeffects import fill_target
from .stepupdates import StepUpdates
from .streamcalls import StreamCalls
from .threads import Threads
from .turnprotocols import Link
from .workflowstep import Attempt, RunningStep, StepBody

UPDATE_SECONDS = 1.0
#: How long a failed attempt, or the end of a drain, waits until the last checkpoint is confirmed.
CHECKPOINT_SECONDS_MAX = 2.0
#: An attempt is given up after this time without contact with its run.
UNREACHABLE_SECONDS_MAX = 3600.0
#: How long a draining host waits for a body that ignores its abort.
ABORTED_SECONDS_MAX = 30.0
#: How long a draining host waits to report a step that it has not started.
UNSTARTED_SECONDS_MAX = 2.0


class Attempts:
    """The attempts whose end the node has not confirmed yet."""

    def __init__(self, threads: Threads) -> None:
        self.threads = threads
        self.updates = StepUpdates()
        self.unconfirmed: set[HostedAttempt] = set()
        #: The event loop keeps only weak references to tasks.
        self.tasks: set[asyncio.Task[pb.StepReport]] = set()
        #: The tasks that report unstarted steps, with the times at which they began.
        self._unstarted: dict[asyncio.Task[None], float] = {}
        self.is_closed = False

    @property
    def is_empty(self) -> bool:
        """False while a node needs an update."""
        return not self.unconfirmed and not self._unstarted

    def report_unstarted(self, update: pb.StepUpdate) -> None:
        """Tells the run that a body will never start, so that the step keeps its only attempt."""
        if not self.is_closed:
            task = asyncio.create_task(self._repeat(update))
            self._unstarted[task] = task.get_loop().time()
            task.add_done_callback(self._unstarted.pop)

    def attach(self, link: Link) -> None:
        """Adds a session that has registered, and reports all attempts."""
        self.updates.attach(link)
        for attempt in list(self.unconfirmed):
            attempt.update()

    def delay_drain(self) -> bool:
        """Returns whether a draining host must keep its sessions."""
        now = asyncio.get_running_loop().time()
        if any(now - since < UNSTARTED_SECONDS_MAX for since in self._unstarted.values()):
            return True
        return any(now - attempt.aborted_at < ABORTED_SECONDS_MAX for attempt in self.unconfirmed)

    def close(self) -> None:
        """Aborts all attempts, because the host stops. They stay unconfirmed."""
        was_closed, self.is_closed = self.is_closed, True
        for attempt in list(self.unconfirmed):
            attempt.abort()
        # A second cancellation would interrupt the clean-up of a body.
        if not was_closed:
            for task in (*self.tasks, *self._unstarted):
                task.cancel()

    async def flush_checkpoints(self) -> None:
        """Waits a short time for the confirmation of the last checkpoint of each attempt."""
        await asyncio.gather(*(attempt.flush_checkpoint() for attempt in self.unconfirmed))

    def forget(self) -> None:
        """Ends the updates of all attempts."""
        for attempt in list(self.unconfirmed):
            attempt.remove()

    async def ended(self, timeout: float | None = None) -> None:
        """Waits until all bodies have ended."""
        if self.tasks:
            await asyncio.wait(self.tasks, timeout=timeout)

    async def _repeat(self, update: pb.StepUpdate) -> None:
        now = asyncio.get_running_loop().time
        deadline = now() + UNREACHABLE_SECONDS_MAX
        results: list[asyncio.Future[pb.StepUpdateResult]] = []
        # It awaits no result, because the attempt would count as lost while one node hangs.
        while now() < deadline and not any(one.done() and one.result().done for one in results):
            results = [one for one in results if not one.done()] + [self.updates.send(update)]
            await asyncio.sleep(UPDATE_SECONDS)


class HostedAttempt:
    """Runs one attempt, and keeps the node informed. `identity` has the fields of every update."""

    def __init__(
        self,
        attempts: Attempts,
        identity: pb.StepUpdate,
        granted: pb.StepAttempt,
        body: StepBody,
        turn: Turn,
        calls: StreamCalls,
        find_warnings: Callable[[], list[pb.WorkflowNotice]],
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self.aborted_at = math.inf
        self._attempts = attempts
        self._update = identity
        self._calls = calls
        self._find_warnings = find_warnings
        self._is_detached = False
        self._reached_at = self.loop.time()
        self._sent_at = -math.inf
        self._ended_at = math.inf
        self._checkpoints = 0
        self._confirmed = asyncio.Event()
        self._timer = self.loop.call_later(UPDATE_SECONDS, self.update)
        body.check_checkpoint(granted.checkpoint)
        key = granted.idempotency_key
        info = Attempt(
            granted.number,
            key,
            step_key=key if body.step_key is None else body.step_key,
            _checkpoint=granted.checkpoint,
            _save=lambda checkpoint: self.loop.call_soon_threadsafe(self._save, checkpoint),
        )
        self._step = RunningStep(identity.name, body, info, attempts.threads, self)
        traced = Turn(action=identity.name, request_id=key, attempt=granted.number)
        traced.metadata.update(turn.metadata)
        if identity.execution:
            attempts.unconfirmed.add(self)
        self.task = self.loop.create_task(self._run(traced))
        attempts.tasks.add(self.task)
        self.task.add_done_callback(attempts.tasks.discard)

    def abort(self) -> None:
        """Asks the body to stop, once."""
        if self.aborted_at == math.inf and not self._update.HasField("report"):
            self.aborted_at = self.loop.time()
            self._step.abort()

    def detach(self) -> None:
        """Continues with updates alone, because the turn will not report the body's end."""
        self._is_detached = True
        if self._update.execution:
            self.update()
        else:
            self.remove()

    def remove(self) -> None:
        """Ends the updates, and aborts a body that still runs."""
        self._attempts.unconfirmed.discard(self)
        self._timer.cancel()
        self.abort()

    def update(self) -> None:
        """Sends an update now, and schedules the next one."""
        if self not in self._attempts.unconfirmed:
            return
        self._sent_at = self.loop.time()
        self._timer.cancel()
        self._timer = self.loop.call_later(UPDATE_SECONDS, self.update)
        if self._update.HasField("report"):
            self._update.report_age_ms = round((self._sent_at - self._ended_at) * 1000)
        result = self._attempts.updates.send(self._update)
        result.add_done_callback(functools.partial(self._on_result, self._checkpoints))

    async def write(self, stream: ActorId, argument: bytes) -> bool:
        """Calls the stream's action `write`, and returns whether the stream is stopped."""
        if not self._is_detached:
            try:
                return await self._calls.write(stream, argument)
            except CallError:
                # The cause may be the end of the turn. Any other error occurs again below.
                if not self._update.execution:
                    raise
        call = pb.CallOperation(action="write", payload=Payload(content_type=JSON, data=argument))
        fill_target(call.target, stream)
        update = pb.StepUpdate(run=self._update.run, write=call)
        backoff = Backoff(most=UPDATE_SECONDS)
        while (result := await self._attempts.updates.send(update)).HasField("error"):
            error = CallError.from_proto(result.error)
            if error.retry not in (Retry.SAFE, Retry.SAME_ID):
                raise error
            if error.reason == "STREAM_INTERRUPTED":
                raise error
            await asyncio.sleep(max(backoff.next(), error.retry_after))
        return bool(jsonvalue.loads(result.reply.data)["stopped"])

    async def _run(self, traced: Turn) -> pb.StepReport:
        report = await self._step.run(self._update.run, traced)
        self._ended_at = self.loop.time()
        report.after_abort = self._attempts.is_closed
        if report.HasField("error"):
            await self.flush_checkpoint()
        was_aborted = self.aborted_at < math.inf and report.error.crashed
        self._update.report.SetInParent()
        self._update.warnings.extend(self._find_warnings())
        if not was_aborted:
            self._update.report.CopyFrom(report)
        if self._is_detached:
            self.update()
        return report

    async def flush_checkpoint(self) -> None:
        """Sends an unconfirmed checkpoint, and waits a short time for its confirmation."""
        # An abort may have cancelled this task just as its body ended.
        with contextlib.suppress(asyncio.TimeoutError, asyncio.CancelledError):
            await asyncio.sleep(0)  # Runs a `_save` that is still queued.
            if self._update.HasField("checkpoint") and self in self._attempts.unconfirmed:
                self.update()
                await asyncio.wait_for(self._confirmed.wait(), CHECKPOINT_SECONDS_MAX)

    def _save(self, checkpoint: Payload) -> None:
        self._checkpoints += 1
        self._confirmed.clear()
        self._update.checkpoint.CopyFrom(checkpoint)
        if self.loop.time() - self._sent_at >= UPDATE_SECONDS:
            self.update()

    def _on_result(self, checkpoints: int, future: asyncio.Future[pb.StepUpdateResult]) -> None:
        result = future.result()
        if result.HasField("error"):
            if self.loop.time() - self._reached_at > UNREACHABLE_SECONDS_MAX:
                self.remove()
            return
        self._reached_at = self.loop.time()
        if checkpoints == self._checkpoints:
            self._update.ClearField("checkpoint")
            self._confirmed.set()
        if result.stop:
            self.abort()
        if result.done:
            self.remove()
