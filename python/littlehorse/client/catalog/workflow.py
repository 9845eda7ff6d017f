"""Describes the inputs of a version of a workflow, and converts JSON to them."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from littlehorse.client.catalog.schemas import StructDefs, from_json, schema_of, to_json
from littlehorse.client.errors import InvalidRequest
from littlehorse.definitions.spec_extensions import PYTHON_RULES
from littlehorse.model import (
    ThreadVarDef,
    VariableValue,
    WfRunVariableAccessLevel,
    WfSpec,
)
from littlehorse.values.converter.json_schema import Schema

_EARLIER_AGENT_VARIABLES = {"answer", "open-calls", "next-calls", "finished-calls"}
"""The inner variables of a durable agent that an earlier release has registered."""


def own_variables(wf_spec: WfSpec) -> list[ThreadVarDef]:
    """Returns the variables that the author of a workflow has declared for its first thread.

    Those that are named like a step are omitted: the SDK declares them for child threads. So are optional ones that
    begin with an underscore and are set by the workflow, such as those of agents and of the compiler.
    """
    name = wf_spec.entrypoint_thread_name
    if name not in wf_spec.thread_specs:  # reading a missing key of a protobuf map would insert it
        return []
    thread = wf_spec.thread_specs[name]
    changed = changed_variables(wf_spec)
    hidden = {name for name in changed if name.startswith("_")}
    if is_function(wf_spec):
        names = {each.var_def.name for each in thread.variable_defs if not _is_parameter(each)}
        hidden = {name for name in names if name.startswith("_")}
    elif changed >= _EARLIER_AGENT_VARIABLES:
        hidden |= _EARLIER_AGENT_VARIABLES
    return [
        declared
        for declared in thread.variable_defs
        if declared.var_def.name not in thread.nodes and (declared.required or declared.var_def.name not in hidden)
    ]


def is_function(wf_spec: WfSpec) -> bool:
    """Returns whether a workflow was compiled from a Python function."""
    return PYTHON_RULES in wf_spec.thread_specs


def _is_parameter(declared: ThreadVarDef) -> bool:
    return declared.required or declared.var_def.HasField("default_value")


def changed_variables(wf_spec: WfSpec) -> set[str]:
    """Returns the names of the variables that a workflow assigns."""
    return {
        mutation.lhs_name
        for thread in wf_spec.thread_specs.values()
        for node in thread.nodes.values()
        for edge in node.outgoing_edges
        for mutation in edge.variable_mutations
    }


@dataclass(frozen=True)
class Workflow:
    """A version of a workflow, with the StructDefs that its inputs use."""

    wf_spec: WfSpec
    struct_defs: StructDefs = field(default_factory=dict)

    @property
    def name(self) -> str:
        """The name of the workflow."""
        return self.wf_spec.id.name

    @cached_property
    def variables(self) -> dict[str, ThreadVarDef]:
        """The variables that a caller can see and search, by name."""
        return {
            declared.var_def.name: declared
            for declared in own_variables(self.wf_spec)
            if declared.access_level != WfRunVariableAccessLevel.INHERITED_VAR
        }

    @cached_property
    def inputs(self) -> dict[str, ThreadVarDef]:
        """The variables that a caller can set, by name: of a function, only its parameters."""
        return {
            name: each for name, each in self.variables.items() if _is_parameter(each) or not is_function(self.wf_spec)
        }

    @cached_property
    def keys(self) -> dict[str, str]:
        """The names of the arguments by those of the variables."""
        return {name: name for name in self.variables}

    def input_schema(self, is_exact: bool = False) -> Schema:
        """Returns the JSON Schema of the inputs; `is_exact` is as for `schema_of`."""
        changed = changed_variables(self.wf_spec)
        properties = {}
        for name, declared in self.inputs.items():
            definition = declared.var_def
            schema = schema_of(definition.type_def, self.struct_defs, is_exact)
            is_masked = definition.masked_value or definition.type_def.masked
            if definition.default_value.WhichOneof("value") is not None and not is_masked:
                schema["default"] = to_json(definition.default_value)
            elif name in changed and not declared.required and not is_function(self.wf_spec):
                schema["description"] = "The workflow sets this variable itself. Usually omitted."
            properties[self.keys[name]] = schema if self.keys[name] == name else {"title": name, **schema}
        required = [self.keys[name] for name, declared in self.inputs.items() if declared.required]
        return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}

    def read_inputs(self, arguments: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts inputs like `read_values`. Raises InvalidRequest also if a required input is missing."""
        given = self._by_variable(arguments, self.inputs)
        missing = [self.keys[name] for name, each in self.inputs.items() if each.required and given.get(name) is None]
        if missing:
            raise InvalidRequest(f"The workflow {self.name} requires a value for {', '.join(missing)}")
        return self.read_values(given)

    def read_values(self, arguments: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts JSON to values of the declared types, by variable. Raises InvalidRequest for unknown names."""
        return {
            name: from_json(content, self.variables[name].var_def.type_def, self.keys[name], self.struct_defs)
            for name, content in self._by_variable(arguments, self.variables).items()
        }

    def _by_variable(self, arguments: dict[str, Any], allowed: Collection[str]) -> dict[str, Any]:
        """An argument has its key, or the name of its variable."""
        names = {self.keys[name]: name for name in allowed}
        found = {names.get(key, key): content for key, content in arguments.items()}
        if unknown := ", ".join(sorted(name for name in found if name not in allowed)):
            known = ", ".join(names) or "none"
            raise InvalidRequest(f"The workflow {self.name} has no input {unknown}; it has: {known}")
        if len(found) < len(arguments):
            raise InvalidRequest(f"An input of {self.name} is given twice, by its key and by the name of its variable")
        return found
