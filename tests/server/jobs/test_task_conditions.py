"""The conditions with which a repair selects tasks by their inputs and results (07/E-2431)."""

import json
import random
from dataclasses import make_dataclass
from decimal import Decimal

import pytest

from littlehorse._server.jobs.task_conditions import TaskCondition
from littlehorse._values.schemas import schema_of
from littlehorse.model import TASK_FAILED, TASK_SUCCESS, TaskRun, VariableValue

RESULT = {
    "cents": 99,
    "amount": "9.50",
    "code": "007",
    "is_net": True,
    "note": None,
    "card": "*****",
    "lines": [{"item": "tea", "cents": 1}, {"item": "cups", "cents": 500}],
}


def priced_task() -> TaskRun:
    task = TaskRun(status=TASK_SUCCESS)
    task.input_variables.add(var_name="sales_region", value=VariableValue(str="a=b"))
    task.input_variables.add(var_name="rate", value=VariableValue(double=1.0))
    task.input_variables.add(var_name="secret", value=VariableValue(str="*****"))
    task.input_variables.add(var_name="broken", value=VariableValue(json_obj="{"))
    task.input_variables.add(var_name="day", value=VariableValue(utc_timestamp={"seconds": 86_400}))
    task.attempts.add(output=VariableValue(json_obj=json.dumps(RESULT)))
    return task


@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        ("result.cents<100", True),
        ("result.cents >= 100", False),
        ("result.amount<10", True),
        ("result.code=007", True),
        ("result.code=7", False),
        ("result.is_net=true", True),
        ("result.is_net=1", False),
        ("result.note=null", True),
        ("result.note<1", False),
        ("result.lines.cents=500", True),
        ("result.lines.0.cents=500", False),
        ("result.lines.1.item=cups", True),
        ("result.missing!=1", False),
        ("result.card!=1234", False),
        ("input.secret=*****", False),
        ("input.sales-region=a=b", True),
        ("input.rate=1", True),
        ("input.day>1970-01-01T12", True),
        ("input.broken.cents=1", False),
    ],
)
def test_a_condition_compares_as_an_operator_means_it(condition: str, holds: bool) -> None:
    assert TaskCondition.parse(condition).holds_for(priced_task()) is holds


def test_a_condition_compares_by_the_declared_type() -> None:
    """07/E-5202: an amount equals itself with fewer zeros, and a code does not."""
    schemas = {"result": schema_of(make_dataclass("Price", [("amount", Decimal), ("code", str)]))}
    texts = "result.amount=9.5", "result.amount!=9.5", "result.code=7"
    assert [TaskCondition.parse(text).with_type(schemas).holds_for(priced_task()) for text in texts] == [
        True,
        False,
        False,
    ]
    with pytest.raises(ValueError, match="must be compared with a number"):
        TaskCondition.parse("result.amount<ten").with_type(schemas).require_applicable()


def test_a_failed_task_has_inputs_but_no_result() -> None:
    task = priced_task()
    task.status = TASK_FAILED
    assert TaskCondition.parse("input.rate=1").holds_for(task)
    assert not TaskCondition.parse("result.cents=99").holds_for(task)


def test_any_text_is_refused_or_can_be_tested() -> None:
    """An exception in the test of an accepted condition would stall its repair."""
    draw = random.Random(0)
    task = priced_task()
    roots = ["result", "input", "output", ""]
    names = [*RESULT, *(given.var_name for given in task.input_variables), "0", "-1", "9" * 5000, "²", ""]
    comparisons = ["=", "==", "!=", "<", "<=", ">", ">=", "=<", "!", ""]
    texts = ["", "1", "nan", "sNaN", "-inf", "1e999999999999999999", "1e" + "9" * 30, "9" * 5000, "null", "\0", "٣"]
    outcomes: set[object] = set()
    for _ in range(3000):
        path = ".".join([draw.choice(roots), *draw.choices(names, k=draw.randrange(3))])
        try:
            condition = TaskCondition.parse(path + draw.choice(comparisons) + draw.choice(texts))
        except ValueError as error:
            outcomes.add("refused" if "is no condition" in str(error) else error)
        else:
            outcomes.add(condition.holds_for(task))
    assert outcomes == {"refused", True, False}
