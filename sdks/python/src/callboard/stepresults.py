"""Stores the result of a workflow's step, and reads the values of all operations."""

import contextlib
from collections.abc import Callable
from typing import Any, TypeVar

from . import logs, positionnames
from .codec import JSON
from .execution import Execution
from .protocol.callboard.type.v1.type_pb2 import Payload
from .stepvalues import StepCodec, describe_fields
from .unstablefields import find_changed, find_undeclared

T = TypeVar("T")

LOG = logs.logger("callboard.host")

_SUBJECTS = {
    "step": "the stored result of step",
    "call": "the reply of call",
    "child": "the result of child",
    "signal": "the signal",
}


class StepResult:
    """Encodes and decodes the result of one step, and warns of the fields that it loses."""

    def __init__(self, name: str, kind: Any, execution: Execution) -> None:
        self._name = name
        self._execution = execution
        self._kind = kind
        self.codec = StepCodec(kind)
        #: True if this execution has run the step, so that no deploy has changed its type.
        self._is_new = False

    def encode(self, value: object) -> Payload:
        """Raises TypeError or ValueError if the value cannot be stored."""
        execution = self._execution
        try:
            payload = execution.check_size(self.codec.encode(value))
        except ValueError:
            payload = execution.check_size(self.codec.encode(value, details=False))
            execution.warn(
                "FIELD_NOT_STORED",
                f"the result of step {self._name!r} is too large to keep its time zones, "
                "subclasses and unset fields; return less",
            )
        if path := find_changed(value, lambda: self.codec.decode(payload), hidden=True):
            execution.warn(
                "FIELD_NOT_STORED",
                f"the result of step {self._name!r} has lost the value of {path}, which is "
                "excluded, private or changed by a serializer; return it in an ordinary field",
            )
        if payload.content_type not in ("", JSON):
            payload.content_type += positionnames.describe(value)
        self._is_new = True
        return payload

    def decode(self, payload: Payload) -> Any:
        """Raises `PayloadError`."""
        detector = None if self._is_new else self.codec
        value = restore(self._execution, "step", self._name, payload, self.codec.decode, detector)
        if detector and (name := positionnames.find_changed(payload.content_type, value)):
            self._execution.warn(
                "VALUE_NOT_RESTORED",
                f"the stored result of step {self._name!r} now has {name!r} where it had another "
                "name; do not renumber an enum or reorder a named tuple while runs are unfinished",
            )
        # A step may return undeclared keys on purpose, so the node compares the executions.
        for message in describe_fields("a step's result", find_undeclared(self._kind, value)):
            self._execution.warn("FIELD_IGNORED", message, key=message)
        return value

    def check_checkpoint(self, payload: Payload) -> None:
        """Warns if a deploy has renamed a field of the step's checkpoint."""
        if not payload.content_type:
            return
        codec = StepCodec()
        # The step gets such an exception when it reads the checkpoint.
        with contextlib.suppress(Exception):
            fields = codec.renamed_fields(payload, codec.decode(payload))
            _warn_of_renamed(self._execution, f"the checkpoint of step {self._name!r}", fields)


def restore(
    execution: Execution,
    kind: str,
    name: str,
    payload: Payload,
    decode: Callable[[Payload], T],
    detector: StepCodec | None = None,
) -> T:
    """Decodes the value of an operation, and reports a type that no longer fits it. `detector`
    looks for a renamed field.
    """
    try:
        value = decode(payload)
    except Exception:
        # Callers can read notices, so they omit the exception, which may quote the value.
        finding = f"{_SUBJECTS[kind]} {name!r} does not fit its type"
        if kind == "step":
            # A handler would take this exception for a failure of the step, which has succeeded.
            run = execution.actor
            LOG.exception("%s, in run %r of %s", finding, run.key, run.type)
            advice = "(see the host's log); deploy code that can read it"
            execution.block("VALUE_NOT_RESTORED", f"{finding} {advice}")
        else:
            # Another program has written the value, so a handler may expect this exception.
            advice = "if a deploy has changed that type, the run may have taken another path"
            execution.warn("VALUE_NOT_RESTORED", f"{finding}; {advice}")
        raise
    if detector is not None:
        # After a rollback, old code would lose a new field when it passes a step's result on.
        fields = detector.renamed_fields(payload, value, counts_removed=kind == "step")
        _warn_of_renamed(execution, f"the stored result of operation {name!r}", fields)
    if detector is not None and kind != "step":
        # A reply often has further fields, so the node compares the executions.
        fields = detector.ignored_fields(payload, value)
        for message in describe_fields("the result of a call or a child", fields):
            execution.warn("FIELD_IGNORED", message, key=message)
    return value


def _warn_of_renamed(execution: Execution, subject: str, fields: list[str]) -> None:
    for message in describe_fields(subject, fields[:1]):
        execution.warn("FIELD_NOT_RESTORED", message)
