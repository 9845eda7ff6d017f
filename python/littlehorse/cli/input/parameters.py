"""Checks the inputs of a Python workflow against its parameters.

The contract accepts null for every type, and a value for every variable of the entrypoint thread, even a local one.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.errors import CliError
from littlehorse.model import VariableValue, WfSpec
from littlehorse.runs.fallback.names import is_python
from littlehorse.runs.story.run_data import fetch_source

_TIME_WITHOUT_ZONE = re.compile(r'("[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]{8,18})"')


@dataclass(frozen=True, slots=True)
class Parameters:
    """The parameters of a workflow, from the signature that `durable/values/signature.py` describes."""

    workflow: str
    schemas: Mapping[str, Mapping[str, Any]]
    definitions: Mapping[str, Any]
    wrapped: frozenset[str]

    def check_names(self, names: Iterable[str]) -> None:
        """Raises CliError for a name that is not a parameter."""
        for name in names:
            if name not in self.schemas:
                known = ", ".join(self.schemas) or "none"
                raise CliError(f"Workflow {self.workflow} has no input {name!r}; it has: {known}.")

    def check_values(self, inputs: Mapping[str, VariableValue]) -> None:
        """Raises CliError for an input that does not fit its annotation."""
        for name, value in inputs.items():
            subject = f"Input {name!r} of workflow {self.workflow}"
            if not _has_only_allowed_nulls(value, self.schemas[name]):
                verb = "contain" if value.HasField("array") else "be"
                raise CliError(f"{subject} cannot {verb} null: its annotation excludes None.")
            if mismatch := self._mismatch(name, value):
                raise CliError(f"{subject} is wrong: {mismatch}.")

    def _mismatch(self, name: str, value: VariableValue) -> str:
        """Returns why the HTTP API would refuse a value, or an empty text. Unlike there, a time needs no zone."""
        schema = self.schemas[name]
        if value.WhichOneof("value") is None or schema.keys() == {"type"} or schema.get("type") == "integer":
            return ""  # the type of the variable says everything
        from littlehorse.client.catalog.schemas import to_json  # these are slow to import
        from littlehorse.values.converter import ValueMismatch
        from littlehorse.values.converter.unions import WRAPPER
        from littlehorse.web.api.readers import reader_of

        content = to_json(value)
        if name in self.wrapped:
            if not isinstance(content, dict) or content.keys() != {WRAPPER}:
                return f'it must have the form {{"{WRAPPER}": ...}}'
            content = content[WRAPPER]
        read, reason = reader_of({**schema, "$defs": self.definitions}), ""
        for form in (content, json.loads(_TIME_WITHOUT_ZONE.sub(r'\1Z"', json.dumps(content)))):
            try:
                read(form)
                return ""
            except ValueMismatch as mismatch:
                reason = f"{'.'.join([name, *mismatch.path]) if mismatch.path else 'it'} {mismatch.reason}"
        return reason


def fetch_parameters(connection: Connection, wf_spec: WfSpec) -> Parameters | None:
    """Fetches the parameters; None for the builder, for a version without a signature, or without the right to read."""
    source = fetch_source(connection.call, wf_spec.id) if is_python(wf_spec) else None
    if source is None or not source.signature:
        return None
    signature = json.loads(source.signature)
    inputs, wrapped = signature["inputs"], frozenset(signature.get("wrapped", ()))
    return Parameters(wf_spec.id.name, inputs["properties"], inputs.get("$defs", {}), wrapped)


def _has_only_allowed_nulls(value: VariableValue, schema: Mapping[str, Any]) -> bool:
    is_null = value.WhichOneof("value") is None
    if "anyOf" in schema:
        members = [it for it in schema["anyOf"] if is_null or it.get("type") != "null"]
        return any(_has_only_allowed_nulls(value, it) for it in members)
    if is_null:
        return schema.get("type", "null") == "null" and None in schema.get("enum", [None]) and "$ref" not in schema
    return all(_has_only_allowed_nulls(item, schema.get("items", {})) for item in value.array.items)
