"""A replay gets the items of a step's result in their order, even if a class reorders them."""

import json
import os
import subprocess
import sys
from dataclasses import dataclass, make_dataclass
from typing import Annotated, Any

import pytest
from pydantic import (
    AfterValidator,
    BaseModel,
    PrivateAttr,
    RootModel,
    create_model,
    field_serializer,
    field_validator,
)

from callboard.protocol.callboard.type.v1.type_pb2 import Payload
from callboard.stepvalues import StepCodec

NAMES = [f"{letter}1" for letter in "abcdefgh"]
UNIQUE = AfterValidator(lambda items: type(items)(set(items)))


class Team(BaseModel):
    members: list[str]

    @field_validator("members")
    @classmethod
    def unique(cls, members: list[str]) -> list[str]:
        return list(set(members))


class Member(BaseModel, frozen=True):
    name: str
    role: str = "guest"


class Club(BaseModel):
    members: Annotated[list[Member], UNIQUE]
    tags: Annotated[tuple[str, ...], UNIQUE]
    teams: dict[int, Team]
    scores: Annotated[dict[str, int], AfterValidator(lambda it: dict(set(it.items())))]


class Roster(BaseModel):
    names: list[str]


class League(BaseModel):
    roster: Roster

    def model_post_init(self, _: Any) -> None:
        self.roster.names = list(set(self.roster.names))


class Prefixed(BaseModel):
    names: Annotated[list[str], AfterValidator(lambda names: list({f"+{it}" for it in names}))]


class Tags(RootModel[Annotated[list[str], UNIQUE]]):
    pass


@dataclass
class Crew:
    names: list[str]

    def __post_init__(self) -> None:
        self.names[:] = set(self.names)


def _results() -> list[Any]:
    members = [Member(name=it) if it < "d" else Member(name=it, role="host") for it in NAMES]
    scores = dict.fromkeys(NAMES, 1)
    return [
        *(Team(members=[f"{it}{number}" for it in NAMES]) for number in range(20)),
        Team(members=NAMES[:2]),
        Club(members=members, tags=tuple(NAMES), teams={7: Team(members=NAMES)}, scores=scores),
        *(League(roster=Roster(names=NAMES)), Prefixed(names=NAMES), Tags(NAMES), Crew([*NAMES])),
    ]


def _describe(value: Any) -> str:
    return repr((value, isinstance(value, BaseModel) and value.model_dump(exclude_unset=True)))


def _codec(value: object, is_declared: bool) -> StepCodec:
    return StepCodec(type(value) if is_declared else None)


def store(is_declared: bool) -> None:
    for value in _results():
        payload = _codec(value, is_declared).encode(value)
        print(json.dumps([_describe(value), payload.content_type, payload.data.decode()]))


def replay(is_declared: bool) -> None:
    for value, line in zip(_results(), sys.stdin, strict=True):
        _, content_type, data = json.loads(line)
        payload = Payload(content_type=content_type, data=data.encode())
        print(_describe(_codec(value, is_declared).decode(payload)))


def _in_process(seed: int, call: str, given: str = "") -> str:
    command = [sys.executable, "-c", f"import {__name__} as tests; tests.{call}"]
    environment = os.environ | {"PYTHONHASHSEED": str(seed)}
    folder = os.path.dirname(__file__)
    return subprocess.check_output(command, env=environment, cwd=folder, input=given, text=True)


@pytest.mark.parametrize("is_declared", [False, True])
def a_result_has_the_same_items_in_every_process(is_declared: bool) -> None:
    stored = _in_process(1, f"store({is_declared})")
    returned = [json.loads(line)[0] for line in stored.splitlines()]
    for seed in (2, 3):
        assert _in_process(seed, f"replay({is_declared})", stored).splitlines() == returned


def the_order_takes_no_space() -> None:
    team = Team(members=[str(number) for number in range(5_000)])
    assert StepCodec(Team).encode(team).data == team.model_dump_json().encode()


def a_correction_that_was_stored_by_position_stays_readable() -> None:
    details = {"parts": {"members": {"parts": {"0": {"value": ["a1", None]}}}}}
    data = json.dumps({"$pythonTypes": details, "value": {"members": NAMES}}).encode()
    stored = Payload(content_type="application/x.callboard+json", data=data)
    assert StepCodec(Team).decode(stored).members == NAMES


def the_order_survives_a_new_field_and_a_new_name_of_the_items() -> None:
    def club(item: Any) -> Any:
        return create_model("Club", members=(Annotated[list[item], UNIQUE], ...))

    old = club(make_dataclass("Old", [("name", str)], frozen=True))
    new = club(make_dataclass("New", [("name", str), ("age", int, 0)], frozen=True))
    value = old(members=[{"name": name} for name in NAMES])
    decoded = StepCodec(new).decode(StepCodec(old).encode(value))
    assert [it.name for it in decoded.members] == [it.name for it in value.members]


class Directory(BaseModel):
    members: Annotated[list[Member], UNIQUE]
    _by_name: dict[str, Member] = PrivateAttr()

    def model_post_init(self, _: Any) -> None:
        self._by_name = {member.name: member for member in self.members}


def the_items_stay_the_objects_that_their_owner_has_seen() -> None:
    value = Directory(members=[Member(name=name) for name in NAMES])
    value.members.reverse()
    decoded = StepCodec(Directory).decode(StepCodec(Directory).encode(value))
    assert decoded.members == value.members
    assert all(decoded._by_name[member.name] is member for member in decoded.members)


class Wallet(BaseModel):
    cards: Annotated[list[str], UNIQUE]

    @field_serializer("cards")
    def mask(self, cards: list[str]) -> list[str]:
        return [card[-2:] for card in cards]


@pytest.mark.parametrize("is_declared", [False, True])
def a_masked_list_is_not_stored(is_declared: bool) -> None:
    wallet = Wallet(cards=[f"secret{name}" for name in NAMES])
    codec = _codec(wallet, is_declared)
    stored = codec.encode(wallet)
    assert b"secret" not in stored.data
    assert codec.decode(stored).cards == [card[-2:] for card in wallet.cards]
