"""Finds the schema of each kind of form, and how its JSON becomes values of the contract."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.event_types import own_event_types, with_own_type
from littlehorse._definitions.spec_schemas import has_present_rules, schemas_of
from littlehorse._runs.declared.schemas import event_schema_in, fetch_task_schemas, fetch_version, variable_schema
from littlehorse._runs.story.run_data import fetch_source
from littlehorse._values.converter.json_schema import Schema, record_schema
from littlehorse._values.readers.schema_values import (
    has_several_types,
    typed_content,
    without_wrapper,
)
from littlehorse._web.dashboard.forms.fields import FormField, fields_of
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.client.catalog.answers import Answers
from littlehorse.client.catalog.expected import ExpectedValue
from littlehorse.client.catalog.schemas import (
    converted,
    declared_type,
    schema_of,
    struct_def_in,
    struct_ids,
    to_exact_json,
)
from littlehorse.client.catalog.workflow import Workflow, needs_source
from littlehorse.model import (
    ExternalEventDef,
    ExternalEventDefId,
    StructDef,
    TypeDefinition,
    VariableDef,
    VariableType,
    VariableValue,
    WfRunId,
    WfSpec,
)

CONTENT = "content"
"""The field that has the content of an event."""


@dataclass(frozen=True, slots=True)
class Form:
    """The fields of a form, by name."""

    fields: Mapping[str, FormField]
    value_of: Callable[[str, Any], VariableValue]
    """Converts the JSON of a field. Raises ValueError that contains only the reason."""
    content_of: Callable[[str, VariableValue], Any] = lambda _, value: to_exact_json(value)


def fetch_workflow(client: ServerClient, wf_spec: WfSpec) -> Workflow:
    """Returns a version with everything that describes its inputs."""
    source = fetch_source(client.call, wf_spec.id) if needs_source(wf_spec) else None
    types = [declared_type(each.var_def) for each in Workflow(wf_spec).inputs.values()]
    signature = source.signature if source else ""
    return Workflow(wf_spec, _struct_defs(client, types), signature, fetch_task_schemas(client.call, wf_spec))


def start_form(workflow: Workflow) -> Form:
    """Returns the form for the inputs of a workflow."""
    fields = fields_of(workflow.schema, workflow.has_present_rules, in_words=True)
    return Form(fields, workflow.read_input, workflow.content_of)


def answer_form(task: InboxTask) -> Form:
    """Returns the form of a user task. Its results can be null only if it has a schema."""
    answers = Answers(task)
    derived = fields_of(answers.schema, answers.keeps_naive_times)
    fields = {name: replace(each, is_nullable=answers.takes_null(name)) for name, each in derived.items()}
    return Form(fields, answers.value_of, answers.content_of)


def event_form(client: ServerClient, name: str, run: WfRunId | None) -> Form:
    """Returns the form for the content of an event that a run waits for. For the builder, the default type is text."""
    version = WfSpec() if run is None else fetch_version(client.call, run)
    schema = event_schema_in(version, name)
    if schema:
        return _content_form(schema, has_present_rules(schemas_of(version)))
    definition: ExternalEventDef = client.call(RPC.GetExternalEventDef, ExternalEventDefId(name=name))
    declared = with_own_type(definition, own_event_types(version)).type_information.return_type
    has_type = declared.WhichOneof("defined_type") is not None
    if schema is not None and not has_type:
        return _content_form(schema)
    type = declared if has_type else TypeDefinition(primitive_type=VariableType.STR)
    form = variables_form(client, [VariableDef(name=CONTENT, type_def=type)])
    return replace(form, fields={CONTENT: replace(form.fields[CONTENT], title="Content", is_required=has_type)})


def _content_form(schema: Schema, keeps_naive_times: bool = False) -> Form:
    """Returns the form for an event of a Python workflow. Without an annotation, the content is optional."""
    root = record_schema({CONTENT: schema | {"title": "Content"}}, [CONTENT] if schema else [])
    fields = fields_of(root | {"$defs": schema.get("$defs", {})}, keeps_naive_times)
    return Form(fields, lambda _, content: ExpectedValue(schema).read_typed(content))


def variables_form(client: ServerClient, declared: Iterable[VariableDef]) -> Form:
    """Returns a form with an optional field for each variable."""
    types = {each.name: declared_type(each) for each in declared}
    struct_defs = _struct_defs(client, types.values())
    fields = fields_of(record_schema({name: schema_of(each, struct_defs) for name, each in types.items()}))
    return Form(fields, lambda name, content: converted(content, types[name], struct_defs))


def correction_form(
    client: ServerClient, declared: Iterable[VariableDef], version: WfSpec, names: Iterable[str]
) -> Form:
    """Like `variables_form`, for runs of a version. Those of `names` that have several types are read as by `lh`."""
    variables = {variable.name: variable for variable in declared}
    form = variables_form(client, variables.values())
    schemas = {name: variable_schema(client.call, version, name) for name in form.fields.keys() & names}
    unions = [name for name, schema in schemas.items() if schema and has_several_types(schema)]

    def value_of(name: str, content: Any) -> VariableValue:
        if (schema := schemas.get(name)) is None:
            return form.value_of(name, content)
        type = declared_type(variables[name])
        expected = ExpectedValue(schema, type, partial(struct_def_in, _struct_defs(client, [type])))
        if name in unions and content:
            content = without_wrapper(typed_content(content, schema, schema), schema, schema)
        return expected.read_typed(content)

    return Form({**form.fields, **{it: replace(form.fields[it], type="STR", parts=None) for it in unions}}, value_of)


def _struct_defs(client: ServerClient, types: Iterable[TypeDefinition]) -> dict[tuple[str, int], StructDef]:
    """Fetches the StructDefs of these types, and those that these mention, as far as the user may read them."""
    used = dict[tuple[str, int], StructDef]()
    pending = [id for declared in types for id in struct_ids(declared)]
    while pending:
        id = pending.pop()
        if (id.name, id.version) not in used and (found := client.find(RPC.GetStructDef, id, PERMISSION_DENIED)):
            used[id.name, id.version] = found
            pending += [it for field in found.struct_def.fields.values() for it in struct_ids(field.field_type)]
    return used
