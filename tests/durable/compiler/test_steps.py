"""A step executes only the listed operations and the workflow's own code, and never stores a value inexactly."""

from typing import Any

import pytest

from littlehorse.durable.steps import UserCode
from littlehorse.durable.steps.execution import execute
from tests.durable.compiler import shop

STR, INT, UUID = ["str", None], ["int", None], ["text", ":UUID"]


def output_of(call: list[str], values: list[tuple[Any, Any]], result: Any = STR) -> dict[str, Any]:
    operation = {"call": call, "types": [type for type, _ in values], "keywords": [], "result": result}
    operation |= {"changes": None, "raises": call[0] == "code"}
    return execute(operation, [data for _, data in values], UserCode(vars(shop)))


def test_a_function_that_the_workflow_no_longer_uses_is_found_in_its_module() -> None:
    assert output_of(["code", "halve"], [(INT, 8)], INT) == {"value": 4}


@pytest.mark.parametrize(
    ("call", "values", "reason"),
    [
        (["builtin", "eval"], [(STR, "1")], "eval"),
        (["code", "defaultdict"], [], "has no defaultdict"),
        (["attribute", "__class__"], [(STR, "a")], "cannot use __class__"),
        (["method", "format"], [(STR, "{0.__class__}"), (UUID, "0" * 32)], "cannot use format"),
        (["code", "halve"], [(INT, 8)], "class int is where the annotations promise str"),
        (["code", "fill"], [(["list", None, INT], []), (INT, 1)], "fill has changed an argument"),
    ],
)
def test_the_failure_is_one_that_no_workflow_catches(call: list[str], values: list[Any], reason: str) -> None:
    failure = output_of(call, values)["failure"]
    assert reason in failure["message"]
    assert failure["classes"] == []
