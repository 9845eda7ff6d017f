"""Describes the inputs of a version of a workflow, and converts JSON to them.

The description comes from the first of these sources that exists:

    the schemas of the TaskDef   for the generated workflow of jobs, which executes one task
    the schemas in the WfSpec    for a Python workflow
    the signature in its source  for a Python workflow that an earlier release has compiled
    the declared types           for all other workflows

`Workflow._described` has the schemas from one of the first three sources, and is empty for the last. With the first
two, the workflow `is_checked`: the server checks and converts its inputs. With a signature, this module checks them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any

from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._definitions.spec_extensions import EXPIRES, INPUT_SCHEMAS, PYTHON_RULES
from littlehorse._definitions.spec_schemas import has_present_rules, inputs_schema_of, schemas_of
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import WRAPPED, Schema, record_schema
from littlehorse._values.converter.unions import WRAPPER
from littlehorse._values.notes.senders import SenderKind, with_sender
from littlehorse._values.readers.schema_values import json_types, screened, unwrapped, without_wrapper
from littlehorse.client.catalog.expected import ExpectedValue
from littlehorse.client.catalog.plain_schemas import plain_schema
from littlehorse.client.catalog.readers import reader_of
from littlehorse.client.catalog.schemas import (
    StructDefs,
    converted,
    declared_type,
    invalid_value,
    schema_of,
    struct_def_in,
    to_exact_json,
    to_json,
)
from littlehorse.client.errors import InvalidRequest
from littlehorse.durable.deploying.job_workflow import DELAY, OPTIONS
from littlehorse.model import (
    ThreadVarDef,
    VariableValue,
    WfRunVariableAccessLevel,
    WfSpec,
)

_TIME_WITHOUT_ZONE = re.compile(r'("[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]{8,18})"')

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
    hidden.add(BINDING_INPUT)
    return [
        declared
        for declared in thread.variable_defs
        if declared.var_def.name not in thread.nodes and (declared.required or declared.var_def.name not in hidden)
    ]


def is_function(wf_spec: WfSpec) -> bool:
    """Returns whether a workflow was compiled from a Python function."""
    return PYTHON_RULES in wf_spec.thread_specs


def needs_source(wf_spec: WfSpec) -> bool:
    """Returns whether an earlier release has compiled a workflow, so that only its source may have a signature."""
    return is_function(wf_spec) and not schemas_of(wf_spec)


def _schemas_in(signature: str) -> dict[str, Any]:
    """Returns the `inputs` and the `result` in the signature of an earlier release, as they are stored today."""
    found: dict[str, Any] = json.loads(signature or "{}")
    for name in found.pop("wrapped", ()):
        (found["result"] if name == "return" else found["inputs"]["properties"][name])[WRAPPED] = True
    return found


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
    """A version of a workflow, with the StructDefs that its inputs use, and the signature if it `needs_source`.

    The workflow of jobs has the schemas of their TaskDef instead, if there are any.
    """

    wf_spec: WfSpec
    struct_defs: StructDefs = field(default_factory=dict)
    signature: str = ""
    task_schemas: str = ""

    @cached_property
    def _described(self) -> dict[str, Any]:
        return self._of_jobs() if self.task_schemas else schemas_of(self.wf_spec) or _schemas_in(self.signature)

    def _of_jobs(self) -> dict[str, Any]:
        """Returns the schema of a job's inputs: the task's inputs and the job's options; empty if they do not match.

        Records accept unknown fields, because released programs may send some.
        """
        inputs = json.loads(self.task_schemas)["inputs"]
        if not self.variables.keys() <= {*inputs["properties"], DELAY, EXPIRES, OPTIONS}:
            return {}
        properties = {name: inputs["properties"].get(name) or self.derived_schema(name) for name in self.variables}
        definitions = {
            name: {"additionalProperties": {}} | each if "properties" in each else each
            for name, each in inputs.get("$defs", {}).items()
        }
        return {"inputs": inputs | {"properties": properties, "$defs": definitions}}

    @cached_property
    def is_checked(self) -> bool:
        """Whether the version stores its schemas, so that the server checks and converts the inputs."""
        return bool(self._described) and not self.signature

    @property
    def has_present_rules(self) -> bool:
        """Whether it is Python code that a release after 0.4.0 has deployed (03/E-6450)."""
        return has_present_rules(self._described)

    @property
    def result_schema(self) -> Schema:
        """The schema of the result."""
        schema: Schema = self._described.get("result", {})
        return schema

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
        if self._described:
            declared = self.wf_spec.thread_specs[self.wf_spec.entrypoint_thread_name].variable_defs
            names = self._described["inputs"]["properties"]
            return {each.var_def.name: each for each in declared if each.var_def.name in names}
        return {
            name: each for name, each in self.variables.items() if _is_parameter(each) or not is_function(self.wf_spec)
        }

    @cached_property
    def keys(self) -> dict[str, str]:
        """The name under which a caller passes each variable, by the variable's name. Subclasses may change them."""
        return {name: name for name in self.variables}

    @cached_property
    def schema(self) -> Schema:
        """The schema of the inputs by variable: the stored one, or else one that is derived from their types."""
        described, changed = self._described.get("inputs", {}), changed_variables(self.wf_spec)
        properties = {}
        for name, declared in self.inputs.items():
            definition = declared.var_def
            schema = dict(described["properties"][name]) if described else self.derived_schema(name)
            if definition.masked_value or definition.type_def.masked:
                schema.pop("default", None)
            elif definition.default_value.WhichOneof("value") is not None:
                default = to_json(definition.default_value)
                schema.setdefault("default", unwrapped(default) if schema.get(WRAPPED) else default)
            elif name in changed and not declared.required and not is_function(self.wf_spec):
                schema["description"] = "The workflow sets this variable itself. Usually omitted."
            properties[name] = schema
        required = [name for name, each in self.inputs.items() if each.required and "default" not in properties[name]]
        return record_schema(properties, required) | {"$defs": described.get("$defs", {})}

    def derived_schema(self, name: str) -> Schema:
        """Returns the schema of the declared type of a variable."""
        return schema_of(declared_type(self.variables[name].var_def), self.struct_defs)

    def input_schema(self) -> Schema:
        """Returns the schema of the arguments for an assistant."""
        schema = plain_schema(self.schema)
        properties = {
            self.keys[name]: each if self.keys[name] == name else {**each, "title": name}
            for name, each in schema["properties"].items()
            if name != OPTIONS or not self.task_schemas
        }
        return record_schema(properties, (self.keys[name] for name in schema["required"]))

    def content_of(self, name: str, value: VariableValue) -> Any:
        """Returns the JSON of an input."""
        content = to_exact_json(value)
        return unwrapped(content) if self.schema["properties"].get(name, {}).get(WRAPPED) else content

    def declared_value(self, name: str, content: Any) -> VariableValue:
        """Converts JSON to the declared type of a variable. Raises ValueError that contains only the reason."""
        if content is not None and self.schema["properties"].get(name, {}).get(WRAPPED):
            content = {WRAPPER: content}
        return converted(content, declared_type(self.variables[name].var_def), self.struct_defs)

    def expected(self, name: str) -> ExpectedValue:
        """Describes an input of a version that `is_checked`."""
        schema = self.schema["properties"][name] | {"$defs": self.schema["$defs"]}
        return ExpectedValue(schema, declared_type(self.inputs[name].var_def), partial(struct_def_in, self.struct_defs))

    def read_input(self, name: str, content: Any) -> VariableValue:
        """Converts an input that a person or an assistant has written. Raises ValueError with the reason."""
        if self.is_checked:
            return self.expected(name).read_typed(content)
        if self.signature:
            content = screened(content, [self.schema["properties"][name]], self.schema)
        value = self.declared_value(name, content)
        self.check_signature(name, value)
        return self.with_sender(name, value, SenderKind.JSON)

    @cached_property
    def _agent_inputs(self) -> Schema:
        return inputs_schema_of(self.wf_spec) if INPUT_SCHEMAS in self.wf_spec.thread_specs else {}

    def agent_schema(self, name: str) -> Schema:
        """Returns the schema by which the server checks an input of an agent; an empty one if it has none."""
        own = self._agent_inputs.get("properties", {}).get(name)
        return own | {"$defs": self._agent_inputs["$defs"]} if own else {}

    def with_sender(self, name: str, value: VariableValue, kind: SenderKind) -> VariableValue:
        """Names the sender of an input that only the server checks, as it does for an agent (11/E-6611)."""
        return with_sender(value, kind) if self.agent_schema(name) else value

    def check_signature(self, name: str, value: VariableValue) -> None:
        """Raises ValueMismatch if an input does not fit the signature. Unlike in the HTTP API, a time needs no zone."""
        if self.signature:
            read = reader_of({**self.schema["properties"][name], "$defs": self.schema["$defs"]})
            content = self.content_of(name, value)
            try:
                read(content)
            except ValueMismatch:
                read(json.loads(_TIME_WITHOUT_ZONE.sub(r'\1Z"', json.dumps(content))))

    def completed(self, values: Mapping[str, VariableValue]) -> dict[str, VariableValue]:
        """Adds the inputs that the contract requires although they have a default or may be null.

        Null cannot stand for a masked default, so such an input must be given.
        """
        without_default = self._described.get("inputs", self.schema).get("required", ())
        omitted = {
            name: self._default_value(name, schema.get("default"))
            for name, schema in self.schema["properties"].items()
            if name not in values
            and self.inputs[name].required
            and ("default" in schema or (name in without_default and "null" in json_types(schema, self.schema)))
        }
        return {**values, **omitted}

    def _default_value(self, name: str, default: object) -> VariableValue:
        """Converts a default as if a program had sent it, so that its times keep their offsets (03/E-5301)."""
        return self.expected(name).read(default) if self.is_checked else self.declared_value(name, default)

    def read_inputs(self, arguments: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts the arguments of an assistant, by variable. Raises InvalidRequest."""
        given, values = self._by_variable(arguments, self.inputs), {}
        required = plain_schema(self.schema)["required"]
        if missing := [self.keys[name] for name in required if given.get(name) is None]:
            raise InvalidRequest(f"The workflow {self.name} requires a value for {', '.join(missing)}")
        for name, content in given.items():
            if content is None and not self._described:  # assistants write null for the default
                continue
            try:
                values[name] = self.read_input(name, self.unwrapped(name, content))
            except ValueError as error:
                raise invalid_value(self.keys[name], error) from error
        return self.completed(values)

    def unwrapped(self, name: str, content: Any) -> Any:
        """Returns the value of an input that may be written in its stored form, `{"value": ...}`."""
        return without_wrapper(content, self.schema["properties"].get(name, {}), self.schema)

    def read_values(self, arguments: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts JSON to values of the declared types, by variable. Raises InvalidRequest."""
        values = {}
        for name, content in self._by_variable(arguments, self.variables).items():
            try:
                values[name] = self.declared_value(name, self.unwrapped(name, content))
            except ValueError as error:
                raise invalid_value(self.keys[name], error) from error
        return values

    def _by_variable(self, arguments: dict[str, Any], allowed: Collection[str]) -> dict[str, Any]:
        """Returns arguments by the names of their variables. Callers may use those names, or the names in `keys`."""
        names = {self.keys[name]: name for name in allowed}
        found = {names.get(key, key): content for key, content in arguments.items()}
        if unknown := ", ".join(sorted(name for name in found if name not in allowed)):
            known = ", ".join(names) or "none"
            raise InvalidRequest(f"The workflow {self.name} has no input {unknown}; it has: {known}")
        if len(found) < len(arguments):
            raise InvalidRequest(f"An input of {self.name} is given twice, by its key and by the name of its variable")
        return found
