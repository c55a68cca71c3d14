"""Tracks the text and the open tool calls of a reply, as its stream shows them."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart

ROUND_SEPARATOR = "\n\n"


def unused_id(wanted: str, used: Collection[str]) -> str:
    """Returns the id, with `#2` and so on if it is in use. Some providers repeat their ids."""
    candidate = wanted
    number = 1
    while candidate in used:
        number += 1
        candidate = f"{wanted}#{number}"
    return candidate


@dataclass(frozen=True)
class _Entry:
    """One model call. A round has several if the provider pauses its response."""

    step: str
    round: int
    text: str
    call_ids: Sequence[str]
    is_complete: bool


@dataclass
class Transcript:
    """Only workflow code changes it, so a replay builds the same state again."""

    #: The calls that have no `tool_result` yet, by their ids in the stream.
    open_calls: dict[str, ToolCallPart] = field(default_factory=dict)
    #: The steps of rejected responses whose values are still in the stream.
    rejected_steps: list[str] = field(default_factory=list)
    #: The text of a model call that a stop has aborted.
    aborted_text: str = ""
    _entries: list[_Entry] = field(default_factory=list)
    _used_ids: set[str] = field(default_factory=set)
    _latest_ids: dict[str, str] = field(default_factory=dict)

    @property
    def text(self) -> str:
        return "".join(entry.text for entry in self._entries) + self.aborted_text

    def id_of(self, tool_call_id: str) -> str:
        """Returns the stream's id of the latest call with the model's id."""
        return self._latest_ids.get(tool_call_id, tool_call_id)

    def ids_for(self, response: ModelResponse) -> dict[str, ToolCallPart]:
        """Returns the calls of the next response, by the ids that they get in the stream."""
        calls: dict[str, ToolCallPart] = {}
        for call in response.tool_calls:
            calls[unused_id(call.tool_call_id, self._used_ids | calls.keys())] = call
        return calls

    def begin(self, round_number: int) -> str:
        """Prepares a model call, and returns the separator that precedes its text."""
        last = self._entries[-1] if self._entries else None
        if last is not None and last.round == round_number and last.is_complete:
            self._drop_round()  # A hook or a fallback has rejected the response.
        rounds = [entry.round for entry in self._entries if entry.text]
        return ROUND_SEPARATOR if rounds and rounds[-1] != round_number else ""

    def add(self, step: str, round_number: int, separator: str, response: ModelResponse) -> None:
        """Records a completed model call."""
        text = "".join(part.content for part in response.parts if isinstance(part, TextPart))
        calls = self.ids_for(response)
        is_complete = response.state == "complete"
        entry = _Entry(step, round_number, text and separator + text, list(calls), is_complete)
        self._entries.append(entry)
        self.rejected_steps.clear()
        self.open_calls |= calls
        self._used_ids |= calls.keys()
        self._latest_ids |= {call.tool_call_id: key for key, call in calls.items()}

    def reject_answer(self) -> None:
        """Drops the latest response, unless its tool calls have to stay visible."""
        if self._entries and not self._entries[-1].call_ids:
            self._drop_round()

    def _drop_round(self) -> None:
        number = self._entries[-1].round
        while self._entries and self._entries[-1].round == number:
            entry = self._entries.pop()
            self.rejected_steps.append(entry.step)
            for key in entry.call_ids:
                self.open_calls.pop(key, None)
