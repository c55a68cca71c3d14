"""The undo of a child that has no result."""

import contextlib

import pytest

from callboard import (
    ActorError,
    CallError,
    Code,
    Context,
    JsonActor,
    RetryPolicy,
    Workflow,
    action,
    workflow,
)
from callboard.testing import TestNode

pytestmark = pytest.mark.usefixtures("node_binary")


@pytest.mark.parametrize(
    ("ending", "expected"),
    [
        ("cancelled", ["book", "parent's undo"]),
        ("terminated", ["book", "parent's undo"]),
        ("timed out", ["book", "parent's undo"]),
        ("compensated", ["book", "own undo"]),
        ("rejected", ["book"]),
        ("cancelled at once", []),
        ("cancelled without an effect", []),
    ],
)
async def a_child_that_may_have_left_an_effect_is_compensated(
    ending: str, expected: list[str]
) -> None:
    effects: list[str] = []

    class Hotel(JsonActor[dict[str, int]]):
        @action()
        async def unbook(self, ctx: Context[dict[str, int]]) -> None:
            effects.append("parent's undo")

    def book() -> None:
        effects.append("book")
        if ending == "timed out":
            raise TimeoutError

    def refuse() -> None:
        raise ActorError(Code.ABORTED, "SOLD_OUT", "no room")

    def undo(_: object) -> None:
        effects.append("own undo")

    @workflow
    async def booking(wf: Workflow, _: None) -> None:
        if ending == "cancelled without an effect":
            with contextlib.suppress(ActorError):
                await wf.step("book", refuse)
        elif ending != "cancelled at once":
            own = undo if ending == "compensated" else None
            await wf.step("book", book, retry=RetryPolicy(1), undo=own)
        if ending == "rejected":
            refuse()
        await wf.signal("confirmed")

    @workflow
    async def trip(wf: Workflow, _: None) -> None:
        await wf.child("hotel", booking, id="b", undo=lambda _: wf.ref("Hotel", "h").call("unbook"))

    async with TestNode(Hotel, booking, trip) as node:
        run = trip.ref(node.client, "t")
        await run.start()
        await node.settle()
        if ending == "terminated":
            await node.client.call("booking", "b", "terminate")
        elif ending not in ("timed out", "rejected"):
            await run.cancel()
        with pytest.raises(CallError) as caught:
            await run.result()
    assert effects == expected
    assert "mayHaveEffect" not in caught.value.metadata
