"""The node's rules for timeouts, stored outcomes and retries."""

from datetime import timedelta

from ..actor import BoundActor
from ..definition import RetryPolicy
from ..errors import CallError, Code, Retry
from ..protocol.callboard.host.v1.host_pb2 import TurnResult
from ..turnresults import NOT_RUN
from .model import Request

CALL_TIMEOUT = timedelta(seconds=30)
TURN_TIMEOUT = timedelta(seconds=30)
OUTCOME_WINDOW = timedelta(minutes=10)

#: The defaults of a retry policy.
ATTEMPTS = 10
PAUSE = timedelta(seconds=1)
MAX_PAUSE = timedelta(minutes=1)

#: Errors that are not retried, because another attempt would fail the same way.
TOO_LARGE = frozenset({"STATE_TOO_LARGE", "PAYLOAD_TOO_LARGE"})


def turn_timeout(bound: BoundActor | None, action: str) -> timedelta:
    """Returns the turn timeout of an action."""
    if bound is None:
        return TURN_TIMEOUT
    timeout = bound.actions[action].definition.turn_timeout if action in bound.actions else None
    return timeout or bound.definition.settings.turn_timeout or TURN_TIMEOUT


def pause_after(
    bound: BoundActor | None, action: str, error: CallError, attempt: int
) -> timedelta | None:
    """Returns the delay before a one-way call is retried, or None if the error is final."""
    handler = None if bound is None else bound.actions.get(action)
    policy = (None if handler is None else handler.definition.retry) or RetryPolicy()
    is_retryable = error.crashed or error.retry == Retry.SAFE or error.reason in policy.reasons
    if not error.from_actor or not is_retryable or attempt >= (policy.attempts or ATTEMPTS):
        return None
    pause = _span(policy.pause) or PAUSE
    longest = _span(policy.max_pause) or MAX_PAUSE
    doubled = min(attempt - 1, 32)
    return max(min(pause * 2**doubled, longest), timedelta(seconds=error.retry_after))


def _span(given: timedelta | float | None) -> timedelta | None:
    return timedelta(seconds=given) if isinstance(given, (int, float)) else given


def uncaught(result: TurnResult) -> None:
    """Marks the result as a crash if the action did not catch an error from Callboard, such as the
    failure of a nested call.
    """
    error = result.error if result.HasField("error") else None
    if error is not None and not error.from_actor and error.reason not in NOT_RUN | TOO_LARGE:
        error.from_actor = error.crashed = True


def is_outcome(bound: BoundActor, request: Request, result: TurnResult) -> bool:
    """Returns whether the result is stored as the call's outcome. An error is not stored if:

    - The action did not run.
    - The action requested a retry.
    - The call is a one-way call that will be retried.
    """
    if not result.HasField("error"):
        return True
    error = result.error
    if error.retry == Retry.SAFE or (error.reason in NOT_RUN and not error.from_actor):
        return False
    facts = CallError.from_proto(error)
    return not request.told or pause_after(bound, request.action, facts, request.attempt) is None


def streams(bound: BoundActor | None, name: str) -> bool:
    """True for a streaming action."""
    action = None if bound is None else bound.actions.get(name)
    return action is not None and action.definition.streaming


def refuse_internal(bound: BoundActor, name: str) -> None:
    """Raises `CallError` for a call from outside to an internal action."""
    action = bound.actions.get(name)
    if action is not None and action.definition.internal:
        text = (
            f"action {name} of type {bound.definition.name} is internal: only actors and schedules "
            "may call it; nothing was run. To run it in a test, name a calling actor first: "
            'kit.next_call(caller=ActorId("Other", "1"))'
        )
        raise CallError(
            Code.PERMISSION_DENIED, "PERMISSION_DENIED", text, metadata={"action": name}
        )


def refuse_stream(bound: BoundActor | None, name: str) -> None:
    """Raises `CallError` if a caller that expects a single reply calls a streaming action."""
    if streams(bound, name):
        text = f"{name} is a streaming action; read it with ref.stream, or tell it. Nothing was run"
        raise CallError(Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", text)


def needs_node(actor_type: str, query: str) -> CallError:
    """Returns the error for a query, which the kit cannot run."""
    return CallError(
        Code.UNIMPLEMENTED,
        "UNIMPLEMENTED",
        f"{actor_type}.{query} is a query, and queries need a real node; run the test under "
        "`callboard dev --ephemeral`, or answer an action's query with kit.stub",
    )
