"""Formats assignments and conditions of a WfSpec for people, e.g. `reservation.complete = true`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from littlehorse._runs.fallback.names import node_title, with_titles
from littlehorse._web.dashboard.json_view import value_text
from littlehorse.model import Comparator, LHPath, VariableAssignment, VariableMutation, VariableMutationType

_SIGNS = {
    "LESS_THAN": "<",
    "GREATER_THAN": ">",
    "LESS_THAN_EQ": "≤",
    "GREATER_THAN_EQ": "≥",
    "EQUALS": "=",
    "NOT_EQUALS": "≠",
    "IN": "in",
    "NOT_IN": "not in",
    "ASSIGN": "=",
    "ADD": "+",
    "EXTEND": "extended by",
    "SUBTRACT": "−",
    "MULTIPLY": "×",
    "DIVIDE": "÷",
    "REMOVE_IF_PRESENT": "without",
    "REMOVE_INDEX": "without index",
    "REMOVE_KEY": "without key",
    "AND": "and",
    "OR": "or",
    "POW": "to the power of",
}
_LENGTH_MAX = 200


def text_of(value: VariableAssignment) -> str:
    """Formats an assignment."""
    write = _WRITERS.get(value.WhichOneof("source") or "")
    text = "nothing" if write is None else write(value)
    if value.WhichOneof("source") == "node_output" and value.WhichOneof("path") is None:
        text = f"output of {text}"
    if value.WhichOneof("path") == "json_path":
        text += value.json_path.removeprefix("$")
    elif value.WhichOneof("path") == "lh_path":
        text += _path(value.lh_path)
    return text if len(text) <= _LENGTH_MAX else text[: _LENGTH_MAX - 1] + "…"


def condition_of(edge: Any) -> str:
    """Formats the condition of an edge; empty if it has none."""
    case = edge.WhichOneof("edge_condition")
    if case == "condition":
        return text_of(edge.condition)
    if case == "legacy_condition":
        legacy = edge.legacy_condition
        return f"{text_of(legacy.left)} {_sign(Comparator.Name(legacy.comparator))} {text_of(legacy.right)}"
    return ""


def mutation_text(mutation: VariableMutation) -> str:
    """Formats a mutation of a variable, e.g. `total = total + price`."""
    name = mutation.lhs_name + mutation.lhs_json_path.removeprefix("$") + _path(mutation.lhs_lh_path)
    case = mutation.WhichOneof("rhs_value")
    if case == "rhs_assignment":
        value = text_of(mutation.rhs_assignment)
    elif case == "literal_value":
        value = _literal(mutation.literal_value)
    else:
        value = "its output" + mutation.node_output.jsonpath.removeprefix("$")
    operation = VariableMutationType.Name(mutation.operation)
    return f"{name} = {value}" if operation == "ASSIGN" else f"{name} = {name} {_sign(operation)} {value}"


def _sign(name: str) -> str:
    return _SIGNS.get(name, name.lower())


def _path(path: LHPath) -> str:
    parts = []
    for selector in path.path:
        case = selector.WhichOneof("selector_type")
        if case == "key":
            parts.append(f".{selector.key}")
        else:
            parts.append(f"[{text_of(selector.dynamic) if case == 'dynamic' else selector.index}]")
    return "".join(parts)


def _literal(value: Any) -> str:
    text = value_text(value)
    return f"“{text}”" if value.WhichOneof("value") == "str" else " ".join(text.split())


def _expression(value: VariableAssignment) -> str:
    case = value.expression.WhichOneof("operation")
    if case == "comparator":
        sign = _sign(Comparator.Name(value.expression.comparator))
    else:
        sign = _sign(VariableMutationType.Name(value.expression.mutation_type))
    sides = [value.expression.lhs, value.expression.rhs]
    left, right = (
        f"({text_of(side)})" if side.WhichOneof("source") == "expression" else text_of(side) for side in sides
    )
    return f"{left} {sign} {right}"


def _format(value: VariableAssignment) -> str:
    # The compiler of Python workflows writes its operations in this form. `same` returns its argument.
    if operation := value.format_string.format.literal_value.bytes:
        arguments = value.format_string.args
        return text_of(arguments[0]) if operation == b"same" and arguments else "a computed value"
    text = text_of(value.format_string.format)
    for number, argument in enumerate(value.format_string.args):
        text = text.replace(f"{{{number}}}", f"{{{text_of(argument)}}}")
    return text


_WRITERS: dict[str, Callable[[VariableAssignment], str]] = {
    "variable_name": lambda value: with_titles(value.variable_name),
    "literal_value": lambda value: _literal(value.literal_value),
    "format_string": _format,
    "node_output": lambda value: node_title(value.node_output.node_name),
    "expression": _expression,
    "struct_builder": lambda value: f"a new {value.struct_builder.struct_def_id.name}",
    "size_of": lambda value: f"size of {text_of(value.size_of.operand)}",
    "map_builder": lambda value: f"a map of {len(value.map_builder.entries)}",
}
