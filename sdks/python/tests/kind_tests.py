"""Tests for the kinds of actor types."""

from callboard import JsonActor, Kind, Settings


def a_keyed_type_is_registered_as_unnamed() -> None:
    class Carts(JsonActor[None]):
        settings = Settings(kind=Kind.KEYED)

    assert Carts.definition.to_proto().kind == Kind.UNNAMED
    assert Carts.definition.kind.name == "UNNAMED"
    assert Kind["KEYED"] is Kind.UNNAMED
