"""Tasks called by their function, or by the name of a known one: the inputs that the workflow passes."""

import functools
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Any

import pytest

from littlehorse.model import (
    Array,
    Map,
    TaskNode,
    VariableAssignment,
    VariableValue,
)
from littlehorse.worker import WorkerContext, task_definition
from littlehorse.worker.task_definition import put_task_def_request
from littlehorse.workflow import Workflow, WorkflowThread


class Colour(Enum):
    RED = "red"


@dataclass
class Visit:
    name: str


async def greet(name: str, greeting: str = "Hello", *, times: int = 1, context: WorkerContext) -> str:
    return f"{greeting} {name}" * times


async def charge_card(cents: int, rate: float, colour: Colour, visit: Visit, note: str | None = None) -> float:
    return cents * rate


async def join(words: list[str], counts: dict[str, int]) -> str:
    return " ".join(words)


@pytest.fixture(autouse=True)
def no_task_known(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each test starts like a program that has registered nothing."""
    monkeypatch.setattr(task_definition, "_known_tasks", {})


def called(call: Callable[[WorkflowThread], Any]) -> TaskNode:
    """Returns the task node that a call creates."""
    nodes = Workflow("example", call).compile().thread_specs["entrypoint"].nodes
    return next(node.task for node in nodes.values() if node.HasField("task"))


def values(node: TaskNode) -> list[VariableValue]:
    return [variable.literal_value for variable in node.variables]


def text(value: str) -> VariableValue:
    return VariableValue(str=value)


def test_functions_are_called_as_in_python() -> None:
    """By position or by name, with defaults for the remaining parameters; options of the task stay options."""
    hello, ann, one = text("Hello"), text("Ann"), VariableValue(int=1)
    assert values(called(lambda t: t.execute(greet, "Ann"))) == [ann, hello, one]
    assert values(called(lambda t: t.execute(greet, "Ann", "Bye"))) == [ann, text("Bye"), one]
    node = called(lambda t: t.execute(greet, times=2, name="Ann", retries=3))
    assert values(node) == [ann, hello, VariableValue(int=2)]
    assert node.retries == 3
    variable = called(lambda t: t.execute(greet, t.declare_str("name"), t.declare_str("greeting"))).variables
    assert [*variable[:2]] == [VariableAssignment(variable_name="name"), VariableAssignment(variable_name="greeting")]


def test_constants_take_the_type_of_the_parameter() -> None:
    """An int is accepted as a float; lists and dicts become native arrays and maps."""
    node = called(lambda t: t.execute(charge_card, 5, 2, Colour.RED, Visit("Ann")))
    assert values(node)[1:] == [
        VariableValue(int=2), text("red"), VariableValue(json_obj='{"name": "Ann"}'), VariableValue()
    ]  # fmt: skip
    node = called(lambda t: t.execute(join, ["a"], {"a": 1}))
    entry = Map.Entry(key=text("a"), value=VariableValue(int=1))
    assert values(node) == [VariableValue(array=Array(items=[text("a")])), VariableValue(map=Map(entries=[entry]))]


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda t: t.execute(greet), r"name is missing in the call of greet\(name: str, greeting: str = \.\.\., \*?"),
        (lambda t: t.execute(greet, "a", "b", 3, 4), "4 arguments are too many for greet"),
        (lambda t: t.execute(greet, "a", name="b"), "'name' is given twice to greet"),
        (lambda t: t.execute(greet, "a", retires=3), "greet.* has no parameter 'retires'"),
        (lambda t: t.execute(greet, 5), "5 is not a valid value for 'name' of greet"),
        (lambda t: t.execute(greet, None), "None is not a valid value for 'name' of greet"),
        (lambda t: t.execute(greet, "a", times="2"), "'2' is not a valid value for 'times' of greet"),
        (lambda t: t.execute(greet, "a", times=2.5), "2.5 is not a valid value for 'times' of greet"),
        (lambda t: t.execute(join, ["a", 1], {}), r"\['a', 1\] is not a valid value for 'words' of join"),
        (lambda t: t.execute(join, ["a"], {"a": "b"}), "is not a valid value for 'counts' of join"),
        (lambda t: t.execute(join, "a", {}), "'a' is not a valid value for 'words' of join"),
        (lambda t: t.execute("greet", "a", times=3), "unexpected keyword argument 'times'"),
    ],
)
def test_wrong_calls_are_refused_when_the_workflow_is_built(
    call: Callable[[WorkflowThread], Any], message: str
) -> None:
    """The message shows the signature of the function."""
    with pytest.raises(TypeError, match=message):
        called(call)


def test_which_task_a_function_is() -> None:
    """The name under which it was registered; otherwise its own name, in the format of TaskDefs."""
    assert called(lambda t: t.execute(charge_card, 5, 2.5, Colour.RED, Visit("A"))).task_def_id.name == "charge-card"
    put_task_def_request(functools.wraps(greet)(lambda *arguments: greet(*arguments)), "say-hello")
    assert called(lambda t: t.execute(greet, "Ann")).task_def_id.name == "say-hello"
    put_task_def_request(greet, "say-bye")
    with pytest.raises(ValueError, match=r"greet belongs to several TaskDefs, \['say-hello', 'say-bye'\]"):
        called(lambda t: t.execute(greet, "Ann"))
    nameless: Callable[[], None] = lambda: None  # noqa: E731
    with pytest.raises(ValueError, match="has no name of its own"):
        called(lambda t: t.execute(nameless))
    put_task_def_request(nameless, "nothing")
    assert called(lambda t: t.execute(nameless)).task_def_id.name == "nothing"


def test_reminders_take_functions_too() -> None:
    """09 section 9.5: the task of a reminder is called like any other."""

    def body(thread: WorkflowThread) -> None:
        thread.schedule_reminder_task(thread.assign_user_task("form", user_id="ann"), 5, greet, "Ann")

    nodes = Workflow("example", body).compile().thread_specs["entrypoint"].nodes
    (action,) = nodes["1-form-USER_TASK"].user_task.actions
    assert action.task.task.task_def_id.name == "greet"
    assert values(action.task.task) == [text("Ann"), text("Hello"), VariableValue(int=1)]


def test_tasks_that_the_run_chooses() -> None:
    """02/X-23: any operand can name the TaskDef."""
    node = called(lambda t: t.execute("ship-" + t.declare_str("carrier"), 1))
    assert node.dynamic_task.expression.rhs == VariableAssignment(variable_name="carrier")
    assert values(node) == [VariableValue(int=1)]
    nothing: Any = None
    with pytest.raises(AttributeError):
        called(lambda t: t.execute(nothing))


def test_results_have_the_type_of_the_function() -> None:
    """An int is therefore compared with a float as in Python, without a cast."""
    conditions: list[Any] = []

    def body(thread: WorkflowThread) -> None:
        cents = thread.execute(charge_card, 5, 2.5, Colour.RED, Visit("A"))
        conditions.append((cents > 100).to_assignment().expression)
        with pytest.raises(TypeError, match="DOUBLE and STR cannot be compared"):
            cents == "a"  # noqa: B015

    Workflow("example", body).compile()
    assert not conditions[0].lhs.HasField("target_type")
    assert conditions[0].rhs.literal_value == VariableValue(double=100)


def test_calls_by_name_of_a_known_function() -> None:
    """09/PY-26: the TaskDef has neither defaults nor Python lists, so the workflow passes what Python would.

    Inputs that the server accepts are passed unchanged, and the server itself reports missing ones.
    """
    unknown = called(lambda t: t.execute("join", ["a"]))
    assert values(unknown) == [VariableValue(json_arr='["a"]')]
    for function in (greet, join):
        put_task_def_request(function, function.__name__)
    assert values(called(lambda t: t.execute("greet", "Ann"))) == [text("Ann"), text("Hello"), VariableValue(int=1)]
    assert values(called(lambda t: t.execute("greet", 5, "b", 1)))[0] == VariableValue(int=5)
    assert values(called(lambda t: t.execute("greet"))) == []
    assert values(called(lambda t: t.execute("join", ["a"], "b"))) == [
        VariableValue(array=Array(items=[text("a")])), text("b")
    ]  # fmt: skip
