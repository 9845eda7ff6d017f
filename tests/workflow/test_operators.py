"""Python's operators on values that are known only when the workflow runs (spec 09 section 11, point 5)."""
# ruff: noqa: RUF005  # `[*items, 1]` is not equivalent here

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse.exceptions import SerdeException
from littlehorse.model import (
    BOOL,
    DOUBLE,
    Array,
    Comparator,
    LHPath,
    TypeDefinition,
    VariableAssignment,
    VariableMutationType,
    VariableValue,
)
from littlehorse.workflow import (
    ComparatorExpression,
    LHExpression,
    NodeOutput,
    WfRunVariable,
    Workflow,
    WorkflowThread,
    to_variable_assignment,
)


class Values:
    """One value of each type, from a thread under construction."""

    def __init__(self, thread: WorkflowThread) -> None:
        self.thread = thread
        self.number = thread.declare_int("number")
        self.ratio = thread.declare_double("ratio")
        self.text = thread.declare_str("text")
        self.flag = thread.declare_bool("flag")
        self.items = thread.declare_json_arr("items")
        self.record = thread.declare_json_obj("record")
        self.words = thread.declare_array("words", str)
        self.output = thread.execute("task")


def built(use: Callable[[Values], Any]) -> Any:
    """Returns the result of `use` while a workflow is being built."""
    results: list[Any] = []
    Workflow("example", lambda thread: results.append(use(Values(thread)))).compile()
    return results[0]


def same(left: Any, right: Any) -> bool:
    """Returns whether two expressions are the same to the server."""
    return to_variable_assignment(left) == to_variable_assignment(right)


def comparison(left: Any, comparator: Comparator, right: Any) -> ComparatorExpression:
    return ComparatorExpression(left, comparator, right)


# ---- supported operators

BUILT: dict[str, Callable[[Values], tuple[Any, Any]]] = {
    "x == 3": lambda v: (v.number == 3, v.number.is_equal_to(3)),
    "3 == x": lambda v: (3 == v.number, v.number.is_equal_to(3)),  # noqa: SIM300
    "x != 3": lambda v: (v.number != 3, v.number.is_not_equal_to(3)),
    "x > 3": lambda v: (v.number > 3, v.number.is_greater_than(3)),
    "x >= 3": lambda v: (v.number >= 3, v.number.is_greater_than_eq(3)),
    "x < 3": lambda v: (v.number < 3, v.number.is_less_than(3)),
    "x <= 3": lambda v: (v.number <= 3, v.number.is_less_than_eq(3)),
    "3 < x": lambda v: (3 < v.number, v.number.is_greater_than(3)),  # noqa: SIM300
    "x == None": lambda v: (v.number == None, v.number.is_equal_to(None)),  # noqa: E711
    "text == text": lambda v: (v.text == "a", v.text.is_equal_to("a")),
    "output == text": lambda v: (v.output == "a", v.output.is_equal_to("a")),
    "output == variable": lambda v: (v.output == v.text, v.output.is_equal_to(v.text)),
    "expression > x": lambda v: (v.number + 1 > v.number, v.number.add(1).is_greater_than(v.number)),
    # The server does not compare an INT with a DOUBLE (01/CMP-1).
    "ratio > 3": lambda v: (v.ratio > 3, v.ratio.is_greater_than(3.0)),
    "x > 2.5": lambda v: (v.number > 2.5, v.number.cast_to_double().is_greater_than(2.5)),
    "x < ratio": lambda v: (v.number < v.ratio, v.number.cast_to_double().is_less_than(v.ratio)),
    "output > 3": lambda v: (v.output > 3, v.output.cast_to_double().is_greater_than(3.0)),
    "part > 3": lambda v: (v.record["n"] > 3, v.record.get("n").cast_to_double().is_greater_than(3.0)),
    "output == large": lambda v: (v.output == 2**60, v.output.is_equal_to(2**60)),
    "ratio == None": lambda v: (v.ratio == None, v.ratio.is_equal_to(None)),  # noqa: E711
    # Arithmetic with Python's semantics.
    "x + 1": lambda v: (v.number + 1, v.number.add(1)),
    "1 + x": lambda v: (1 + v.number, v.thread.add(1, v.number)),
    "x - 1": lambda v: (v.number - 1, v.number.subtract(1)),
    "1 - x": lambda v: (1 - v.number, v.thread.subtract(1, v.number)),
    "x * 2": lambda v: (v.number * 2, v.number.multiply(2)),
    "2 * x": lambda v: (2 * v.number, v.thread.multiply(2, v.number)),
    "x / 2": lambda v: (v.number / 2, v.number.cast_to_double().divide(2)),
    "ratio / 2": lambda v: (v.ratio / 2, v.ratio.divide(2)),
    "7 / x": lambda v: (7 / v.number, v.thread.divide(7.0, v.number)),
    "x ** 2": lambda v: (v.number**2, v.number.pow(2)),
    "x ** -1": lambda v: (v.number**-1, v.number.cast_to_double().pow(-1)),
    "2 ** x": lambda v: (2**v.number, v.thread.pow(2, v.number)),
    "-x": lambda v: (-v.number, v.number.multiply(-1)),
    "text + text": lambda v: ("Hello " + v.text + "!", v.thread.add("Hello ", v.text).add("!")),
    "items + [1]": lambda v: (v.items + [1], v.items.extend([1])),
    "[1] + items": lambda v: ([1] + v.items, v.thread.extend([1], v.items)),
    "output + [1]": lambda v: (v.output + [1], v.output.extend([1])),
    # Conditions.
    "a & b": lambda v: ((v.number > 1) & v.flag, v.number.is_greater_than(1).do_and(v.flag)),
    "a | b": lambda v: ((v.number > 1) | (v.text == "a"), v.number.is_greater_than(1).do_or(v.text.is_equal_to("a"))),
    "True & a": lambda v: (True & v.flag, LHExpression(True, VariableMutationType.AND, v.flag)),
    "True | a": lambda v: (True | v.flag, LHExpression(True, VariableMutationType.OR, v.flag)),
    "~(a > 1)": lambda v: (~(v.number > 1), v.number.is_less_than_eq(1)),
    "~flag": lambda v: (~v.flag, v.flag.is_not_equal_to(True)),
    "~output": lambda v: (~v.output, v.output.is_not_equal_to(True)),
    # Parts.
    "record['a']": lambda v: (v.record["a"][1], v.record.get("a").get(1)),
    "output['a']": lambda v: (v.output["a"], v.output.get("a")),
}  # fmt: skip


@pytest.mark.parametrize("label", BUILT)
def test_operators_do_what_they_say(label: str) -> None:
    """09 section 11: an operator is equivalent to its method."""
    made, expected = built(BUILT[label])
    assert same(made, expected)


def test_lists_for_native_arrays() -> None:
    """02/T-10: a native array is extended by, and set to, native arrays."""
    values = Array(items=[VariableValue(str="a")])
    for use in (lambda v: v.words + ["a"], lambda v: v.words.extend(["a"]), lambda v: ["a"] + v.words):
        expression = to_variable_assignment(built(use)).expression
        assert VariableValue(array=values) in (expression.lhs.literal_value, expression.rhs.literal_value)

    def body(thread: WorkflowThread) -> None:
        thread.declare_array("words", str).assign(["a"])

    nodes = Workflow("example", body).compile().thread_specs["entrypoint"].nodes
    mutation = nodes["0-entrypoint-ENTRYPOINT"].outgoing_edges[0].variable_mutations[0]
    assert mutation.rhs_assignment.literal_value == VariableValue(array=values)


def test_parts_named_by_values() -> None:
    """02/K-3: a key or index may be known only when the workflow runs."""
    part = built(lambda v: to_variable_assignment(v.record[v.text]))
    key = VariableAssignment(variable_name="text")
    assert part.lh_path == LHPath(path=[LHPath.Selector(dynamic=key)])


def test_size() -> None:
    """01/MUT-17: the length of a value."""
    compared = built(lambda v: to_variable_assignment(v.items.size() == 0)).expression
    assert compared.lhs == VariableAssignment(
        size_of=VariableAssignment.SizeOf(operand=VariableAssignment(variable_name="items"))
    )


def test_conditions_of_branches_and_loops() -> None:
    """09/PY-46, PY-47: expressions built by operators can be used in branches, loops and waits."""

    def body(thread: WorkflowThread) -> None:
        values = Values(thread)
        thread.do_if(values.text == "a", lambda then: then.execute("yes")).do_else_if(
            values.number > 5, lambda then: None
        )
        thread.do_while((values.number < 3) & ~values.flag, lambda loop: loop.execute("again"))
        thread.wait_for_condition(values.output >= 1)

    nodes = Workflow("example", body).compile().thread_specs["entrypoint"].nodes
    branch = nodes["2-nop-NOP"].outgoing_edges
    assert [edge.condition.expression.comparator for edge in branch[:2]] == [Comparator.EQUALS, Comparator.GREATER_THAN]
    loop = nodes["5-nop-NOP"].outgoing_edges
    assert loop[0].condition.expression.mutation_type == VariableMutationType.AND
    assert loop[1].condition.expression.mutation_type == VariableMutationType.OR


# ---- rejected operators

REFUSED: dict[str, tuple[Callable[[Values], Any], str]] = {
    "if x": (lambda v: 1 if v.flag else 2, r"thread\.do_if\(x, body\)"),
    "if x == 'a'": (lambda v: 1 if v.text == "a" else 2, r"thread\.do_if\(x, body\)"),
    "if output": (lambda v: 1 if v.output else 2, r"thread\.do_if\(x, body\)"),
    "a and b": (lambda v: v.flag.is_equal_to(True) and v.number.is_less_than(100), r"x\.do_and\(y\)"),
    "a or b": (lambda v: v.flag or v.number > 1, r"x\.do_or\(y\)"),
    "not a": (lambda v: not v.flag, r"x\.negate\(\)"),
    "1 < x < 5": (lambda v: 1 < v.number < 5, r"\(x > a\) & \(x < b\)"),
    "x in list": (lambda v: v.text in ["a", "b"], r"x\.is_in"),
    "item in x": (lambda v: "a" in v.items, r"x\.does_contain\(item\)"),
    "f-string": (lambda v: f"Hello {v.text}", r"thread\.format\('Hello \{0\}', x\)"),
    "format": (lambda v: "{:>5}".format(v.number), r"thread\.format"),  # noqa: UP032
    "input of str": (lambda v: v.thread.execute("t", str(v.text)), r"thread\.format"),
    "input of output": (lambda v: v.thread.execute("t", "Hello " + str(v.output)), r"thread\.format"),
    "input of %": (lambda v: v.thread.execute("t", {"a": ["%s!" % v.number]}), r"thread\.format"),  # noqa: UP031
    "function": (lambda v: v.thread.execute("t", v.text.cast_to_str), "cast_to_str.*forget to call"),
    "for": (lambda v: list(v.items), r"spawn_thread_for_each"),
    "len": (lambda v: len(v.items), r"x\.size\(\)"),
    "int": (lambda v: int(v.text), r"x\.cast_to_int\(\)"),
    "float": (lambda v: float(v.number), r"x\.cast_to_double\(\)"),
    "range": (lambda v: range(v.number), r"items\.get\(x\)"),
    "index of a list": (lambda v: [1, 2][v.number], r"items\.get\(x\)"),
    "retries": (lambda v: v.thread.execute("t", retries=v.number), "fixed number"),
    "name of an event": (lambda v: v.thread.wait_for_event(v.text), "The name of an event must be the same"),
    "name of a thrown event": (lambda v: v.thread.throw_event(v.text, 1), "Put the value into the content"),
    "name of a workflow": (lambda v: v.thread.run_wf(v.text), r"thread\.do_if"),
    "name of a failure": (lambda v: v.thread.fail(v.text, "m"), r"thread\.do_if"),
    "message of a failure": (lambda v: v.thread.fail("f", "Too much: " + v.text), "Pass the value as output="),
    "default": (lambda v: v.thread.declare_str("other", v.text), r"variable\.assign\(value\)"),
    "name of a thread": (lambda v: v.thread.spawn_thread(lambda child: None, v.text), "The name of a thread must"),
    "bytes": (lambda v: bytes(v.text), r"x\.cast_to_bytes\(\)"),
    "round": (lambda v: round(v.ratio), r"x\.cast_to_int\(\)"),
    "abs": (lambda v: abs(v.number), "task"),
    "x // 2": (lambda v: v.number // 2, r"x\.divide\(y\)"),
    "x % 2": (lambda v: v.number % 2, r"x\.subtract"),
    "x & 1": (lambda v: v.number & 1, "combine conditions"),
    "~x": (lambda v: ~v.number, "negates conditions"),
    "text[0]": (lambda v: v.text[0], "no parts"),
    "expression['a']": (lambda v: (v.number + 1)["a"], "assign this to a variable"),
    "items[1:]": (lambda v: v.items[1:], "with_json_path"),
    "items + 1": (lambda v: v.items + 1, r"items\.add\(item\)"),
    "text == 5": (lambda v: v.text == 5, r"x\.cast_to_int\(\)"),
    "items == []": (lambda v: v.items == [], r"x\.size\(\) == 0"),
    "words == []": (lambda v: v.words == [], r"x\.size\(\) == 0"),
    "output == {}": (lambda v: v.output == {}, r"x\.size\(\) == 0"),
}  # fmt: skip


@pytest.mark.parametrize("label", REFUSED)
def test_what_python_cannot_know_is_refused(label: str) -> None:
    """Otherwise the program would register a different workflow; the message names the right call."""
    use, message = REFUSED[label]
    with pytest.raises(TypeError, match=message):
        built(use)


def test_changes_that_would_not_reach_the_workflow() -> None:
    """`x += 1` rebinds the name in Python and leaves the variable of the workflow unchanged."""

    def increase(values: Values) -> None:
        values.number += 1  # type: ignore[misc]

    def set_part(values: Values) -> None:
        values.record["a"] = 1

    def delete_part(values: Values) -> None:
        del values.record["a"]

    uses = {increase: r"x\.assign\(x \+ 1\)", set_part: r"x\.get\('key'\)\.assign", delete_part: r"x\.remove_key"}
    for use, message in uses.items():
        with pytest.raises(TypeError, match=message):
            built(use)


def test_values_inside_of_constants() -> None:
    """A dict, list or object that contains a value would be stored with the text of a Python object."""

    @dataclass
    class Letter:
        to: Any

    for constant in (lambda x: {"to": x}, lambda x: [1, [x]], lambda x: (x,), Letter):
        with pytest.raises(SerdeException, match=r"document\.get\('key'\)\.assign"):
            built(lambda v, constant=constant: v.thread.execute("send", constant(v.text)))


def test_objects_that_stand_for_something_to_come() -> None:
    """A started child workflow is not a value; its result is."""
    with pytest.raises(SerdeException, match="A SpawnedChildWf is not a value"):
        built(lambda v: v.thread.execute("task", v.thread.run_wf("child")))


def test_objects_remain_objects() -> None:
    """09 section 8: programs store values in sets and dicts, print them, and compare their identity."""

    def body(thread: WorkflowThread) -> None:
        first, second = thread.declare_int("first"), thread.execute("task")
        names: dict[Any, str] = {first: "first", second: "second"}
        assert names[first] == "first"
        assert {first, second, first} == {second, first}
        assert first in [first, second]
        assert first == first
        assert not first != first  # noqa: SIM202
        assert "NodeOutput" in repr(second)
        assert '"first"' in str(first)
        assert "NodeOutput" in str(second)
        thread.execute("task", "a text of its own")

    Workflow("example", body).compile()
    assert isinstance(NodeOutput("1-task-TASK"), LHExpression)


def test_truth_that_decides_nothing() -> None:
    """`... and None` is a common way to write a lambda that returns None; the same value in an `if` is rejected."""
    assert built(lambda v: v.thread.execute("task") and None) is None
    assert built(lambda v: v.text.is_equal_to("a") and None) is None

    def returns_early(values: Values) -> None:
        if values.output:
            return
        return

    def keeps(values: Values) -> Any:
        return values.output and 5

    for use in (returns_early, keeps, lambda v: v.output or None, lambda v: None if v.output else 1):
        with pytest.raises(TypeError, match=r"thread\.do_if"):
            built(use)


def test_decided_conditions_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    """`x is None` cannot be caught, so a branch that Python has decided is logged; it is still built (09/PY-51)."""

    def body(thread: WorkflowThread) -> None:
        number: WfRunVariable | None = thread.declare_int("number")
        thread.do_if(number is None, lambda then: None).do_else_if(True, lambda then: None)

    with caplog.at_level(logging.WARNING):
        nodes = Workflow("example", body).compile().thread_specs["entrypoint"].nodes
    assert [record.getMessage().split(" for every run")[0] for record in caplog.records] == [
        "The condition of a branch is False",
        "The condition of a branch is True",
    ]
    conditions = [edge.condition.literal_value for edge in nodes["1-nop-NOP"].outgoing_edges[:2]]
    assert conditions == [VariableValue(bool=False), VariableValue(bool=True)]


def test_types_of_expressions() -> None:
    """01/MUT-8, MUT-12: the types of the operands determine the type of the result."""
    types = built(
        lambda v: [
            each.known_type()
            for each in (v.number + v.ratio, v.flag & v.flag, v.number > 1, v.number + v.output, v.ratio + v.output)
        ]
    )
    double, boolean = TypeDefinition(primitive_type=DOUBLE), TypeDefinition(primitive_type=BOOL)
    assert types == [double, boolean, boolean, None, double]
