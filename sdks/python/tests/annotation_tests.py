"""Lazy annotations can name types that are defined later, or that only a type checker imports."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pytest

from callboard import Context, JsonActor, Workflow, action, errorchanges, workflow
from callboard.signatures import annotation
from callboard.testing import TestKit, TestNode

if TYPE_CHECKING:
    import callboard as unimported


@dataclass
class Item:
    name: str = ""


class Shelf(JsonActor[Item]):
    @action
    async def rename(self, ctx: unimported.Context[Item], item: Item) -> Item:
        ctx.state.name = item.name
        return ctx.state


async def an_action_can_annotate_its_context_with_an_unimported_name() -> None:
    kit = TestKit(Shelf)
    await kit.call("rename", {"name": "pen"})
    assert kit.state == Item("pen")


def an_unresolvable_argument_is_rejected_with_its_name() -> None:
    with pytest.raises(TypeError, match=r"Broken\.add.*unimported"):

        class Broken(JsonActor[Item]):
            @action
            async def add(self, ctx: Context[Item], pages: list[unimported.Page[Item]]) -> None: ...

        TestKit(Broken)


@pytest.mark.parametrize("header", ["", "from __future__ import annotations"])
def an_annotation_is_resolved_beside_an_unresolvable_one(header: str) -> None:
    module: dict[str, Any] = {"Item": Item}
    exec(f"{header}\ndef pack(box: Missing, item: Item) -> list[Item]: ...", module)
    assert annotation(module["pack"], "item") is Item
    assert annotation(module["pack"], "return") == list[Item]
    with pytest.raises(NameError, match="Missing"):
        annotation(module["pack"], "box")


def the_fields_of_an_error_class_include_its_annotations() -> None:
    class Declined(Exception):
        amount: int
        run: unimported.Workflow

    assert errorchanges._fields(Declined) == {"amount", "run"}


@pytest.mark.usefixtures("node_binary")
async def a_workflow_and_its_steps_can_have_unresolvable_annotations() -> None:
    def pack(_: unimported.Client | None = None) -> Item:
        return Item("box")

    @workflow
    async def flow(wf: unimported.Workflow, item: Item) -> list[str]:
        assert isinstance(wf, Workflow)
        return [item.name, (await wf.step("pack", pack)).name]

    async with TestNode(flow, always_replay=True) as node:
        assert await flow.ref(node.client, "r").run(Item("pen")) == ["pen", "box"]
