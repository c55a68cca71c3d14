"""Sends the result of a turn: its reply and changes, its error, or its cancellation."""

from typing import Any

from . import features, turnlog, turnresults
from .codec import Codec
from .errors import CallError
from .protocol.callboard.host.v1.host_pb2 import Tags
from .runningturn import RunningTurn
from .sideeffects import Next
from .stacktraces import stack_trace
from .statecell import StateCell


def reply(
    running: RunningTurn,
    cell: StateCell[Any],
    output: tuple[Codec[Any] | None, bytes],
    following: Next[Any] | None = None,
    state: bytes | None = None,
    new_tags: bool = False,
) -> bool:
    """Sends a successful result. Returns whether the turn's changes apply to the next turn. Raises
    `CallError` if the node would not accept the result.
    """
    link = running.link.link
    codec, data = output
    workflow = None if cell.reading else running.workflow(following)
    tags = Tags(values=running.tags) if new_tags else None
    size = len(data) if state is None else len(data) + len(state)
    if workflow is not None:
        features.check_workflow(workflow, link.protocol_minor)
        size += workflow.ByteSize()
    problem = turnresults.over_limit(link, data, state, size)
    if problem is not None:
        raise problem
    if running.reply_metadata:
        size += running.attached_bytes
    frame = None if running.answered else link.frame(size)
    if frame is None:
        cell.discard()
        return False
    running.answered = True
    running.succeeded = workflow is None or not workflow.delete
    # Fill the frame in place. Building a message and copying it costs several times as much.
    result = frame.result
    result.turn_id = running.turn_id
    payload = result.reply
    if codec is None:
        payload.SetInParent()
    else:
        payload.data = data
        payload.content_type = codec.content_type
        if codec.type_url:
            payload.type_url = codec.type_url
    if running.reply_metadata:
        result.reply_metadata.update(running.reply_metadata)
    if cell.reading:
        cell.discard()
        return False
    if state is not None:
        cell.keep(state, result.state)
    if tags is not None:
        result.tags.CopyFrom(tags)
    if workflow is not None:
        result.workflow.CopyFrom(workflow)
    return True


def not_run(running: RunningTurn, error: CallError, cause: Exception | None = None) -> None:
    """Fails a turn that this host cannot run, and logs why.

    For a one-way call, this log line may be the only sign of the problem, because the call
    keeps waiting for a host that can run it.
    """
    turnlog.not_run(running, error, cause)
    fail(running, error, cause)


def fail(running: RunningTurn, error: CallError, cause: BaseException | None = None) -> None:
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


def cancelled(running: RunningTurn) -> None:
    if running.span is not None and not running.answered:
        running.span.failed(None, None, "")
    frame = None if running.answered else running.link.link.frame(16)
    if frame is not None:
        running.answered = True
        frame.result.turn_id = running.turn_id
        frame.result.cancelled.SetInParent()
