"""Executes turns, both for sessions with nodes and for the test kit.

Turns arrive over a link, which is a session with a node or the test kit. They arrive in runs: a run
is a sequence of consecutive turns of one actor that are sent in one frame.

Each activation has a queue whose turns execute strictly in order. Different activations execute
concurrently. A single task executes all turns of a queue, so a turn that never suspends costs no
extra task or event loop iteration.
"""

import asyncio
import inspect
import math
import sys
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import CancelledError as ThreadCancelled
from typing import Any

from . import logs, turnframes, turnlog, turnresults
from .actor import BoundAction, BoundActor
from .attempts import Attempts
from .context import Context, ReadContext
from .currentturn import TURN
from .definition import ActorDef
from .errors import CallError, PayloadError
from .execution import Execution
from .protocol.callboard.host.v1.host_pb2 import Turn, TurnRun
from .runningturn import RunningTurn, log_timeout
from .sideeffects import Next
from .statecache import StateCache
from .statecell import StateCell
from .statecodec import StateError
from .telemetry import TRACE_MODULE, TurnSpan
from .threads import Threads
from .trackedworkflow import TrackedWorkflow
from .turnprotocols import Link
from .turnstream import TurnStream
from .turntracker import TurnTracker
from .workflowdef import WorkflowDef

LOG = logs.logger("callboard.host")
NEVER = math.inf

#: A built-in action of every type, which checks that the stored state is readable.
CHECK = "$check"

#: Identifies an activation's queue. The tuple includes the session's `TurnTracker`, so each session
#: has its own queues. Otherwise a stale turn from a partitioned node could block the turns that the
#: actor's new owner sends.
_ActivationKey = tuple[TurnTracker, int, str, str, str]


class _Run:
    """The data that is shared by a run: the turns of one actor that arrived in one frame."""

    __slots__ = ("actor", "began", "link", "next", "run", "succeeded", "tags", "task", "turns")

    def __init__(self, run: TurnRun, turns: list[Turn], link: TurnTracker) -> None:
        self.run = run
        self.actor = run.actor
        self.turns = turns
        self.link = link
        tags = run.tags
        self.tags = dict(tags) if tags else {}
        #: The task that executes the activation's queue.
        self.task: asyncio.Task[None] | None = None
        #: The run after this one in the queue.
        self.next: _Run | None = None
        self.began = NEVER
        #: Whether the previous turn has succeeded.
        self.succeeded = False

    def skips(self, turn: Turn, now: float) -> bool:
        """Returns whether the next turn is conditional, and must not start."""
        if now < self.began:
            self.began = now
        within_ms = turn.start_within_ms
        return within_ms > 0 and not (self.succeeded and now - self.began <= within_ms / 1000)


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
        self.attempts = Attempts(self.threads)
        #: The last run in the queue of each activation.
        self._queues: dict[_ActivationKey, _Run] = {}
        self._caches = {name: StateCache() for name in actors}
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
        admitted = []
        for turn in run.turns[:]:  # a slice is faster than protobuf's iteration
            timeout = turn.timeout_ms / 1000
            if link.admit(turn.turn_id, timeout, now):
                admitted.append(turn)
                if timeout and now + timeout / 3 < self._timer_at:
                    self._watch(now + timeout / 3)
        if not admitted:
            return
        queued = _Run(run, admitted, link)
        actor = queued.actor
        key = (link, run.activation_id, actor.system, actor.type, actor.key)
        last = self._queues.get(key)
        self._queues[key] = queued
        if last is None:
            queued.task = self.loop.create_task(self._drive(key, queued))
        else:
            last.next, queued.task = queued, last.task

    def close(self) -> None:
        """Cancels all turns. Running threads exit when their action returns."""
        self._closed = True
        for queue in self._queues.values():
            if queue.task is not None:
                queue.task.cancel()
        if self._timer is not None:
            self._timer.cancel()
        self.attempts.close()
        self.threads.close()

    async def _drive(self, key: _ActivationKey, run: _Run | None) -> None:
        _, _, _, actor_type, actor_key = key
        bound = self.actors.get(actor_type)
        try:
            if run is not None and run.task is None:  # an eager task runs inside `create_task`
                run.task = asyncio.current_task()
            while run is not None:
                if bound is None and actor_type in self._workflows:
                    for turn in run.turns:
                        await self._execute(run.run, turn, run.link)
                else:
                    cell = None if bound is None else self._read_state(bound, run.run, actor_key)
                    for turn in run.turns:
                        await self._turn(run, turn, bound, cell)
                    if type(cell) is StateCell and (spare := cell.take_spare()) is not None:
                        self._caches[actor_type].put(actor_key, spare)
                run = run.next
        finally:
            del self._queues[key]

    def _read_state(self, bound: BoundActor, run: TurnRun, key: str) -> StateCell[Any] | StateError:
        form = bound.definition.stored
        cached = self._caches[bound.definition.name].take(key) if form.cacheable else None
        try:
            return StateCell(form, run.state_full, cached)
        except StateError as error:
            return error

    async def _execute(self, run: TurnRun, turn: Turn, turns: TurnTracker) -> None:
        definition = self._workflows[run.actor.type]
        execution = Execution(definition, run.actor, turn, turns.link, self.attempts)
        turns.begins(turn.turn_id, self.loop.time())
        turns.executions[turn.turn_id] = execution
        try:
            if not turns.refused(turn.turn_id):
                await execution.run(TrackedWorkflow(execution))
        finally:
            turns.executions.pop(turn.turn_id).cancel()
            turns.ended(turn.turn_id)

    async def _turn(
        self,
        run: _Run,
        turn: Turn,
        bound: BoundActor | None,
        cell: StateCell[Any] | StateError | None,
    ) -> None:
        link = run.link
        name = turn.action
        action = None if bound is None else bound.actions.get(name)
        in_thread = action is not None and not action.is_async and isinstance(cell, StateCell)
        if in_thread:
            await self.threads.enter()
        running = RunningTurn(self, link, run.actor, turn, run.tags.copy(), run.task)
        turn_id = running.turn_id
        link.begins(turn_id, running.began)
        skipped = run.skips(turn, running.began)
        if name != CHECK and TRACE_MODULE in sys.modules and not skipped:
            running.span = TurnSpan.begin(run.actor, turn)
        try:
            if skipped or link.refused(turn_id):
                if not link.broken:
                    turnframes.cancelled(running)
            elif bound is None or cell is None or (action is None and name != CHECK):
                turnframes.not_run(running, turnresults.unknown(turn, run.actor.type, bound))
            elif not isinstance(cell, StateCell):
                turnframes.not_run(running, turnresults.unreadable(cell), cell)
            elif action is None:
                cell.check()
                cell.reading = True
                turnframes.reply(running, cell, turnresults.NO_OUTPUT)
            else:
                link.running[turn_id] = running
                if running.deadline < self._timer_at:
                    self._watch(running.deadline)
                await self._run_action(run, cell, running, bound, action)
        except StateError as error:  # raised by the check
            turnframes.not_run(running, turnresults.unreadable(error), error)
        except Exception as error:
            # Report any error as the turn's result, and continue with the next turn.
            LOG.exception("turn %d of %s failed", turn.turn_id, run.actor.type)
            turnframes.fail(running, turnresults.crashed(error), error)
        finally:
            if in_thread:
                self.threads.leave()
            running.ended = True
            if running.writers is not None:
                running.writers.cancel()
                running.writers = None
            run.succeeded = running.succeeded
            # The task's context refers to the turn. Only the garbage collector could free a cycle.
            running.task = None
            link.ended(turn_id)
            if running.span is not None:
                running.span.end()

    async def _run_action(
        self,
        run: _Run,
        cell: StateCell[Any],
        running: RunningTurn,
        bound: BoundActor,
        action: BoundAction,
    ) -> None:
        """Runs the action and sends its reply or error."""
        turn = running.turn
        TURN.set(running)
        try:
            try:
                argument = turnresults.argument(action, turn)
            except PayloadError as error:
                turnframes.not_run(running, turnresults.bad_argument(turn.action, error), error)
                return
            read_only = action.read_only or turn.read_only
            cell.reading = read_only
            actor = bound.factory()
            cell.initial = actor.initial
            context = (ReadContext if read_only else Context)(running, run.run, turn, cell)
            method = getattr(actor, action.method)
            arguments = (context,) if argument is turnresults.OMITTED else (context, argument)
            if action.definition.streaming:
                stream = running.stream = TurnStream(running)
                await stream.run(action, method(*arguments))
                reply = None
            else:
                reply = await (
                    method(*arguments)
                    if action.is_async
                    else self._in_thread(method, arguments, running)
                )
                if running.cancelling and running.task is not None:
                    running.task.uncancel()  # the action finished in spite of the cancellation
            if running.writers is not None:
                await running.writers.close()
            if running.cancel_seen:
                cell.discard()
                turnframes.cancelled(running)
                return
            output = turnresults.NO_OUTPUT if running.stream else turnresults.output(action, reply)
            following = reply if isinstance(reply, Next) else None
            state = None
            if read_only:
                turnresults.check_read_only(action, run.actor, cell)
            elif bound.has_state:
                state = cell.changed()
            new_tags = not read_only and running.tags != run.tags
            if turnframes.reply(running, cell, output, following, state, new_tags) and new_tags:
                run.tags = running.tags
        except (asyncio.CancelledError, ThreadCancelled) as error:
            cell.discard()
            self._interrupted(running, run, turn, error)
        except CallError as error:
            cell.discard()
            if error.from_actor and not error.crashed:
                turnframes.fail(running, error)
            else:
                turnlog.uncaught(running, error)
                turnframes.fail(running, turnresults.uncaught(error), error)
        except KeyboardInterrupt, GeneratorExit:
            raise  # these must stop the process
        except BaseException as error:  # sys.exit and pytest.fail fail only the action
            cell.discard()
            turnlog.crashed(running, error)
            turnframes.fail(running, turnresults.crashed(error), error)

    async def _in_thread(
        self, method: Callable[..., Any], arguments: tuple[object, ...], running: RunningTurn
    ) -> object:
        running.in_thread = True
        try:
            reply = await self.threads.run(method, arguments)
        finally:
            running.in_thread = False
        return await reply if inspect.isawaitable(reply) else reply

    def _interrupted(
        self, running: RunningTurn, run: _Run, turn: Turn, error: BaseException
    ) -> None:
        """Handles a CancelledError, whether the host requested it or the action raised it."""
        if running.task is not None and running.cancelling:
            running.task.uncancel()  # The queue's task also runs the next turn.
        elif self._closed and isinstance(error, asyncio.CancelledError):
            raise error
        if running.timed_out:
            turnframes.fail(running, turnresults.timed_out())
        elif running.cancelling:
            turnframes.cancelled(running)
        else:
            LOG.error(
                "action %s of %s raised CancelledError although its turn was not cancelled",
                turn.action,
                run.actor.type,
            )
            turnframes.fail(running, turnresults.crashed(error), error)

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
                        turnframes.fail(running, turnresults.timed_out())
                else:
                    earliest = min(earliest, running.deadline)
        if earliest < NEVER:
            self._watch(earliest)
