"""Notices a function that tests a `Received` for truth, and so mistakes a refusal for consent."""

from typing import Any

from .captured import variables_of

#: The attribute that a `Received` gets when its value False is read.
IS_READ = "_is_read"


class FalseSignals:
    """The signals with the value False that one execution has received."""

    def __init__(self) -> None:
        self._received: list[tuple[str, object]] = []

    def add(self, name: str, received: object) -> None:
        """Adds the result of a wait."""
        self._received.append((name, received))

    def on_step(self, body: Any) -> None:
        """Forgets the signals that a step may read, because a replay does not run its body."""
        self._forget_read()
        if not self._received:
            return
        if "value" in getattr(getattr(body, "__code__", None), "co_names", ()):
            self._received.clear()
        captured = set(map(id, variables_of(body).values()))
        self._received = [it for it in self._received if id(it[1]) not in captured]

    def describe_unread(self) -> str | None:
        """Describes the first signal whose value nothing has read."""
        self._forget_read()
        if not self._received:
            return None
        return (
            f"the signal {self._received[0][0]!r} had the value False, which the function has not "
            "read; the result of wf.signal always counts as true, so test its attribute `value`"
        )

    def _forget_read(self) -> None:
        self._received = [it for it in self._received if not hasattr(it[1], IS_READ)]
