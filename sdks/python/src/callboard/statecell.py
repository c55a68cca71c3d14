"""Holds an actor's state: decodes it for actions, and encodes and verifies their changes."""

from typing import Any, Generic, TypeVar

from .codec import JSON
from .protocol.callboard.type.v1.type_pb2 import Payload
from .statecodec import StateCodec
from .unknownfields import UnknownFields

S = TypeVar("S")


class StateCell(Generic[S]):
    """The state of one actor during a run (the consecutive turns that arrived in one frame).

    The state is decoded before the first action, and encoded once for each turn that uses it.
    """

    __slots__ = (
        "_base",
        "_data",
        "_first",
        "_form",
        "_loaded",
        "_payload",
        "_round_tripped",
        "_spare",
        "_unknown",
        "initial",
        "reading",
        "value",
    )

    def __init__(
        self, form: StateCodec[S], stored: Payload, cached: tuple[S, bytes] | None
    ) -> None:
        """`stored` is empty for a new actor. `cached` comes from `take_spare` of an earlier run.
        Raises `StateError` if the stored state cannot be read.
        """
        self._form = form
        #: The stored state, migrated to the current version. None if there is none.
        self._data: bytes | None = None
        #: The same state with its content type, until a turn replaces it.
        self._payload: Payload | None = None
        #: A decoded state that no turn has used yet, and its encoding if known.
        self._spare: tuple[S, bytes | None] | None = None
        #: The decoded copy and the encoding of the current turn's state, until `keep` is called.
        self._round_tripped: tuple[S, bytes] | None = None
        if content_type := stored.content_type:
            payload = self._payload = (
                stored if content_type == form.content_type == JSON else form.current(stored)
            )
            data = self._data = payload.data
            if cached is not None and cached[1] == data and content_type == form.content_type:
                self._spare = cached
            else:
                self._spare = (form.read(payload), None)
        #: The encoded initial state of a new actor. Later turns reuse it, because `initial` may
        #: return a different value each time, and a reply may already depend on the first value.
        self._first: bytes | None = None
        self._loaded = False
        #: The encoding of the state before the turn, for detecting changes.
        self._base: bytes | None = None
        self._unknown: UnknownFields | None = None
        #: The factory for the initial state. Set before each turn.
        self.initial: Any = None
        #: True for a read-only turn. Set before each turn.
        self.reading = False
        self.value: S

    def check(self) -> None:
        """Raises `StateError` if the stored state has data that this version does not read."""
        if self._data is not None:
            self._form.check(self._wrapped(self._data))

    def _wrapped(self, data: bytes) -> Payload:
        return self._form.unversioned(data) if self._payload is None else self._payload

    def get(self) -> S:
        """Returns the state, decoding it on first use."""
        if not self._loaded:
            self._load()
        return self.value

    def set(self, value: S) -> None:
        """Replaces the state."""
        if not self._loaded:
            self._load()
        self.value = value

    def _load(self) -> None:
        if self._data is None:
            self._begin()
        else:
            spare, self._spare = self._spare, None
            self.value, base = spare or (self._form.read(self._wrapped(self._data)), None)
            if self._form.is_plain:
                self._base = None  # `changed` compares with the stored text instead
            elif not self.reading:
                self._remember(self._data, base)
        self._loaded = True

    def _begin(self) -> None:
        """Loads the initial state, which is the same for all turns of the run."""
        if self._first is not None:
            self.value = self._form.decode(self._form.payload(self._first))
            return
        self.value = self.initial()
        try:
            self._first = self._form.encode(self.value)
            self._form.round_trip(self.value, self._first)
        except Exception:
            self._first = None  # the action may still make it valid; it is checked afterwards

    def _initial_to_store(self) -> bytes | None:
        """Returns the initial state to store after a turn that did not access the state."""
        if self._first is None:
            try:
                self._begin()
            except Exception:
                return None  # no valid initial state, but this action did not need one
        return self._first

    def _remember(self, stored: bytes, base: bytes | None) -> None:
        """Records the baseline for detecting changes, and the state's unknown fields."""
        self._unknown = None
        try:
            self._base = base if base is not None else self._form.encode(self.value)
        except Exception:
            self._base = None  # stored by an older SDK version, which was less strict
            return
        if self._base != stored and self._wrapped(stored).content_type == JSON:
            self._unknown = UnknownFields.of(self.value, stored, self._base)

    def discard(self) -> None:
        """Discards the turn's changes."""
        self._loaded = False
        self._round_tripped = None

    def changed(self) -> bytes | None:
        """Returns the encoded state if it must be stored, or else None. Raises TypeError if it
        would not survive a round trip.
        """
        if not self._loaded:
            return self._initial_to_store() if self._data is None else None
        form, stored = self._form, self._data
        data = form.encode(self.value)
        if stored is not None and data == self._base:
            return None
        if form.is_plain:
            if stored is None or self._base is not None:
                return data
            return None if data == stored or form.is_reformatted(self.value, data, stored) else data
        back = form.round_trip(self.value, data)
        self._round_tripped = None if back is None else (back, data)
        return data if self._unknown is None else self._unknown.added(self.value, data)

    def _stored(self) -> Payload | None:
        if self._data is not None:
            return self._wrapped(self._data)
        return None if self._first is None else self._form.current(self._form.payload(self._first))

    def written(self) -> str | None:
        """Returns the path of the turn's first change to the state, or None."""
        stored = self._stored() if self._loaded else None
        return None if stored is None else self._form.written(self.value, stored)

    def copy(self) -> S:
        """Returns a copy of the latest state, for a task that outlives its turn."""
        stored = self._stored()
        state: S = self.initial() if stored is None else self._form.read(stored)
        return state

    def keep(self, data: bytes, stored: Payload) -> None:
        """Makes `data` the state for the next turn, and fills in the payload to store."""
        stored.data = data
        stored.content_type = self._form.content_type
        if type_url := self._form.codec.type_url:
            stored.type_url = type_url
        self._data, self._payload = data, None
        if self._round_tripped is not None or self._unknown is not None:
            # Give the next turn the decoded copy instead of the original object. The turn then sees
            # exactly the state that the node would have sent.
            self._spare, self._round_tripped, self._loaded = self._round_tripped, None, False
        self._base = data

    def take_spare(self) -> tuple[S, bytes] | None:
        """Removes and returns the unused copy of the state, if a later run may start from it."""
        if self._spare is None or not self._form.cacheable:
            return None
        (value, data), self._spare = self._spare, None
        return None if data is None else (value, data)
