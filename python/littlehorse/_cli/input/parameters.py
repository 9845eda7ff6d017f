"""Reads the inputs of a Python workflow by the schema of its parameters.

The contract has only JSON_OBJ for a record or a union, and accepts a value for every variable, even a local one.

The schema is more exact, so it determines which names are inputs and how their texts are read. A version of an earlier
release has a stored `signature` instead. A job, which is a task started on its own, has the `task_schemas` of its
TaskDef.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import noting_naive_times, parse_annotated, refusing
from littlehorse._definitions.calls import BINDING_INPUT, ArgumentBinding, rules_by_name
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.declared.schemas import fetch_task_schemas
from littlehorse._runs.fallback.names import is_python
from littlehorse._runs.story.run_data import fetch_source
from littlehorse.model import TypeDefinition, VariableValue, WfSpec

if TYPE_CHECKING:
    from littlehorse.client.catalog.workflow import Workflow


class Parameters:
    """The parameters of a version. The server checks their values, except for a version of an earlier release."""

    def __init__(self, connection: Connection, wf_spec: WfSpec, signature: str = "", task_schemas: str = "") -> None:
        self._connection, self._wf_spec = connection, wf_spec
        self._signature, self._task_schemas = signature, task_schemas
        schemas = schemas_of(wf_spec)
        self.schema: dict[str, Any] = schemas.get("inputs") or self._workflow().schema

    def _workflow(self) -> Workflow:
        from littlehorse.client.catalog.workflow import Workflow  # slow to import

        return Workflow(self._wf_spec, signature=self._signature, task_schemas=self._task_schemas)

    def with_binding(self, keywords: dict[str, object]) -> dict[str, object]:
        """Moves the keywords for a decorator or for `**kwargs` into the argument binding of the call."""
        further = {name: value for name, value in keywords.items() if name not in self.schema["properties"]}
        if not further or not rules_by_name(self._wf_spec).needs_binding:
            return keywords
        inputs = {name: value for name, value in keywords.items() if name not in further}
        return inputs | {BINDING_INPUT: ArgumentBinding(positional=0, kwargs=further)}

    def check_names(self, names: Iterable[str]) -> None:
        """Raises CliError for a name that is not a parameter."""
        for name in names:
            if name not in self.schema["properties"]:
                known = ", ".join(self.schema["properties"]) or "none"
                if rules_by_name(self._wf_spec).needs_binding:  # the text of --var has no type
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
        value = parse_annotated(text, self._schema_of(name), declared, name, "variable", self._connection.struct_def)
        return self._checked(name, value)

    def read_content(self, name: str, content: Any, source: str) -> VariableValue:
        """Converts a value of `--input`. Raises CliError."""
        from littlehorse.client.catalog.expected import ExpectedValue  # slow to import

        expected = ExpectedValue(self._schema_of(name), self._type(name), self._connection.struct_def)
        with refusing(name, f"{source} has a wrong value for variable {name!r}"):
            value = expected.read_typed(self._workflow().unwrapped(name, content))
        return self._checked(name, noting_naive_times(name, value, expected.schema))

    def _schema_of(self, name: str) -> dict[str, Any]:
        own = self.schema["properties"][name] if self.is_described(name) else {}
        return own | {"$defs": self.schema.get("$defs", {})}

    def _checked(self, name: str, value: VariableValue) -> VariableValue:
        """Makes the checks that the server leaves out. Raises CliError."""
        if self._signature and self.is_described(name):
            with refusing(name, f"Invalid value of {name}"):
                self._workflow().check_signature(name, value)
        if self._task_schemas and value.WhichOneof("value") is None:
            from littlehorse._values.readers.schema_values import allows_null  # slow to import

            if not allows_null(self._schema_of(name), self.schema):
                raise CliError(f"Invalid value of {name}: it cannot be null. Omit it to get its default.")
        return value

    def _type(self, name: str) -> TypeDefinition:
        declared = self._wf_spec.thread_specs[self._wf_spec.entrypoint_thread_name].variable_defs
        return next(each.var_def.type_def for each in declared if each.var_def.name == name)


def fetch_parameters(connection: Connection, wf_spec: WfSpec) -> Parameters | None:
    """Returns None for the builder, for jobs without a schema, and for an earlier release without a signature."""
    if schemas_of(wf_spec):
        return Parameters(connection, wf_spec)
    if task_schemas := fetch_task_schemas(connection.call, wf_spec):
        return Parameters(connection, wf_spec, task_schemas=task_schemas)
    source = fetch_source(connection.call, wf_spec.id) if is_python(wf_spec) else None
    return Parameters(connection, wf_spec, source.signature) if source and source.signature else None
