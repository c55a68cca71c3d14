"""Simulates pipes and forwards, which delegate a reply to another actor."""

from dataclasses import replace
from typing import Literal

from ..codec import any_value
from ..errors import CallError, Code
from ..ids import ActorId
from ..protocol.callboard.host.v1.host_pb2 import TurnResult
from .model import Effect, NextCall, Request

#: The maximum number of pipes and forwards of one call.
HOPS_MAX = 32


def next_call(request: Request, result: TurnResult) -> NextCall:
    """Returns the pipe or forward with which a turn ended."""
    kind: Literal["pipe", "forward"] = "pipe" if result.workflow.HasField("pipe") else "forward"
    call = result.workflow.pipe if kind == "pipe" else result.workflow.forward
    target = ActorId(call.target.type, call.target.key, call.target.system or request.target.system)
    payload = result.reply if kind == "pipe" else request.payload
    return NextCall(kind, target, call.action, any_value(payload))


def follow(request: Request, result: TurnResult) -> tuple[Effect, Request]:
    """Builds the call to the target of a pipe or forward."""
    call = next_call(request, result)
    effect = Effect(call.target, call.action, call.argument, request.target)
    return effect, replace(
        request,
        target=call.target,
        action=call.action,
        payload=result.reply if call.kind == "pipe" else request.payload,
        request_id=f"{request.request_id}/next",
        caller=request.target,
        attempt=1,
        fault=None,
        hops=(*request.hops, (request.target, request.action)),
        timer=False,
        named_timer=None,
        told=False,
        reader=None,
    )


def check_chain(request: Request, result: TurnResult) -> TurnResult:
    """Returns the result, or an error if its pipe or forward forms a cycle or too long a chain."""
    if not result.HasField("reply") or not result.workflow.WhichOneof("next"):
        return result
    call = next_call(request, result)
    hops = (*request.hops, (request.target, request.action))
    if (call.target, call.action) in hops:
        text = (
            f"the call has already passed through {call.target} {call.action}; the turn is "
            "discarded"
        )
        error = CallError(Code.FAILED_PRECONDITION, "CALL_CYCLE", text)
    elif len(hops) > HOPS_MAX:
        text = f"more than {HOPS_MAX} pipes and forwards; the turn is discarded"
        error = CallError(Code.FAILED_PRECONDITION, "CHAIN_TOO_LONG", text)
    else:
        return result
    refused = TurnResult(turn_id=result.turn_id)
    error.fill(refused.error)
    return refused


def crashed_host() -> TurnResult:
    """Returns the result of a turn that crashed or timed out on every attempt."""
    text = "each attempt of the turn timed out or lost its host; its changes are discarded"
    result = TurnResult()
    CallError(Code.ABORTED, "TURN_CRASHED_HOST", text).fill(result.error)
    return result
