"""Parses the values of variables on the command line (08/K-7), and gives commands one place to import readers from."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from littlehorse._cli.errors import CliError
from littlehorse._cli.input.ids import id_number, id_parts, parse_user_task_run_id, parse_wf_run_id
from littlehorse._runs.fallback.names import named_variables
from littlehorse._text.typed_text import quoted
from littlehorse._values.readers.composites import StructDefs, type_text
from littlehorse._values.readers.timestamps import parse_time, time_text
from littlehorse._values.readers.variables import json_value, read_value, seconds_between, value_text
from littlehorse.model import ThreadVarDef, TypeDefinition, VariableType, VariableValue, WfSpec

if TYPE_CHECKING:
    from littlehorse._values.converter.json_schema import Schema

__all__ = [
    "find_variable",
    "id_number",
    "id_parts",
    "json_value",
    "noting_naive_times",
    "parse_annotated",
    "parse_result",
    "parse_time",
    "parse_user_task_run_id",
    "parse_value",
    "parse_wf_run_id",
    "read_value",
    "seconds_between",
    "time_text",
    "value_text",
]

_JSON_TYPES = (VariableType.JSON_OBJ, VariableType.JSON_ARR)
# The types whose values are strings in JSON.
_QUOTED_TYPES = (VariableType.STR, VariableType.TIMESTAMP, VariableType.BYTES)
_NAIVE_TIME = re.compile(r'"([0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9:.]{5,18})"')


def find_variable(wf_spec: WfSpec, name: str) -> ThreadVarDef:
    """Returns the variable of this name in the entrypoint thread. Raises CliError that lists the existing ones."""
    variables = named_variables(wf_spec, wf_spec.entrypoint_thread_name)
    for variable in variables:
        if variable.var_def.name == name:
            return variable
    known = ", ".join(variable.var_def.name for variable in variables) or "none"
    raise CliError(f"Workflow {wf_spec.id.name} has no variable {name!r}; it has: {known}.")


def parse_value(
    text: str, declared: TypeDefinition, name: str, role: str = "variable", struct_defs: StructDefs | None = None
) -> VariableValue:
    """Parses `text` as a value of this type. Raises CliError that names the purpose of the value and the reason.

    Arrays, maps and structs are written as JSON; `struct_defs` returns the StructDefs that they use.
    """
    try:
        return read_value(text, declared, struct_defs)
    except UnicodeEncodeError as error:
        raise CliError(f"{quoted(text)} for {role} {name!r} contains bytes that are not UTF-8.") from error
    except ValueError as error:
        expected = type_text(declared)
        raise CliError(f"{quoted(text)} is not a value of type {expected} for {role} {name!r}: {error}.") from error


def parse_annotated(
    text: str, schema: Schema | None, declared: TypeDefinition, name: str, role: str, struct_defs: StructDefs | None
) -> VariableValue:
    """Like `parse_value`, for a receiver in Python, whose annotation has this schema. Other receivers have None."""
    is_scalar = declared.HasField("primitive_type") and declared.primitive_type not in _JSON_TYPES
    is_time = declared.primitive_type == VariableType.TIMESTAMP
    if schema is None or (is_scalar and not is_time and "type" in schema):
        return parse_value(text, declared, name, role, struct_defs)
    from littlehorse._values.readers.schema_values import has_several_types, means_null, typed_content, without_wrapper
    from littlehorse.client.catalog.expected import ExpectedValue  # these are slow to import

    if means_null(text, schema, schema):
        return VariableValue()
    expected = ExpectedValue(schema, declared, struct_defs)
    if is_scalar and not has_several_types(schema):
        value = parse_value(text, declared, name, role, struct_defs)
        return noting_naive_times(name, expected.read_typed(text), schema) if is_time else value
    with refusing(name, f"{quoted(text)} is not a value for {role} {name!r}"):
        value = expected.read_typed(without_wrapper(typed_content(text, schema, schema), schema, schema))
    return noting_naive_times(name, value, schema)


def noting_naive_times(name: str, value: VariableValue, schema: Schema) -> VariableValue:
    """Tells the user if a value has a time without a zone, which its receiver gets without one. Returns the value."""
    from littlehorse.client.catalog.schemas import to_json  # slow to import

    may_have_times = value.HasField("utc_timestamp") or "date-time" in json.dumps(schema)
    if may_have_times and (found := _NAIVE_TIME.search(json.dumps(to_json(value)))):
        advice = "To give it one, write e.g. 2026-12-20T14:30+01:00, or annotate it as AwareDatetime."
        print(f"The time {found[1]} in {name} arrives without a zone. {advice}", file=sys.stderr)
    return value


def note_ignored(receiver: str, fields: list[str]) -> None:
    """Tells the user about the fields that the server has kept although their receiver ignores them (03/E-6304)."""
    for field in fields:
        print(f"{receiver} has no field {field!r}, and ignores its value.", file=sys.stderr)


@contextmanager
def refusing(name: str, subject: str) -> Iterator[None]:
    """Raises a ValueError as a CliError that begins with `subject`. A mismatch is worded as by the server."""
    from littlehorse._values.converter import ValueMismatch  # slow to import

    try:
        yield
    except ValueMismatch as mismatch:
        raise CliError(f"Invalid value of {'.'.join((name, *mismatch.path))}: it {mismatch.reason}.") from mismatch
    except ValueError as error:
        raise CliError(f"{subject}: {error}.") from error


def parse_result(
    text: str, declared: TypeDefinition, task: str, struct_defs: StructDefs, schema: Schema | None = None
) -> VariableValue:
    """Parses the result of a task. A string may be written as JSON, as `lh runs result` prints it. Raises CliError."""
    is_untyped = declared.WhichOneof("defined_type") is None
    if text.lstrip().startswith('"') and (is_untyped or declared.primitive_type in _QUOTED_TYPES):
        with suppress(json.JSONDecodeError):  # plain text that begins with a quote
            text = json.loads(text)
            if is_untyped:
                declared = TypeDefinition(primitive_type=VariableType.STR)
                schema = None
    return parse_annotated(text, schema or {}, declared, task, "the result of task", struct_defs)
