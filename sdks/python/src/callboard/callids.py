"""Generates request ids for calls that several turns may repeat.

When a turn is rerun, the node gives its calls the same ids as before, so each call is applied once.
This does not work for a saga step, because each attempt of a step is a new turn. The ids of a
step's calls are therefore derived from the step instead of the turn.
"""

import hashlib
from collections.abc import Mapping

from .errors import ActorError, CallError, Retry
from .ids import ActorId

#: The metadata entry for a call's idempotency key, which stays the same when the call gets a new
#: request id.
KEY_ENTRY = "callboard-key"

#: The call index of a turn's first query or log read. Reads are numbered separately: a repeated
#: turn may read another number of pages, which must not change the ids of its other calls.
FIRST_READ_INDEX = 1_000_000
#: The call index of a turn's first write to a resumable stream, for the same reason.
FIRST_WRITE_INDEX = 2**31

_CRASHES = frozenset({"ACTION_ERROR", "TURN_CRASHED_HOST"})


def is_crash(error: CallError) -> bool:
    """Returns whether the action or its host crashed. Older hosts report a crash only through the
    reason.
    """
    return error.crashed or error.reason in _CRASHES


class CallIds:
    """Assigns request ids to the calls of one attempt of a saga step.

    Call number I gets the id `KEY/I`. If the called action crashes, the node stores the crash as
    the outcome for that id, and a retry with the same id would get the same error. The retry
    therefore needs a new id. After R such failures, the call gets the id `KEY/I/R`.
    """

    def __init__(self, key: str, again: Mapping[str, int], compensates: bool) -> None:
        self.key = key
        self._again = again
        self._compensates = compensates
        self._needs_new_id: set[int] = set()
        self._next = 0

    def next(self) -> int:
        """Allocates the number of the next call."""
        self._next += 1
        return self._next - 1

    def id(self, number: int) -> str:
        """Returns the request id of a call in this attempt."""
        times = self._again.get(str(number), 0)
        return f"{self.key}/{number}" + (f"/{times}" if times else "")

    def failed(self, number: int, error: CallError) -> None:
        """Records a failed call, and whether its next attempt needs a new id."""
        refused = isinstance(error, ActorError) and error.retry in (Retry.NEVER, Retry.UNSPECIFIED)
        if is_crash(error) or (self._compensates and refused):
            self._needs_new_id.add(number)

    def again(self) -> dict[str, int]:
        """Returns, per call number, how many ids have been used up after this attempt."""
        counts = dict(self._again)
        for number in self._needs_new_id:
            counts[str(number)] = counts.get(str(number), 0) + 1
        return counts


def derived_id(key: str, caller: ActorId, number: int) -> str:
    """Returns the request id for a turn's outgoing call, based on the turn's idempotency `key`.

    The turn's own request id is unsuitable, because it can change when a saga retries the turn's
    call. The idempotency key stays the same.
    """
    text = f"{caller.system}/{caller.type}/{caller.key}"
    return f"{key}/{number}-{hashlib.sha256(text.encode()).hexdigest()[:8]}"
