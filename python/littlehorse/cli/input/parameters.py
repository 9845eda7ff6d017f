"""Checks the inputs of a Python workflow against its parameters.

The contract accepts null for every type, and a value for every variable of the entrypoint thread, even a local one.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.errors import CliError
from littlehorse.model import VariableValue, WfSpec
from littlehorse.story.generated_names import is_python
from littlehorse.story.run_data import fetch_source

Parameters = Mapping[str, Mapping[str, Any]]
"""The JSON Schemas of the parameters, by name."""


def fetch_parameters(connection: Connection, wf_spec: WfSpec) -> Parameters | None:
    """Fetches the parameters; None for the builder, for a version without a signature, or without the right to read."""
    source = fetch_source(connection.call, wf_spec.id) if is_python(wf_spec) else None
    if source is None or not source.signature:
        return None
    parameters: Parameters = json.loads(source.signature)["inputs"]["properties"]
    return parameters


def check_names(workflow: str, parameters: Parameters, names: Iterable[str]) -> None:
    """Raises CliError for a name that is no parameter."""
    for name in names:
        if name not in parameters:
            raise CliError(f"Workflow {workflow} has no input {name!r}; it has: {', '.join(parameters) or 'none'}.")


def check_nulls(workflow: str, parameters: Parameters, inputs: Mapping[str, VariableValue]) -> None:
    """Raises CliError for null as an input, or as an item of an array, whose annotation excludes None."""
    for name, value in inputs.items():
        if not _has_only_allowed_nulls(value, parameters[name]):
            verb = "contain" if value.HasField("array") else "be"
            raise CliError(f"Input {name!r} of workflow {workflow} cannot {verb} null: its annotation excludes None.")


def _has_only_allowed_nulls(value: VariableValue, schema: Mapping[str, Any]) -> bool:
    is_null = value.WhichOneof("value") is None
    if "anyOf" in schema:
        members = [it for it in schema["anyOf"] if is_null or it.get("type") != "null"]
        return any(_has_only_allowed_nulls(value, it) for it in members)
    if is_null:
        return schema.get("type", "null") == "null" and None in schema.get("enum", [None]) and "$ref" not in schema
    return all(_has_only_allowed_nulls(item, schema.get("items", {})) for item in value.array.items)
