"""Names the inputs that a workflow requires as flags, with a placeholder for each value."""

from __future__ import annotations

import json
import shlex
from collections.abc import Collection, Mapping
from typing import Any

import grpc

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.parameters import Parameters, fetch_parameters
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._values.readers.composites import type_text
from littlehorse.model import VariableDef, WfRunVariableAccessLevel, WfSpec

# Placeholders by the format or type of a JSON Schema.
_PLACEHOLDERS = {
    "string": "STR", "integer": "INT", "number": "DOUBLE", "boolean": "BOOL", "byte": "BASE64", "date": "YYYY-MM-DD",
    "date-time": "TIMESTAMP", "decimal": "DECIMAL", "time-of-day": "HH:MM:SS", "day-duration": "DURATION",
    "uuid": "UUID",
}  # fmt: skip
_DEPTH_MAX = 3
"""Number of nested containers that a placeholder shows. A record may contain itself."""


def required_inputs(connection: Connection, wf_spec: WfSpec, given: Collection[str] = ()) -> str:
    """Returns the flags for required inputs that are not in `given`, with their types in place of values."""
    declared = wf_spec.thread_specs[wf_spec.entrypoint_thread_name].variable_defs if wf_spec.thread_specs else []
    missing = [
        variable.var_def
        for variable in declared
        if variable.required
        and variable.access_level != WfRunVariableAccessLevel.INHERITED_VAR
        and variable.var_def.name not in given
    ]
    parameters = fetch_parameters(connection, wf_spec) if missing else None
    return " ".join(f"--var {it.name}={shlex.quote(_placeholder(it, parameters))}" for it in missing)


def raise_if_inputs_are_missing(
    connection: Connection, wf_spec: WfSpec, given: Collection[str], error: grpc.RpcError
) -> None:
    """Raises CliError with the flags to add, if the server has refused a start or a schedule for lack of them."""
    is_about_inputs = refusal_reason(error).code == "MISSING_INPUT"
    if is_about_inputs and (missing := required_inputs(connection, wf_spec, given)):
        raise CliError(f"Workflow {wf_spec.id.name} needs more inputs: add {missing}") from error


def _placeholder(variable: VariableDef, parameters: Parameters | None) -> str:
    if parameters is None or not parameters.is_described(variable.name):
        return type_text(variable.type_def)
    text = _shape(parameters.schema["properties"][variable.name], parameters.schema.get("$defs", {}), 0)
    return text.removeprefix('"').removesuffix('"')


def _shape(schema: Mapping[str, Any], definitions: Mapping[str, Any], depth: int) -> str:
    """Returns JSON of this schema with placeholders; of a union, that of its first member."""

    def inner(part: Mapping[str, Any]) -> str:
        return _shape(part, definitions, depth + 1) if depth < _DEPTH_MAX else "..."

    match schema:
        case {"$ref": reference}:
            return _shape(definitions[reference.rpartition("/")[2]], definitions, depth)
        case {"anyOf": members}:
            return _shape(next((it for it in members if it.get("type") != "null"), {}), definitions, depth)
        case {"enum": [str(), *_] as choices}:
            return f'"{"|".join(map(str, choices))}"'
        case {"enum": choices}:
            return "|".join(map(json.dumps, choices))
        case {"properties": fields}:
            required = (name for name in fields if name in schema.get("required", ()))
            return "{" + ", ".join(f'"{name}": {inner(fields[name])}' for name in required) + "}"
        case {"type": "object"}:
            return f'{{"KEY": {inner(schema.get("additionalProperties", {}))}}}'
        case {"type": "array"}:
            return f"[{', '.join(map(inner, schema.get('prefixItems') or [schema.get('items', {})]))}]"
        case {"type": "string"}:
            return f'"{_PLACEHOLDERS.get(schema.get("format", ""), "STR")}"'
    return _PLACEHOLDERS.get(schema.get("type", ""), "JSON")
