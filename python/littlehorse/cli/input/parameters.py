"""Reads the inputs of a Python workflow by the schema of its parameters.

The contract has only JSON_OBJ for a record or a union, and accepts a value for every variable, even a local one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.errors import CliError
from littlehorse.cli.input.values import parse_value
from littlehorse.definitions.calls import SPELLING, Spelling, rules_by_name
from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.model import TypeDefinition, VariableType, VariableValue, WfSpec
from littlehorse.runs.fallback.names import is_python
from littlehorse.runs.story.event_schema import fetch_task_schemas
from littlehorse.runs.story.run_data import fetch_source
from littlehorse.text.typed_text import quoted

if TYPE_CHECKING:
    from littlehorse.client.catalog.workflow import Workflow

_JSON_TYPES = (VariableType.JSON_OBJ, VariableType.JSON_ARR)
_PYTHON_CONSTANTS = {"True": "true", "False": "false", "None": "null"}


class Parameters:
    """The parameters of a version. The server checks their values, except for a version of an earlier release."""

    def __init__(self, connection: Connection, wf_spec: WfSpec, signature: str = "", task_schemas: str = "") -> None:
        self._connection, self._wf_spec = connection, wf_spec
        self._signature, self._task_schemas = signature, task_schemas
        self.schema: dict[str, Any] = schemas_of(wf_spec).get("inputs") or self._workflow().schema

    def _workflow(self) -> Workflow:
        from littlehorse.client.catalog.workflow import Workflow  # slow to import

        return Workflow(self._wf_spec, signature=self._signature, task_schemas=self._task_schemas)

    def with_spelling(self, keywords: dict[str, object]) -> dict[str, object]:
        """Moves the keywords for a decorator or for `**kwargs` into the spelling of the call."""
        further = {name: value for name, value in keywords.items() if name not in self.schema["properties"]}
        if not further or not rules_by_name(self._wf_spec).is_spelled:
            return keywords
        inputs = {name: value for name, value in keywords.items() if name not in further}
        return inputs | {SPELLING: Spelling(positional=0, kwargs=further)}

    def check_names(self, names: Iterable[str]) -> None:
        """Raises CliError for a name that is not a parameter."""
        for name in names:
            if name not in self.schema["properties"]:
                known = ", ".join(self.schema["properties"]) or "none"
                if rules_by_name(self._wf_spec).is_spelled:  # the text of --var has no type
                    known += ". Give further keyword arguments as JSON with --input"
                raise CliError(f"Workflow {self._wf_spec.id.name} has no input {name!r}; it has: {known}.")

    def is_described(self, name: str) -> bool:
        """Returns whether the schema knows the type. It does not for `Any`, or for the Structs of a job."""
        if self._task_schemas:
            from littlehorse.client.catalog.schemas import struct_ids  # slow to import

            if struct_ids(self._type(name)):
                return False
        return bool(self.schema["properties"][name].keys() - {"default"})

    def read_text(self, name: str, text: str) -> VariableValue:
        """Parses the value of `--var`. Raises CliError."""
        declared = self._type(name)
        is_scalar = declared.HasField("primitive_type") and declared.primitive_type not in _JSON_TYPES
        if text == "null" and self.is_described(name) and not self._signature:
            from littlehorse.values.readers.schema_values import means_null  # slow to import

            if means_null(text, self.schema["properties"][name], self.schema):
                return VariableValue()
        if text in _PYTHON_CONSTANTS and self._takes_anything(name):  # as a text, "False" would be true
            text = _PYTHON_CONSTANTS[text]
        if is_scalar or not self.is_described(name):
            value = parse_value(text, declared, name, struct_defs=self._connection.struct_def)
            if self._signature and self.is_described(name):
                with self._refusals(name, ""):
                    self._workflow().check_signature(name, value)
            return value
        from littlehorse.values.readers.schema_values import typed_content  # slow to import

        with self._refusals(name, f"{quoted(text)} is not a value for variable {name!r}"):
            return self._read(name, typed_content(text, self.schema["properties"][name], self.schema))

    def read_content(self, name: str, content: Any, source: str) -> VariableValue:
        """Converts a value of `--input` that `is_described`. Raises CliError."""
        with self._refusals(name, f"{source} has a wrong value for variable {name!r}"):
            return self._read(name, content)

    def _takes_anything(self, name: str) -> bool:
        from littlehorse.values.readers.schema_values import json_types  # slow to import

        return "any" in json_types(self.schema["properties"][name], self.schema)

    def _read(self, name: str, content: Any) -> VariableValue:
        workflow = self._workflow()
        if content is None and self._task_schemas:
            from littlehorse.values.readers.schema_values import allows_null  # slow to import

            if not allows_null(self.schema["properties"][name], self.schema):
                raise CliError(f"Invalid value of {name}: it cannot be null. Omit it to get its default.")
        return workflow.read_input(name, workflow.unwrapped(name, content))

    def _type(self, name: str) -> TypeDefinition:
        declared = self._wf_spec.thread_specs[self._wf_spec.entrypoint_thread_name].variable_defs
        return next(each.var_def.type_def for each in declared if each.var_def.name == name)

    @contextmanager
    def _refusals(self, name: str, subject: str) -> Iterator[None]:
        """Words a mismatch as the server does."""
        from littlehorse.values.converter import ValueMismatch

        try:
            yield
        except ValueMismatch as mismatch:
            raise CliError(f"Invalid value of {'.'.join((name, *mismatch.path))}: it {mismatch.reason}.") from None
        except ValueError as error:
            raise CliError(f"{subject}: {error}.") from error


def fetch_parameters(connection: Connection, wf_spec: WfSpec) -> Parameters | None:
    """Returns None for the builder, for jobs without a schema, and for an earlier release without a signature."""
    if schemas_of(wf_spec):
        return Parameters(connection, wf_spec)
    if task_schemas := fetch_task_schemas(connection.call, wf_spec):
        return Parameters(connection, wf_spec, task_schemas=task_schemas)
    source = fetch_source(connection.call, wf_spec.id) if is_python(wf_spec) else None
    return Parameters(connection, wf_spec, source.signature) if source and source.signature else None
