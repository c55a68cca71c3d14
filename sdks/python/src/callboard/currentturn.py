"""Tracks the current turn, to detect when an action uses a `Client` to call its own actor."""

from contextvars import ContextVar
from typing import TYPE_CHECKING

from .errors import CallError, Code
from .ids import ActorId

if TYPE_CHECKING:
    from .runningturn import RunningTurn

TURN: ContextVar[RunningTurn | None] = ContextVar("callboard_turn", default=None)


def reject_self_call(target: ActorId, server: str, instead: str) -> None:
    """Raises `CallError` if a request from inside a turn would wait for that same turn.

    The node cannot detect this deadlock, because the request comes from an ordinary client. The
    deadlock would last until the turn times out.
    """
    turn = TURN.get()
    if turn is None or turn.ended or turn.me != target or server not in turn.servers():
        return
    raise CallError(
        Code.FAILED_PRECONDITION,
        "CALL_CYCLE",
        f"{target} made this request from its own action, and would wait for itself; nothing was "
        f"done. Use {instead}",
    )
