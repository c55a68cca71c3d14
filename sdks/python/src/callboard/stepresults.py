"""Stores and reads the result of a workflow's step."""

from __future__ import annotations

from typing import Any

from .execution import Execution
from .protocol.callboard.type.v1.type_pb2 import Payload
from .stepvalues import StepCodec
from .unstablefields import find_changed


class StepResult:
    """Encodes and decodes the result of one step, and warns of the fields that it loses."""

    def __init__(self, name: str, kind: Any, execution: Execution) -> None:
        self._name = name
        self._execution = execution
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
        self._is_new = True
        return payload

    def decode(self, payload: Payload) -> Any:
        """Raises `PayloadError`."""
        value = self.codec.decode(payload)
        if not self._is_new and (field := self.codec.renamed_field(payload, value)):
            self._execution.warn(
                "FIELD_NOT_RESTORED",
                f"the stored result of step {self._name!r} has the field {field!r}, which its type "
                "no longer reads, and lacks another field; if you have renamed the field, keep the "
                "old one until its runs have finished, or give a Pydantic field an alias",
            )
        return value
