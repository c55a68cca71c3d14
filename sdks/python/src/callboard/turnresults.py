"""Decodes a turn's argument, encodes its output, and builds the errors that a host reports."""

from typing import Any

from . import logs
from .actor import BoundAction, BoundActor
from .codec import JSON, Codec, media_type
from .errors import ActorError, CallError, Code, PayloadError, UnfitError
from .protocol.callboard.host.v1.host_pb2 import Turn
from .protocol.callboard.type.v1.type_pb2 import ActorId, Payload
from .sideeffects import Next, Pipe, too_large
from .statecell import StateCell
from .turnprotocols import Link

LOG = logs.logger("callboard.host")

#: Marks an omitted argument, so that the method's default value applies.
OMITTED = object()
#: The output of a turn without a reply.
NO_OUTPUT = (None, b"")

#: The space reserved in a result for ids, headers and tags.
RESULT_BYTES_EXTRA = 64 * 1024

#: The error reasons for a turn that the host could not start.
NOT_RUN = frozenset({"UNKNOWN_ACTION", "INVALID_ARGUMENT_PAYLOAD", "STATE_UNREADABLE"})


def argument(action: BoundAction, turn: Turn) -> object:
    """Decodes the argument of a turn. Raises `PayloadError`."""
    if not action.takes_argument:
        return OMITTED
    payload = turn.payload
    try:
        if payload.content_type:
            return action.argument.decode(payload)
        return OMITTED if action.has_default else action.argument.missing()
    except PayloadError:
        # A node passes an empty HTTP body as null.
        is_null = media_type(payload.content_type) == JSON and payload.data.strip() == b"null"
        if is_null and action.has_default:
            return OMITTED
        raise


def output(action: BoundAction, reply: object) -> tuple[Codec[Any] | None, bytes]:
    """Encodes the turn's reply or, for a pipe, the argument for the next actor."""
    codec: Codec[Any] = action.reply
    if isinstance(reply, Next):
        if not isinstance(reply, Pipe):
            return NO_OUTPUT
        codec, reply = reply.call.action.argument, reply.call.argument
    if reply is None and not codec.type_url:
        return NO_OUTPUT
    try:
        data = codec.encode(reply)
    except UnfitError as error:
        error.within("reply")
        raise
    # Let protobuf reject a custom codec's wrong result here, before the frame is half filled.
    return codec, data if type(data) is bytes else Payload(data=data).data


def message(action: BoundAction, value: object) -> Payload:
    """Encodes a message of a streaming action."""
    codec, data = output(action, value)
    if codec is None:
        return Payload()
    return Payload(content_type=codec.content_type, type_url=codec.type_url, data=data)


def check_read_only(action: BoundAction, actor: ActorId, cell: StateCell[Any]) -> None:
    """Logs a warning, once per action, if a read-only action changed the state. This is not an
    error, because the action may change the state only to compute its reply.
    """
    if action.reads_to_check <= 0:
        return
    action.reads_to_check -= 1
    path = cell.written()
    if path is not None:
        action.reads_to_check = 0
        LOG.warning(
            "%s/%s: action %s is read-only, so its change of state%s is discarded; remove "
            "read_only to keep the change, or modify a copy",
            actor.type,
            actor.key,
            action.definition.name,
            path,
        )


def over_limit(link: Link, reply: bytes, state: bytes | None, whole: int) -> CallError | None:
    """Returns an error if the result exceeds one of the node's size limits."""
    if link.payload_bytes_max and len(reply) > link.payload_bytes_max:
        return too_large("PAYLOAD_TOO_LARGE", "reply", len(reply), link.payload_bytes_max)
    if state is not None and link.state_bytes_max and len(state) > link.state_bytes_max:
        return too_large("STATE_TOO_LARGE", "state", len(state), link.state_bytes_max)
    limit = link.message_bytes_max - RESULT_BYTES_EXTRA
    if link.message_bytes_max and whole > limit:
        subject = "turn's result with its effects and broadcasts"
        return too_large("PAYLOAD_TOO_LARGE", subject, whole, limit)
    return None


def unknown(turn: Turn, actor_type: str, bound: BoundActor | None) -> CallError:
    """Returns the error for an actor type or action that this host does not have."""
    if bound is None:
        text = f"this host does not run actor type {actor_type}"
    else:
        actions = ", ".join(bound.actions) or "none"
        text = f"actor type {actor_type} has no action {turn.action}; it has {actions}"
        if turn.action in bound.methods:
            text += f"; its method {turn.action} is not marked with @action"
    return CallError(Code.NOT_FOUND, "UNKNOWN_ACTION", f"{text}; nothing was run")


def bad_argument(action: str, error: PayloadError) -> CallError:
    """Returns the error for an argument that cannot be decoded. The node passes this message to any
    caller, so it must not contain secrets.
    """
    advice = "nothing was run; correct the argument"
    if error._unexpected is not None:
        advice = "nothing was run; see the host's log for details"
    return CallError(
        Code.INVALID_ARGUMENT,
        "INVALID_ARGUMENT_PAYLOAD",
        f"the argument of {action} cannot be read: {error._redacted()}; {advice}",
    )


def unreadable(error: Exception) -> CallError:
    """Returns the error for a stored state that this version of the type cannot decode."""
    return CallError(
        Code.INTERNAL,
        "STATE_UNREADABLE",
        f"the stored state cannot be read: {error}; nothing was run and the state is unchanged",
    )


def timed_out() -> CallError:
    """Returns the error for a turn that exceeded its timeout."""
    return CallError(
        Code.DEADLINE_EXCEEDED,
        "DEADLINE_EXCEEDED",
        "the turn exceeded its timeout; its changes are discarded",
    )


def uncaught(error: CallError) -> CallError:
    """Converts a `CallError` that an action did not catch into the turn's error.

    If a nested call was rejected, the result must not look as if the turn's own call was rejected.
    """
    if error.reason == "INVALID_ARGUMENT_PAYLOAD":
        return _crash(
            Code.INTERNAL, "ACTION_ERROR", f"a call made by the action was rejected ({error})"
        )
    # Pass PAYLOAD_TOO_LARGE on unchanged. A node reports every oversized payload as
    # INVALID_ARGUMENT and does not retry it.
    invalid = error.code == Code.INVALID_ARGUMENT and error.reason != "PAYLOAD_TOO_LARGE"
    if not invalid and error.reason not in NOT_RUN:
        return error
    code = Code.INTERNAL if invalid else error.code
    return _crash(code, error.reason, error.message, metadata=error.metadata, details=error.details)


def crashed(error: BaseException) -> CallError:
    """Returns the error for an action that raised an unexpected exception."""
    text = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
    return _crash(Code.INTERNAL, "ACTION_ERROR", f"{text}; the turn is discarded")


def _crash(code: Code, reason: str, message: str, **facts: Any) -> CallError:
    error = ActorError(code, reason, message, **facts)
    error.crashed = True
    return error
