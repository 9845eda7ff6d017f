"""Tests that `lh`, the HTTP API and the tools for assistants read the schemas of jobs and of events with a key."""

import json
from collections.abc import Iterator
from decimal import Decimal
from typing import Annotated, Literal

import jsonschema
import pytest
from pydantic import BaseModel, Field

from littlehorse.client import InvalidRequest
from littlehorse.durable import receive, task, workflow
from littlehorse.testing import Server
from tests.durable.values.entrances import Sender, sending
from tests.durable.values.front_ends import FrontEnds, front_ends


class Pet(BaseModel):
    life_count: int = Field(alias="life.count")
    fee: Annotated[Decimal, Field(gt=0, decimal_places=2)] = Decimal(1)


@task
async def board(prices: list[Decimal], room: int | str, pet: Pet | None = None, meal: Literal["a", "b"] = "a") -> str:
    return f"{sum(prices)} {room!r} {pet and pet.life_count} {meal}"


@task
async def stay(nights: list[int] | None = [1], fee: Decimal | None = None) -> str:  # noqa: B006
    return f"{nights} {fee}"


@workflow
async def stayed(nights: int | None = 30, fee: Decimal | None = Decimal(1), note: str | None = None) -> str:
    return f"{await stay(None, fee)} {nights} {note!r}"


@workflow
async def boarded() -> str:
    return await board([await receive("boarding-fee", Decimal, key="rex")], 1)


@pytest.fixture(scope="module")
def sender(lh_server_of_session: Server) -> Iterator[Sender]:
    with sending(lh_server_of_session, [boarded, stayed], []) as sender:
        sender.client.run_task(board, [], 1, retries=1)
        yield sender


@pytest.fixture(scope="module")
def ends(sender: Sender, tmp_path_factory: pytest.TempPathFactory) -> Iterator[FrontEnds]:
    with front_ends(sender, [0], tmp_path_factory.mktemp("ends")) as ends:
        yield ends


def test_a_job_takes_what_a_workflow_takes(sender: Sender, ends: FrontEnds) -> None:
    """03/E-1387: and the stored form of a union, further fields and options, as before it had a schema."""
    pet = {"life.count": 9, "added": 1}
    stored = {"prices": ["1.50", "2"], "room": {"value": "abc"}, "pet": pet, "meal": None, "delay-seconds": 0}
    variables = ["--var=prices=[1.50, 2]", "--var=room=abc", f"--var=pet={json.dumps(pet)}"]
    runs = [
        ends.lh("tasks", "start", "board", *variables, "--retries=1")["id"]["id"],
        ends.post("workflows/task-board/runs", '{"prices": [1.50, 2], "room": "abc", "pet": {"life_count": 9}}')["run"],
        ends.post("workflows/task-board/runs", json.dumps(stored))["run"],
        ends.tool("task-board", prices=["1.50", 2], room="abc", pet=pet)["run"],
    ]
    assert {sender.result(run) for run in runs} == {"3.50 'abc' 9 a"}
    with pytest.raises(InvalidRequest, match='meal: it must be one of "a", "b"'):
        ends.lh("tasks", "start", "board", *variables, "--var=meal=c")
    offered = ends.tool_schema("task-board")["properties"]
    assert offered["meal"]["enum"] == ["a", "b"]
    assert "job-options" not in offered


def test_null_is_typed_as_a_word(sender: Sender, ends: FrontEnds) -> None:
    """03/E-1554"""
    run = ends.lh("runs", "start", "stayed", "--var=nights=null", "--var=fee=null", "--var=note=null")
    assert sender.result(run["id"]["id"]) == "None None None 'null'"
    assert sender.result(ends.lh("tasks", "start", "stay", "--var=fee=null")["id"]["id"]) == "[1] None"
    assert sender.result(ends.lh("tasks", "start", "stay", "--var=nights=null")["id"]["id"]) == "None None"
    with pytest.raises(InvalidRequest, match="prices: it cannot be null"):
        ends.lh("tasks", "start", "board", "--var=prices=null", "--var=room=abc")


def test_a_wrong_value_is_no_repetition(ends: FrontEnds) -> None:
    """03/E-1760: in a job."""
    for _ in range(2):
        ends.post("workflows/task-board/runs", '{"prices": [1.5], "room": 1}', {"Idempotency-Key": "once"})
    with pytest.raises(InvalidRequest, match="room must be"):
        ends.post("workflows/task-board/runs", '{"prices": [1.5], "room": {}}', {"Idempotency-Key": "once"})


def test_the_document_has_aliases_and_the_bounds_of_decimals(ends: FrontEnds) -> None:
    """03/E-1387"""
    pet = ends.get("openapi.json?prefix=task-board")["components"]["schemas"]["task-board.Pet"]
    assert pet["properties"]["fee"]["description"] == "exclusiveMinimum 0, decimalPlaces 2"
    validator = jsonschema.Draft202012Validator(pet | {"additionalProperties": False})
    bodies = [{"life.count": 9}, {"life_count": 9}, {}, {"life.count": []}, {"life_count": 9, "lifeXcount": 9}]
    assert [validator.is_valid(each) for each in bodies] == [True, True, False, False, False]


def test_an_event_with_a_key_has_the_type_of_its_receivers(sender: Sender, ends: FrontEnds) -> None:
    """03/E-1387"""
    ends.lh("correlated-events", "send", "rex", "boarding-fee", "9.90")
    assert sender.result(sender.start("boarded")) == "9.90 1 None a"
