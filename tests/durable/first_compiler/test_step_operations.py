"""A step executes only the listed operations and the workflow's own code, and never stores a value inexactly."""

import json
from collections import defaultdict
from typing import Any

import pytest

from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse.durable import workflow
from littlehorse.durable.first_compiler.tasks import BUILT_IN_STEPS, step_function

STR, INT, UUID = ["str", None], ["int", None], ["text", ":UUID"]
ANY = ["any", None]
CLASS = (ANY, {"$python": ["class", ":int"]})
CLASSES = (ANY, [CLASS[1]])


def halve(number: int) -> int:
    return number // 2


def fill(numbers: list[int], count: int) -> None:
    numbers.extend(range(count))


def new_counts() -> dict[str, int]:
    return defaultdict(int)


@workflow
async def count() -> int:
    return len(new_counts())


STEP = step_function(count)


def output_of(call: list[str], values: list[tuple[Any, Any]], result: Any = STR, step: Any = STEP) -> dict[str, Any]:
    operation = {"call": call, "types": [type for type, _ in values], "keywords": [], "result": result}
    operation |= {"changes": None, "raises": call[0] == "code"}
    output: dict[str, Any] = step(json.dumps(operation), [data for _, data in values])
    return output


def test_a_function_that_the_workflow_no_longer_uses_is_found_in_its_module() -> None:
    assert output_of(["code", "halve"], [(INT, 8)], INT) == {"value": 4}


def test_a_format_reads_public_attributes_and_keeps_its_errors() -> None:
    assert output_of(["method", "format"], [(STR, "{.real:{}}"), (INT, 1), (INT, 3)]) == {"value": "  1"}
    assert "IndexError" in output_of(["method", "format"], [(STR, "{1.real}"), (INT, 1)])["failure"]["classes"]


@pytest.mark.parametrize("name", ["object.__getattribute__", "NoneType.__new__"])
def test_a_step_without_code_of_the_user_finds_no_function(name: str) -> None:
    assert f"has no {name}" in output_of(["code", name], [], step=BUILT_IN_STEPS[COMPUTING_TASK])["failure"]["message"]


@pytest.mark.parametrize(
    ("call", "values", "reason"),
    [
        (["builtin", "eval"], [(STR, "1")], "eval"),
        (["code", "defaultdict"], [], "has no defaultdict"),
        (["attribute", "__class__"], [(STR, "a")], "cannot use __class__"),
        (["method", "format"], [(STR, "{0.__class__}"), (UUID, "0" * 32)], "cannot use format"),
        (["attribute", "real.__class__.__name__"], [(INT, 1)], "cannot use real.__class__"),
        (["other", "upper"], [(STR, "a")], "no operation of the kind other"),
        (["method", "format"], [(STR, "{0.mro}"), CLASS], "cannot use mro of this type"),
        (["method", "format"], [(STR, "{}{:{[0].mro}}"), (INT, 1), (INT, 1), CLASSES], "cannot use mro of this type"),
        (["method", "format"], [(STR, "{0.__class__.}"), (INT, 1)], "It reads __class__"),
        (["method", "format_map"], [(STR, "{a.mro}"), (["dict", None, STR, ANY], {"a": CLASS[1]})], "cannot use mro"),
        (["code", "halve"], [(INT, 8)], "class int is where the annotations promise str"),
        (["code", "fill"], [(["list", None, INT], []), (INT, 1)], "fill has changed an argument"),
    ],
)
def test_the_failure_is_one_that_no_workflow_catches(call: list[str], values: list[Any], reason: str) -> None:
    failure = output_of(call, values)["failure"]
    assert reason in failure["message"]
    assert failure["classes"] == []
