"""A step finds the user's code by the names in the WfSpecs of earlier releases, or fails: it never guesses."""

import json
import logging
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse.durable import ask, on, receive, task, workflow
from littlehorse.durable.first_compiler.tasks import step_function
from tests.released.workflows import tariffs
from tests.released.workflows.tariffs import postage as shipping_cost

logger = logging.getLogger(__name__)
INT, STR, JSON = ["int", None], ["str", None], ["json", None]
IS_NEW = False


@dataclass
class Tariff:
    zone: str


@dataclass
class FinalApproval:
    is_approved: bool


def fee(cents: int) -> int:
    return cents + 1


@task
async def rate(tariff: Tariff) -> tariffs.Tariff:
    return tariffs.Tariff(len(tariff.zone))


async def wait_for(event: str, log: Any) -> list[int]:
    log.warning("waiting")
    return await receive(event, list[int])


@workflow
async def in_order(cents: int) -> int:
    if cents > 5:
        return tariffs.fee(fee(cents))
    return shipping_cost(cents)


@workflow
async def by_constant(cents: int) -> int:
    return tariffs.fee(cents) if IS_NEW else fee(cents)


@workflow
async def with_records(tariff: Tariff) -> str:
    return f"{await rate(tariff)} {tariff}"


@workflow
async def with_events() -> None:
    @on("note")
    def note(text: str) -> None:
        logger.warning(text)

    await wait_for("paid", logger)
    try:
        await ask(FinalApproval, user="ann")
    finally:
        await receive("paid", str)


def output_of(definition: Any, call: list[str], type: Any, data: Any, result: Any) -> dict[str, Any]:
    operation = {"call": call, "types": [type], "keywords": [], "result": result, "changes": None, "raises": False}
    return step_function(definition)(json.dumps(operation), [data])


@pytest.mark.parametrize(("name", "value"), [("fee", 10), ("fee#2", 101), ("postage", 100)])
def test_functions_of_one_name_are_numbered_in_the_order_of_their_use(name: str, value: int) -> None:
    assert output_of(in_order, ["code", name], INT, 100, INT) == {"value": value}


@pytest.mark.parametrize("name", ["fee#3", "fee#0", "shipping_cost", "Tariff.applied_to", "logger.info", "ask"])
def test_code_that_the_workflow_does_not_reach_is_not_found(name: str) -> None:
    assert f"has no {name}" in output_of(in_order, ["code", name], INT, 100, INT)["failure"]["message"]


def test_a_step_fails_if_its_function_may_be_one_of_two() -> None:
    failure = output_of(by_constant, ["code", "fee"], INT, 100, INT)["failure"]
    assert "it is unknown which is fee" in failure["message"]
    assert failure["classes"] == []


@pytest.mark.parametrize(
    ("name", "data", "text"),
    [("Tariff", {"percent": 2}, "Tariff(percent=2)"), ("Tariff#2", {"zone": "a"}, "Tariff(zone='a')")],
)
def test_classes_of_one_name_are_distinguished_by_their_fields(name: str, data: Any, text: str) -> None:
    assert output_of(with_records, ["builtin", "str"], ["record", name], data, STR) == {"value": text}


@pytest.mark.parametrize(
    ("name", "data", "type"),
    [
        ("the event note", "a", STR),
        ("the event paid", [1], ["list", None, INT]),
        ("the event paid#2", "a", STR),
        ("the form final-approval", {"is_approved": True}, ["record", "FinalApproval"]),
    ],
)
def test_contents_are_checked_against_their_annotations(name: str, data: Any, type: Any) -> None:
    assert output_of(with_events, ["code", name], JSON, data, type) == {"value": data}
    assert "is not a valid" in output_of(with_events, ["code", name], JSON, 1.5, type)["failure"]["text"]


@pytest.mark.parametrize("name", ["logger.warning", "log.warning"])
def test_a_method_of_an_object_has_the_text_of_its_call(name: str, caplog: pytest.LogCaptureFixture) -> None:
    assert output_of(with_events, ["code", name], STR, "hello", None) == {}
    assert caplog.messages == ["hello"]
