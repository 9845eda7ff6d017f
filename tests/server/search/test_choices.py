"""Filters of enums, literals, lists and sets."""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from itertools import permutations
from typing import Literal

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, InvalidRequest
from littlehorse.durable import deploy, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served


class Tier(Enum):
    GOLD = "gold"
    BASIC = "basic"


class Channel(Enum):
    WEB = "web"

    @classmethod
    def _missing_(cls, value: object) -> "Channel":
        return cls.WEB


@dataclass
class Member:
    tier: Tier
    previous: Tier | None = None


@workflow(searchable=["tier", "member.tier", "member.previous"])
async def join(tier: Tier, member: Member, offers: list[Tier], wish: Tier | str, channel: Channel) -> None: ...


@workflow(searchable=["tags", "roles"])
async def label(tags: list[str], roles: set[str]) -> None: ...


@workflow(name="notify")
async def first_notify(way: Literal["fax", "mail"]) -> None: ...


@workflow(name="notify")
async def second_notify(way: Literal["mail", "chat"]) -> None: ...


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, join, label, first_notify) as client:
        client.start(join, Tier.GOLD, Member(Tier.GOLD), [Tier.GOLD], "silver", Channel.WEB).result()
        client.start(label, ["a", "b"], {"x", "y", "z"}).result()
        yield client


@pytest.mark.parametrize("name", ["tier", "member.tier", "member.previous", "offers"])
@pytest.mark.parametrize("wanted", ["glod", "GOLD", ["gold", "glod"]])
def test_a_misspelt_choice_is_refused(client: Client, name: str, wanted: object) -> None:
    """07/E-5211."""
    with pytest.raises(InvalidRequest, match=f"'{name}' is not one of 'basic', 'gold'"):
        client.count_runs(join, variables={name: wanted})


def test_possible_values_are_searched(client: Client) -> None:
    assert client.count_runs(join, variables={"wish": "silver", "member.previous": None, "offers": ["gold"]}) == 1
    assert client.count_runs(join, variables={"tier": Tier.BASIC}) == 0
    assert client.count_runs(join, variables={"channel": "phone"}) == 0


@pytest.mark.usefixtures("client")
@pytest.mark.parametrize("typed", ["tier=GOLD", "member.previous=null"])
def test_a_typed_choice_has_any_case_or_is_null(typed: str, capsys: pytest.CaptureFixture[str]) -> None:
    main(["runs", "count", "join", "--var", typed])
    assert capsys.readouterr().out.split() == ["1"]


def test_the_choices_of_an_earlier_version_are_found(client: Client) -> None:
    client.start(first_notify, "fax").result()
    deploy(second_notify)
    assert [client.count_runs("notify", variables={"way": way}) for way in ("fax", "chat")] == [1, 0]
    with pytest.raises(InvalidRequest, match="not one of 'chat', 'mail'"):
        client.count_runs("notify", variables={"way": "post"})


def test_only_a_list_has_an_order(client: Client) -> None:
    """07/E-5202: each process iterates over a set of texts in its own order."""
    assert [client.count_runs(label, variables={"roles": roles}) for roles in permutations("xyz")] == [1] * 6
    assert client.count_runs(label, variables={"roles": {"x", "y"}}) == 0
    assert [client.count_runs(label, variables={"tags": tags}) for tags in permutations("ab")] == [1, 0]


def test_a_list_is_found_by_any_of_several_items(client: Client) -> None:
    assert [client.count_runs(label, variables={"tags in": tags}) for tags in (["b", "c"], ["c"])] == [1, 0]
