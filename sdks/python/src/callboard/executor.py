"""Executes turns, both for sessions with nodes and for the test kit.

Turns arrive over a link, which is a session with a node or the test kit. They arrive in runs: a run
is a sequence of consecutive turns of one actor that are sent in one frame.

Each activation has a queue whose turns execute strictly in order. Different activations execute
concurrently. A single task executes all turns of a queue, so a turn that never suspends costs no
extra task or event loop iteration.
"""

from __future__ import annotations

import asyncio
import inspect
import math
import threading
from collections import deque
from collections.abc import Callable, Mapping
from concurrent.futures import CancelledError as ThreadCancelled
from typing import Any, TypeVar

from . import features, logs, turnlog, turnresults
from .actor import Actor, BoundAction, BoundActor
from .context import Context, ReadContext
from .currentturn import TURN
from .definition import ActorDef
from .errors import CallError, PayloadError
from .execution import Execution
from .protocol.callboard.host.v1.host_pb2 import Tags, Turn, TurnRun
from .protocol.callboard.type.v1.type_pb2 import Payload
from .runningturn import RunningTurn, log_timeout
from .sideeffects import Next
from .stacktraces import stack_trace
from .statecell import StateCell
from .statecodec import StateError
from .telemetry import TurnSpan
from .threads import Threads
from .turnprotocols import Link
from .turnstream import TurnStream
from .turntracker import TurnTracker
from .workflowdef import WorkflowDef
from .workflows import Workflow

LOG = logs.logger("callboard.host")
NEVER = math.inf
T = TypeVar("T")

#: A built-in action of every type, which checks that the stored state is readable.
CHECK = "$check"

#: Identifies an activation's queue. The tuple includes the session's `TurnTracker`, so each session
#: has its own queues. Otherwise a stale turn from a partitioned node could block the turns that the
#: actor's new owner sends.
_ActivationKey = tuple[TurnTracker, int, str, str, str]


class _ActivationQueue:
    """The pending runs of one activation, and the task that executes them."""

    __slots__ = ("runs", "task")

    def __init__(self) -> None:
        self.runs: deque[tuple[TurnRun, list[Turn], TurnTracker]] = deque()
        self.task: asyncio.Task[None] | None = None


class _Run:
    """The data that is shared by a run: the turns of one actor that arrived in one frame."""

    __slots__ = ("bound", "cell", "link", "run", "tags", "task", "unreadable")

    def __init__(
        self,
        bound: BoundActor | None,
        run: TurnRun,
        link: TurnTracker,
        task: asyncio.Task[None] | None,
    ) -> None:
        self.bound = bound
        self.run = run
        self.link = link
        self.task = task
        self.tags = dict(run.tags)
        self.cell: StateCell[Any] | None = None
        #: The error from decoding the stored state. If it is set, none of the turns run.
        self.unreadable: StateError | None = None
        if bound is not None:
            given = run.HasField("state_full") and run.state_full.content_type
            try:
                self.cell = StateCell(bound.definition.stored, run.state_full if given else None)
            except StateError as error:
                self.unreadable = error


class Executor:
    """Runs all turns of one host, from any of its sessions. Belongs to one event loop. `clock`
    returns Unix seconds.
    """

    def __init__(
        self,
        actors: Mapping[str, BoundActor],
        clock: Callable[[], float],
        threads: int | None = None,
        workflows: Mapping[str, WorkflowDef[Any, Any]] | None = None,
    ) -> None:
        self.actors = actors
        self._workflows = workflows or {}
        self.clock = clock
        self.loop = asyncio.get_running_loop()
        self.thread = threading.get_ident()
        #: The thread pool for plain (not async) actions. Their turns must acquire a permit from the
        #: pool before they start.
        self.threads = Threads(threads)
        self._queues: dict[_ActivationKey, _ActivationQueue] = {}
        self._links: set[TurnTracker] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = NEVER
        self._closed = False

    def definition(self, actor_type: str) -> ActorDef[Any]:
        """Returns the definition of an actor type that this host runs."""
        return self.actors[actor_type].definition

    def servers(self) -> set[str]:
        """Returns the addresses of the connected nodes."""
        return {turns.link.server for turns in self._links}

    def attach(self, link: Link) -> TurnTracker:
        """Starts accepting turns from a link."""
        turns = TurnTracker(link)
        self._links.add(turns)
        return turns

    def detach(self, turns: TurnTracker) -> None:
        """Removes a closed link and cancels its turns."""
        self._links.discard(turns)
        turns.abort()

    def run(self, run: TurnRun, link: TurnTracker) -> None:
        """Queues a run behind the activation's earlier runs."""
        now = self.loop.time()
        admitted = [turn for turn in run.turns if link.admit(turn, now)]
        if not admitted:
            return
        third = max(turn.timeout_ms for turn in admitted) / 3000
        if third and now + third < self._timer_at:
            self._watch(now + third)
        actor = run.actor
        key = (link, run.activation_id, actor.system, actor.type, actor.key)
        queue = self._queues.get(key)
        if queue is None:
            queue = self._queues[key] = _ActivationQueue()
            queue.task = self.loop.create_task(self._drive(key, queue))
        queue.runs.append((run, admitted, link))

    def close(self) -> None:
        """Cancels all turns. Running threads exit when their action returns."""
        self._closed = True
        for queue in self._queues.values():
            if queue.task is not None:
                queue.task.cancel()
        if self._timer is not None:
            self._timer.cancel()
        self.threads.close()

    async def _drive(self, key: _ActivationKey, queue: _ActivationQueue) -> None:
        try:
            while queue.runs:
                run, admitted, link = queue.runs.popleft()
                shared = _Run(self.actors.get(key[3]), run, link, queue.task)
                for turn in admitted:
                    if shared.bound is None and key[3] in self._workflows:
                        await self._execute(run, turn, link)
                    else:
                        await self._turn(shared, turn)
        finally:
            del self._queues[key]

    async def _execute(self, run: TurnRun, turn: Turn, turns: TurnTracker) -> None:
        definition = self._workflows[run.actor.type]
        execution = Execution(definition, run.actor, turn, turns.link, self.threads)
        turns.begins(turn.turn_id, self.loop.time())
        turns.executions[turn.turn_id] = execution
        try:
            if not turns.refused(turn.turn_id):
                await execution.run(Workflow(execution))
        finally:
            turns.executions.pop(turn.turn_id).cancel()
            turns.ended(turn.turn_id)

    async def _turn(self, run: _Run, turn: Turn) -> None:
        link = run.link
        bound = run.bound
        action = None if bound is None else bound.actions.get(turn.action)
        in_thread = action is not None and not action.is_async and run.unreadable is None
        if in_thread:
            await self.threads.enter()
        link.begins(turn.turn_id, self.loop.time())
        running = RunningTurn(self, link, run.run.actor, turn, run.tags.copy(), run.task)
        if turn.action != CHECK:
            running.span = TurnSpan.begin(run.run.actor, turn)
        try:
            if link.refused(turn.turn_id):
                if not link.broken:
                    self._cancelled(running)
            elif bound is None or (action is None and turn.action != CHECK):
                self._not_run(running, turnresults.unknown(turn, run.run.actor.type, bound))
            elif run.unreadable is not None:
                self._not_run(running, turnresults.unreadable(run.unreadable), run.unreadable)
            elif action is None:
                assert run.cell is not None, "the state was read"
                run.cell.check()
                self._reply(run, running, True, Payload(), None, None)
            else:
                link.running[turn.turn_id] = running
                if running.deadline < self._timer_at:
                    self._watch(running.deadline)
                await self._run_action(run, turn, running, bound, action)
        except StateError as error:  # raised by the check
            self._not_run(running, turnresults.unreadable(error), error)
        except Exception as error:
            # Report any error as the turn's result, and continue with the next turn.
            LOG.exception("turn %d of %s failed", turn.turn_id, run.run.actor.type)
            self._fail(running, turnresults.crashed(error), error)
        finally:
            if in_thread:
                self.threads.leave()
            running.ended = True
            link.ended(turn.turn_id)
            if running.span is not None:
                running.span.end()

    async def _run_action(
        self, run: _Run, turn: Turn, running: RunningTurn, bound: BoundActor, action: BoundAction
    ) -> None:
        """Runs the action and sends its reply or error."""
        cell = run.cell
        assert cell is not None, "the state was read"
        TURN.set(running)
        try:
            try:
                argument = turnresults.argument(action, turn)
            except PayloadError as error:
                self._not_run(running, turnresults.bad_argument(turn.action, error), error)
                return
            read_only = action.read_only or turn.read_only
            cell.reading = read_only
            actor = bound.factory()
            cell.initial = actor.initial
            context = (ReadContext if read_only else Context)(running, run.run, turn, cell)
            reply = await self._invoke(actor, action, context, argument, running)
            if running.cancel_seen:
                cell.discard()
                self._cancelled(running)
                return
            payload = Payload() if running.stream else turnresults.output(action, reply)
            following = reply if isinstance(reply, Next) else None
            state = None
            if read_only:
                turnresults.check_read_only(action, run.run.actor, cell)
            elif bound.has_state:
                state = cell.changed()
            self._reply(run, running, read_only, payload, following, state)
        except (asyncio.CancelledError, ThreadCancelled) as error:
            cell.discard()
            self._interrupted(running, run, turn, error)
        except CallError as error:
            cell.discard()
            if error.from_actor and not error.crashed:
                self._fail(running, error)
            else:
                turnlog.uncaught(running, error)
                self._fail(running, turnresults.uncaught(error), error)
        except (KeyboardInterrupt, GeneratorExit):
            raise  # these must stop the process
        except BaseException as error:  # sys.exit and pytest.fail fail only the action
            cell.discard()
            turnlog.crashed(running, error)
            self._fail(running, turnresults.crashed(error), error)

    async def _invoke(
        self,
        actor: Actor[Any, Any],
        action: BoundAction,
        context: ReadContext[Any],
        argument: object,
        running: RunningTurn,
    ) -> object:
        method = getattr(actor, action.method)
        arguments = (context, argument) if action.takes_argument else (context,)
        if argument is turnresults.OMITTED:
            arguments = (context,)
        if action.definition.streaming:
            stream = running.stream = TurnStream(running)
            await stream.run(action, method(*arguments))
            return None
        if action.is_async:
            reply = await method(*arguments)
        else:
            running.in_thread = True
            try:
                reply = await self.threads.run(method, arguments)
            finally:
                running.in_thread = False
            if inspect.isawaitable(reply):
                reply = await reply
        if running.task is not None and running.cancelling:
            _uncancel(running.task)  # the action finished in spite of the cancellation
        return reply

    def _interrupted(
        self, running: RunningTurn, run: _Run, turn: Turn, error: BaseException
    ) -> None:
        """Handles a CancelledError, whether the host requested it or the action raised it."""
        if running.task is not None and running.cancelling:
            _uncancel(running.task)
        elif self._closed and isinstance(error, asyncio.CancelledError):
            raise error
        if running.timed_out:
            self._fail(running, turnresults.timed_out())
        elif running.cancelling:
            self._cancelled(running)
        else:
            LOG.error(
                "action %s of %s raised CancelledError although its turn was not cancelled",
                turn.action,
                run.run.actor.type,
            )
            self._fail(running, turnresults.crashed(error), error)

    def _reply(
        self,
        run: _Run,
        running: RunningTurn,
        read_only: bool,
        payload: Payload,
        following: Next[Any] | None,
        state: bytes | None,
    ) -> None:
        cell = run.cell
        assert cell is not None, "a bound actor has a state cell"
        link = running.link.link
        workflow = None if read_only else running.workflow(following)
        tags = None if read_only or running.tags == run.tags else Tags(values=running.tags)
        size = len(payload.data) + (0 if state is None else len(state))
        if workflow is not None:
            features.check_workflow(workflow, link.protocol_minor)
            size += workflow.ByteSize()
        problem = turnresults.over_limit(link, payload.data, state, size)
        if problem is not None:
            raise problem
        frame = None if running.answered else link.frame(size + running.attached_bytes)
        if frame is None:
            cell.discard()
            return
        running.answered = True
        result = frame.result
        result.turn_id = running.turn_id
        result.reply.CopyFrom(payload)
        if running.reply_metadata:
            result.reply_metadata.update(running.reply_metadata)
        if read_only:
            cell.discard()
            return
        if state is not None:
            result.state.CopyFrom(cell.keep(state))
        if tags is not None:
            result.tags.CopyFrom(tags)
            run.tags = running.tags
        if workflow is not None:
            result.workflow.CopyFrom(workflow)

    def _not_run(
        self, running: RunningTurn, error: CallError, cause: Exception | None = None
    ) -> None:
        """Fails a turn that this host cannot run, and logs why.

        For a one-way call, this log line may be the only sign of the problem, because the call
        keeps waiting for a host that can run it.
        """
        turnlog.not_run(running, error, cause)
        self._fail(running, error, cause)

    def _fail(
        self, running: RunningTurn, error: CallError, cause: BaseException | None = None
    ) -> None:
        """Sends an error result, with the stack trace of `cause` for operators."""
        if running.answered:
            return
        filled = error.to_proto()
        stack = "" if cause is None else stack_trace(cause)
        if running.span is not None:
            running.span.failed(error, cause, stack)
        size = filled.ByteSize() + len(stack.encode()) + running.attached_bytes
        frame = running.link.link.frame(size)
        if frame is not None:
            running.answered = True
            frame.result.turn_id = running.turn_id
            frame.result.error.CopyFrom(filled)
            frame.result.stack_trace = stack
            frame.result.reply_metadata.update(running.reply_metadata or {})

    def _cancelled(self, running: RunningTurn) -> None:
        if running.span is not None and not running.answered:
            running.span.failed(None, None, "")
        frame = None if running.answered else running.link.link.frame(16)
        if frame is not None:
            running.answered = True
            frame.result.turn_id = running.turn_id
            frame.result.cancelled.SetInParent()

    def _watch(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = deadline
        self._timer = self.loop.call_at(deadline, self._sweep)

    def _sweep(self) -> None:
        """Cancels timed-out turns and sends heartbeats for queued turns. All turns share one timer,
        because most turns finish before they time out or need a heartbeat.
        """
        self._timer = None
        self._timer_at = NEVER
        now = self.loop.time()
        earliest = NEVER
        for link in self._links:
            earliest = min(earliest, link.heartbeat_queued(now))
            for running in list(link.running.values()):
                if running.timed_out:
                    continue
                if running.held:
                    running.renew()
                if running.deadline <= now:
                    running.timed_out = True
                    if not running.cancelling:
                        log_timeout(running)
                    running.cancel()
                    if running.in_thread:
                        self._fail(running, turnresults.timed_out())
                else:
                    earliest = min(earliest, running.deadline)
        if earliest < NEVER:
            self._watch(earliest)


def _uncancel(task: asyncio.Task[None]) -> None:
    """Clears a turn's cancellation from the queue's task, so that the task can run the next turn.
    Does nothing before Python 3.11.
    """
    uncancel = getattr(task, "uncancel", None)
    if uncancel is not None:
        uncancel()
