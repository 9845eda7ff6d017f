"""A key or an event's id is repeated if the sender means the same, whatever the JSON shows (03/E-7060, 03/E-7904)."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, SecretStr

from littlehorse.client import Client, InvalidRequest
from littlehorse.durable import deploy, receive, task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS


class Card(BaseModel):
    name: str
    number: SecretStr


FIRST, OTHER = (Card(name="a", number=SecretStr(number)) for number in ("4242", "4444"))


@task
def store(card: Card) -> None: ...


@task
def issue() -> Card:
    return FIRST


@workflow
async def set_card(card: Card) -> None:
    await receive("card", Card, key=card.name + "-later")


@workflow
async def set_number(number: SecretStr) -> None: ...


@workflow
async def set_both() -> None:
    for card in (FIRST, OTHER):
        await set_number.with_options(key="number")(card.number)


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with served(lh_server, store, issue, set_card, set_number) as client:
        yield client


def test_another_secret_is_no_repetition(client: Client) -> None:
    for send in (
        lambda card: client.start(set_card, card, key="run"),
        lambda card: client.start(set_number, card.number, key="number"),
        lambda card: client.run_task(store, card, key="job"),
        lambda card: client.send_event("card", "key", card, event_id="event"),
    ):
        send(FIRST)
        send(FIRST.model_copy())
        with pytest.raises(InvalidRequest, match=r"other (inputs|content)"):
            send(OTHER)


def test_another_secret_is_no_repetition_in_a_direct_call() -> None:
    with pytest.raises(RuntimeError, match="other inputs"):
        asyncio.run(set_both())


def test_the_stars_of_a_result_are_not_sent_as_a_secret(client: Client) -> None:
    shown = client.run_task(issue).result(timeout=DEADLINE_SECONDS)
    with pytest.raises(InvalidRequest, match="stars of a masked value"):
        client.run_task(store, shown)


PLANS = """
from dataclasses import dataclass, field
from pydantic import AliasChoices, BaseModel, Field
from littlehorse.durable import task, workflow

class Plan(BaseModel):
    who: str

@task
def debit_N(plan: Plan) -> None: ...

@workflow
async def renew_N(plan: Plan) -> None: ...
"""
FIELD = "    who: str\n"
RENAMED = '    owner: str = Field(validation_alias=AliasChoices("who", "owner"))\n'


@pytest.mark.parametrize("fields", [FIELD, RENAMED], ids=["added", "added and renamed"])
@pytest.mark.parametrize("kind", ["renew", "debit"])
def test_the_next_release_can_repeat_a_start(
    kind: str, fields: str, lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = Shop(tmp_path, monkeypatch)

    def release(edits: dict[str, str]) -> Any:
        (definition,) = (each for each in shop.load(edits, PLANS) if each.name.startswith(kind))
        deploy(definition)
        plan = definition.function.__globals__["Plan"]
        start = client.start if kind == "renew" else client.run_task
        return lambda **values: start(definition, plan(**values), key="january").is_new

    with Client() as client:
        old = release({})
        assert old(who="a")
        new = release({FIELD: fields + '    currency: str = "EUR"\n'})
        assert not new(who="a")
        assert not old(who="a")
        for values in ({"who": "b"}, {"who": "a", "currency": "USD"}):
            with pytest.raises(InvalidRequest, match="other inputs"):
                new(**values)
