"""Takes the parts that a search compares or shows out of the value of a variable."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from datetime import UTC

from littlehorse._runs.search.kinds import MASK
from littlehorse._server.search.values.locations import ABSENT, Location, Step
from littlehorse._values.readers.numbers import INT_MAX
from littlehorse._values.readers.schema_values import unwrapped
from littlehorse._values.readers.variables import value_text
from littlehorse.model import VariableValue

SCALAR_CASES = ("str", "int", "double", "bool")


def scalar_in(value: VariableValue) -> object:
    """Returns a text, a number, a boolean or a time as a Python object; None for other values."""
    case = value.WhichOneof("value")
    if case == "utc_timestamp":
        try:
            return value.utc_timestamp.ToDatetime(tzinfo=UTC)
        except ValueError, OverflowError:  # it is outside the calendar, and so equals no time
            return None
    return getattr(value, case) if case in SCALAR_CASES else None


def json_in(value: VariableValue) -> object:
    """Returns the content of a JSON value; None if it is another value or invalid."""
    try:
        return json.loads(value.json_obj or value.json_arr or "null")
    except ValueError, RecursionError:
        return None


def content_of(value: VariableValue) -> object:
    """Returns a value with lists and dicts in place of JSON and of native containers, so that both can be equal."""
    match value.WhichOneof("value"):
        case "json_obj" | "json_arr":
            return json_in(value)
        case "array":
            return list(map(content_of, value.array.items))
        case "map":
            return {value_text(entry.key): content_of(entry.value) for entry in value.map.entries}
        case "struct":
            return {name: content_of(field.value) for name, field in value.struct.struct.fields.items()}
        case "bytes" | "wf_run_id":
            return value_text(value)
    return scalar_in(value)


def items_of(value: VariableValue) -> list[VariableValue] | None:
    """Returns the items of a list; None for other values."""
    if value.HasField("array"):
        return list(value.array.items)
    content = json_in(value) if value.HasField("json_arr") else None
    return list(map(_to_value, content)) if isinstance(content, list) else None


def part_of(variable: VariableValue | None, location: Location) -> VariableValue | None:
    """Returns a variable or its field; None if it is missing. A field inside a list has a list of values."""
    if variable is None:
        content = location.variable.default
    elif variable.str == MASK or not (location.fields or location.is_wrapped):
        return variable
    else:
        content = json_in(variable)
        if content is None:
            return None if location.fields else variable
        content = unwrapped(content) if location.is_wrapped else content
    steps = location.fields
    while steps and isinstance(content, dict):
        content = _field_of(content, steps[0])
        steps = steps[1:]
    if isinstance(content, list) and location.fields:
        return _to_value(list(_leaves(content, steps)))
    return None if content is ABSENT or (steps and content != MASK) else _to_value(content)


def _field_of(record: dict[str, object], step: Step) -> object:
    for name in step.names:
        if name in record:
            return record[name]
    return step.default


def _leaves(content: object, steps: Sequence[Step]) -> Iterator[object]:
    """Yields the values at a path as the index has them: a list stands for each of its items (07/V-5)."""
    if isinstance(content, list):
        for item in content:
            yield from _leaves(item, steps)
    elif not steps:
        yield from () if content is ABSENT else (content,)
    elif isinstance(content, dict):
        yield from _leaves(_field_of(content, steps[0]), steps[1:])


def _to_value(content: object) -> VariableValue:
    match content:
        case None:
            return VariableValue()
        case bool():
            return VariableValue(bool=content)
        case int() if -INT_MAX - 1 <= content <= INT_MAX:
            return VariableValue(int=content)
        case float():
            return VariableValue(double=content)
        case list():
            return VariableValue(json_arr=json.dumps(content))
        case dict():
            return VariableValue(json_obj=json.dumps(content))
    return VariableValue(str=str(content).encode(errors="replace").decode())
