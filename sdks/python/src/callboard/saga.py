"""Sagas: multi-step operations across actors that either complete or are compensated.

sdks/SAGA.md describes their behavior and guarantees, which are the same in every SDK.
"""

import dataclasses
import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar

from .callids import CallIds, is_crash
from .errors import ActorError, CallError, Code, Retry, UnfitError
from .ids import uuid7
from .jsontext import text
from .jsonvalue import converter_for, dumps, dumps_reply, loads, reader
from .ref import Call, json_action

if TYPE_CHECKING:
    from .context import Context

S = TypeVar("S")
D = TypeVar("D")

Status = Literal["running", "done", "compensating", "compensated", "failed"]
#: The function of a step. It modifies the saga's data in place, or returns new data.
Do = Callable[["Context[S]", D], D | Awaitable[D | None] | None]

#: The statuses in which a saga continues automatically.
_IN_PROGRESS = ("running", "compensating")

RETRY_SECONDS_FIRST = 0.2

#: The reasons of errors whose message a node hides from callers, because the message can contain
#: SQL or secrets.
_EXCEPTIONS = ("ACTION_ERROR", "INIT_FAILED", "STATE_UNREADABLE")

#: The reasons of errors that are raised before a call can run.
_NOT_RUN = frozenset(
    {
        "CALL_CYCLE",
        "CHAIN_TOO_LONG",
        "INVALID_ACTOR_KEY",
        "INVALID_ARGUMENT",
        "METADATA_TOO_LARGE",
        "PAYLOAD_TOO_LARGE",
    }
)


@dataclass(frozen=True)
class Step(Generic[S, D]):
    """One step of a saga and its compensation.

    If the action raises `ActorError`, the saga assumes that the step had no effect, and does not
    compensate it. The same applies to an uncaught `ActorError` from a called actor. A step should
    therefore make only one call that changes something, or undo its own changes before it raises.

    A step that runs out of attempts is compensated, although it may never have taken effect. A
    compensation must therefore check that there is something to undo.
    """

    name: str
    action: Do[S, D]
    #: Undoes the step. None if there is nothing to undo.
    compensate: Do[S, D] | None = None
    #: Previous names of the step, so that sagas stored under an old name can continue.
    formerly: Sequence[str] = ()


@dataclass
class SagaError:
    """A saga's error.

    While the saga runs, this is the latest failure of the current step. During and after
    compensation, it is the failure that caused the compensation. In a failed saga, it is the
    failure of the compensation.
    """

    step: str
    reason: str
    message: str = ""


@dataclass
class Progress:
    """The progress of a saga, which is stored in its coordinator's state."""

    id: str
    status: Status
    #: The next step to run or compensate.
    step: str
    #: The number of the current turn. Calls for earlier turns are ignored.
    turn: int
    #: The number of failures of the current step or compensation.
    attempt: int = 0
    #: The number of rejected attempts of the current compensation. Only older SDK versions increase
    #: it.
    refused: int = 0
    #: For each call of the current step, by call number: how many times it has needed a new request
    #: id. See `CallIds`.
    again: dict[str, int] = field(default_factory=dict)
    data: Any = None
    error: SagaError | None = None

    def to_json(self) -> str:
        """Serializes the progress, for a coordinator whose state is a protobuf message."""
        return dumps(self).decode()

    @staticmethod
    def from_json(text: str) -> Progress | None:
        """Parses the result of `to_json`. Returns None for an empty string."""
        if not text:
            return None
        progress: Progress = _READ_PROGRESS(loads(text.encode()))
        return progress


_READ_PROGRESS = reader(Progress)


@dataclass
class SagaTurn:
    """The argument of the coordinator's action, for actors with JSON state."""

    saga: str
    turn: int = 0
    watch: int = 0


class Saga(Generic[S, D]):
    """Defines and runs a saga. Create one per coordinator type; the object holds no state.

    - `load`, `save`: read and write the `Progress` in the coordinator's state.
    - `data_type`: the type of the data that is passed to each step.
    - `action`: the wire name of the coordinator's action that calls `turn`.
    - `attempts`: how many times a step or compensation is tried.
    - `watch`: the interval of the watchdog, as a timedelta or seconds. The watchdog retries a step
      whose turn was lost, for example to a timeout. The interval must be longer than the type's
      turn timeout.
    """

    def __init__(
        self,
        steps: Sequence[Step[S, D]],
        load: Callable[[S], Progress | None],
        save: Callable[[S, Progress], None],
        *,
        data_type: Any = None,
        action: str = "saga",
        attempts: int = 10,
        watch: timedelta | float = timedelta(minutes=1),
    ) -> None:
        watch = watch if isinstance(watch, timedelta) else timedelta(seconds=watch)
        names = [step.name for step in steps]
        all_names = [*names, *(old for step in steps for old in step.formerly)]
        if not names or len(set(all_names)) != len(all_names):
            raise ValueError("a saga needs at least one step, and step names must be unique")
        if attempts < 1 or watch <= timedelta(0):
            raise ValueError("a saga needs at least one attempt, and watch must be positive")
        self._steps = tuple(steps)
        self._names = names
        self._step_indexes = {
            name: at for at, step in enumerate(steps) for name in (step.name, *step.formerly)
        }
        self._load = load
        self._save = save
        self._data_type = data_type
        self._read: Callable[[Any], D] = reader(data_type)
        self._action = action
        self._attempts = attempts
        self._watch = watch

    def start(self, ctx: Context[S], data: D) -> str:
        """Starts a saga when this turn commits, and returns its id. Raises `ActorError`
        SAGA_RUNNING if an earlier saga is still running or compensating.
        """
        old = self._load(ctx.state)
        if old is not None and old.status in _IN_PROGRESS:
            raise ActorError(
                Code.FAILED_PRECONDITION,
                "SAGA_RUNNING",
                f"saga {old.id} is {old.status}; nothing was started, wait until it has finished",
                metadata={"saga": old.id},
            )
        progress = Progress(uuid7(), "running", self._names[0], 1, data=self._encode_data(data))
        self._save(ctx.state, progress)
        self._tell(ctx, progress, 0.0)
        self._tell_watch(ctx, progress)
        return progress.id

    def status(self, state: S) -> Status | None:
        """Returns the saga's status, or None if no saga was ever started."""
        progress = self._load(state)
        return None if progress is None else progress.status

    def resume(self, ctx: Context[S]) -> None:
        """Resumes the compensation of a failed saga and resets its attempts. Raises `ActorError`
        SAGA_NOT_FAILED if the saga has not failed.
        """
        progress = self._load(ctx.state)
        if progress is None or progress.status != "failed":
            status = "not started" if progress is None else progress.status
            raise ActorError(
                Code.FAILED_PRECONDITION, "SAGA_NOT_FAILED", f"the saga is {status}, not failed"
            )
        progress = dataclasses.replace(
            progress, status="compensating", attempt=0, turn=progress.turn + 1
        )
        self._save(ctx.state, progress)
        self._tell(ctx, progress, 0.0)
        self._tell_watch(ctx, progress)

    async def turn(self, ctx: Context[S], argument: Any) -> None:
        """Runs the next step or compensation. The coordinator's saga action should call this method
        and do nothing else.
        """
        saga, turn, watch = _read_argument(argument)
        progress = self._load(ctx.state)
        if progress is None or progress.id != saga:
            return
        if progress.status not in _IN_PROGRESS:
            return
        if progress.step not in self._step_indexes:
            # A newer version of the code added the step, or the step was renamed.
            ctx.log.error(
                "saga %s is at step %s, which this host does not define; waiting for a host that "
                "does. If the step was renamed, list its old name in `formerly`",
                progress.id,
                progress.step,
            )
            if watch:
                self._tell_watch(ctx, progress)
        elif watch:
            self._on_watchdog(ctx, progress, watch)
        elif turn == progress.turn:
            await self._run(ctx, progress)

    async def _run(self, ctx: Context[S], progress: Progress) -> None:
        step = self._steps[self._step_index(progress)]
        undo = progress.status == "compensating"
        key = f"{progress.id}/{step.name}"
        if undo:
            key += f"/undo{progress.refused or ''}"
        body = step.compensate if undo else step.action
        names = CallIds(key, progress.again, undo)
        before = ctx._begin_step(names)
        try:
            data = self._read(progress.data)
            if body is not None:
                answered = body(ctx, data)
                if inspect.isawaitable(answered):
                    answered = await answered
                data = data if answered is None else answered
            encoded = self._encode_data(data)
            ctx._check_state()
        except (Exception, SystemExit) as error:
            if ctx.cancelled:
                raise  # the result of a cancelled turn is ignored
            ctx._undo_step(before)
            failed = self._failed(dataclasses.replace(progress, again=names.again()), error)
            ctx.log.warning("step %s of saga %s failed: %r", progress.step, progress.id, error)
            self._save(ctx.state, failed)
            if failed.status in _IN_PROGRESS:
                self._tell(ctx, failed, self._delay(failed.attempt, error))
            return
        ctx._end_step()
        self._advance(ctx, dataclasses.replace(progress, data=encoded))

    def _advance(self, ctx: Context[S], progress: Progress) -> None:
        following = self._following(progress)
        if following is None:
            final: Status = "done" if progress.status == "running" else "compensated"
            progress = dataclasses.replace(progress, status=final, attempt=0, refused=0, again={})
        else:
            progress = dataclasses.replace(
                progress, step=following, turn=progress.turn + 1, attempt=0, refused=0, again={}
            )
            self._tell(ctx, progress, 0.0)
        if progress.status in ("running", "done"):
            progress = dataclasses.replace(progress, error=None)
        self._save(ctx.state, progress)

    def _following(self, progress: Progress) -> str | None:
        """Returns the next step to run or compensate, or None if there is none."""
        at = self._step_index(progress)
        if progress.status == "running":
            return self._names[at + 1] if at + 1 < len(self._names) else None
        return self._compensated_before(at)

    def _compensated_before(self, at: int) -> str | None:
        """Returns the last step before index `at` that has a compensation."""
        with_undo = [step.name for step in self._steps[:at] if step.compensate is not None]
        return with_undo[-1] if with_undo else None

    def _failed(self, progress: Progress, error: BaseException | None) -> Progress:
        """Returns the progress after a failure of the current step. `error` is None for a lost
        turn.
        """
        refused = _had_no_effect(error)
        attempt = progress.attempt + 1
        given_up = attempt >= self._attempts
        # Keep the error that caused the compensation, unless the compensation fails permanently.
        is_reported = progress.status == "running" or given_up
        failed = dataclasses.replace(
            progress,
            turn=progress.turn + 1,
            attempt=attempt,
            error=_described(progress, error) if is_reported else progress.error,
        )
        if progress.status == "compensating":
            return dataclasses.replace(failed, status="failed") if given_up else failed
        if not refused and not given_up:
            return failed
        # Do not compensate a rejected step, because it had no effect. Do compensate a step that ran
        # out of attempts, because it may have taken effect.
        at = self._step_index(progress)
        back = self._compensated_before(at if refused else at + 1)
        failed = dataclasses.replace(failed, attempt=0, refused=0, again={})
        if back is None:
            return dataclasses.replace(failed, status="compensated")
        return dataclasses.replace(failed, status="compensating", step=back)

    def _on_watchdog(self, ctx: Context[S], progress: Progress, watch: int) -> None:
        if progress.turn == watch:
            progress = self._failed(progress, None)
            self._save(ctx.state, progress)
            if progress.status not in _IN_PROGRESS:
                return
            self._tell(ctx, progress, 0.0)
        self._tell_watch(ctx, progress)

    def _step_index(self, progress: Progress) -> int:
        """Returns the index of the current step."""
        return self._step_indexes[progress.step]

    def _encode_data(self, data: Any) -> Any:
        """Encodes the data for storage. Raises `UnfitError` if it would not survive a
        round trip.
        """
        try:
            if self._data_type is None or isinstance(data, dict):
                return loads(dumps_reply(data, self._data_type))
            encoded = loads(text(converter_for(self._data_type).write(data)))
            self._read(encoded)
            return encoded
        except UnfitError as error:
            error.within("data")
            raise

    def _delay(self, attempt: int, error: BaseException) -> float:
        """Returns the seconds until the next attempt, which must come before the watchdog call."""
        if attempt == 0:
            return 0.0
        retry_after = error.retry_after if isinstance(error, CallError) else 0.0
        pause = max(RETRY_SECONDS_FIRST * 2.0 ** min(attempt - 1, 32), retry_after)
        return min(pause, self._watch.total_seconds() / 2)

    def _tell(self, ctx: Context[S], progress: Progress, delay: float) -> None:
        argument = {"saga": progress.id, "turn": progress.turn}
        ctx.tell(Call(ctx, ctx.self, json_action(self._action), argument, {}), delay=delay)

    def _tell_watch(self, ctx: Context[S], progress: Progress) -> None:
        argument = {"saga": progress.id, "watch": progress.turn}
        call: Call[Any] = Call(ctx, ctx.self, json_action(self._action), argument, {})
        ctx.tell(call, delay=self._watch)


def _read_argument(argument: Any) -> tuple[str, int, int]:
    """Returns the saga id, turn and watch from an argument that is a mapping or an object."""
    if isinstance(argument, Mapping):
        return argument.get("saga", ""), argument.get("turn", 0), argument.get("watch", 0)
    return argument.saga, argument.turn, argument.watch


def _had_no_effect(error: BaseException | None) -> bool:
    """Returns whether the error proves that the step had no effect."""
    if not isinstance(error, CallError) or is_crash(error):
        return False
    if isinstance(error, ActorError):
        return error.retry not in (Retry.SAFE, Retry.SAME_ID)
    return error.reason in _NOT_RUN


def _described(progress: Progress, error: BaseException | None) -> SagaError:
    step = progress.step
    if error is None:
        return SagaError(step, "TURN_VANISHED", "the turn timed out, or its hosts crashed")
    if isinstance(error, CallError) and not error.crashed and error.reason not in _EXCEPTIONS:
        return SagaError(step, error.reason, error.message)
    # Store a generic message. Coordinators often return their progress to callers, and callers must
    # not see an exception's text.
    text = (
        "the step failed with an unexpected error. An operator can find the cause in the host's "
        f"log by the saga id {progress.id}"
    )
    return SagaError(step, error.reason if isinstance(error, CallError) else "ACTION_ERROR", text)
