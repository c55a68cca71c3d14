"""Tests that errors survive pickling and copying."""

import copy
import pickle
from collections.abc import Callable
from typing import Any

import pytest
from google.protobuf.duration_pb2 import Duration

from callboard import ActorError, CallError, Code, HostError, PayloadError, Retry, UnfitError


class NoPaper(ActorError):
    """An application error with a custom constructor."""

    def __init__(self, tray: int) -> None:
        super().__init__(Code.FAILED_PRECONDITION, "NO_PAPER", f"tray {tray}", try_again=2.5)
        self.tray = tray


def _received() -> CallError:
    sent = ActorError(
        Code.OUT_OF_RANGE, "FAR", "too far", metadata={"km": "9"}, details=[Duration(seconds=3)]
    )
    return CallError.from_proto(sent.to_proto(), "request-1")


def _pickled(error: Any) -> Any:
    return pickle.loads(pickle.dumps(error))


_ERRORS: list[Exception] = [
    CallError(Code.UNAVAILABLE, "AWAY", retry=Retry.SAME_ID, retry_after=1.5),
    ActorError(Code.INVALID_ARGUMENT, "BAD_PDF", "no pages", details=[Duration(seconds=3)]),
    NoPaper(2),
    _received(),
    PayloadError("expected text").within(".name"),
    UnfitError("no form").within("state"),
    HostError("give the type a name"),
]


@pytest.mark.parametrize("error", _ERRORS, ids=repr)
@pytest.mark.parametrize("again", [_pickled, copy.copy, copy.deepcopy])
def an_error_survives_pickling_and_copying(again: Callable[[Any], Any], error: Exception) -> None:
    made = again(error)
    assert type(made) is type(error)
    assert (str(made), made.args, vars(made)) == (str(error), error.args, vars(error))
