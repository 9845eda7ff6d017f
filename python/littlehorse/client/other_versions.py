"""Keeps values intact between a client's classes and those of another version of the workflow (09/E-1396).

A client may be older or newer than the deployed workflow. Suppose that its class `Order` has a field that the workflow
knows by another name, or not at all. The worker would ignore that field, and its value would be lost without an error.
So the client compares the JSON Schema of its own classes with the schema that the version has stored. It gives renamed
fields the receiver's names, and refuses to send a value that the receiver would drop. Results are renamed in the other
direction. The inputs of a job are compared with the schema that the deployment of its task has stored.
"""

from __future__ import annotations

import copy
import dataclasses
import functools
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from inspect import Parameter
from types import GenericAlias
from typing import Any, Self

from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.calls import BINDING_INPUT, has_arguments, is_omitted, rules_by_name
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._definitions.spec_schemas import inputs_schema_of, schemas_of, task_of_jobs
from littlehorse._runs.declared.schemas import fetch_input_schema, fetch_result_schema, fetch_version, variable_schema
from littlehorse._runs.fallback.names import is_job_workflow
from littlehorse._runs.field_names import (
    DEPLOY_FIRST,
    MIGRATE_FIRST,
    FieldAdapter,
    VersionSchema,
    adapt_to_run,
    as_property,
    have_common_class,
    may_have_fields,
)
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.converter.json_schema import WRAPPED, Schema
from littlehorse._values.notes.senders import without_sender
from littlehorse._values.schemas import any_schema, parameters_schema, schema_of
from littlehorse._values.schemas.builder import SchemaBuilder
from littlehorse._values.schemas.comparison import Kind, differences
from littlehorse._values.schemas.own_classes import annotation_of_records
from littlehorse._values.schemas.renaming import Renaming
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.values import by_annotation, read, to_request_value
from littlehorse.exceptions import SerdeException
from littlehorse.model import (
    GetLatestWfSpecRequest,
    RunWfRequest,
    ScheduledWfRun,
    ScheduleWfRequest,
    TaskDefId,
    VariableValue,
    WfRunId,
    WfSpec,
    WfSpecId,
)
from littlehorse.worker.compatibility.written_calls import read_binding
from littlehorse.worker.task_definition import input_name

_OF_VALUES = "x-of-values"
"""Marks a schema that describes the classes of some values, which may be unrelated to the receiver's classes."""


@functools.lru_cache(256)
def own_inputs(workflow: Any) -> Schema:
    """Returns the schema by which a client writes the inputs of a decorated workflow."""
    return parameters_schema(workflow.signature.parameters.values(), input_name)


def has_records(workflow: Any) -> bool:
    """Returns whether the parameters of a decorated workflow contain classes with fields."""
    return "$defs" in own_inputs(workflow)


def records_schema(parameters: Iterable[Parameter]) -> str:
    """Returns the schema of some parameters as JSON; empty if they contain no classes with fields."""
    schema = parameters_schema(parameters, input_name)
    return json.dumps(schema) if "$defs" in schema else ""


def records_schema_of_values(values: Mapping[str, object]) -> str:
    """Like `records_schema`, for inputs whose annotations are unknown. The classes of the values take their place."""
    annotations = tuple((name, found) for name, value in values.items() if (found := annotation_of_records(value)))
    return _schema_of_annotations(annotations) if annotations else ""


@functools.lru_cache(256)
def _schema_of_annotations(annotations: tuple[tuple[str, Any], ...]) -> str:
    builder = SchemaBuilder()
    properties = {name: builder.schema(annotation) for name, annotation in annotations}
    return json.dumps(builder.complete({"type": "object", "properties": properties, _OF_VALUES: True}))


@dataclasses.dataclass(frozen=True, slots=True)
class StoredSchema:
    """Stands for the `record_type` of an event that another process has written: its `event_schema` as JSON."""

    text: str


def event_schema(name: str, annotation: Any) -> Schema:
    """Returns the schema by which a client writes the content of an event."""
    if isinstance(annotation, StoredSchema):
        stored: Schema = json.loads(annotation.text)
        return stored
    # The event of a request has the form `{"id": ..., "content": ...}`, and the annotation describes only the content.
    return any_schema([annotation], "content" if name.startswith(REQUEST_PREFIX) else None)


class Receiver(FieldAdapter):
    """Adapts inputs or the content of an event to the version of a workflow that will read them."""

    @classmethod
    def of_inputs(cls, workflow: Any, latest: WfSpec) -> Self:
        """Returns the receiver for the inputs of a decorated workflow."""
        return cls.of_input_schema(own_inputs(workflow), latest)

    @classmethod
    def of_input_schema(cls, own: Schema, latest: WfSpec) -> Self:
        """Returns the receiver for inputs with the schema `own`, which comes from `own_inputs`."""
        theirs = inputs_schema_of(latest)
        if theirs and not schemas_of(latest):  # an agent describes only its dependencies
            own = own | {"properties": {name: own["properties"].get(name, {}) for name in theirs["properties"]}}
            own["required"] = []
        return cls(own, theirs or None, latest.id, DEPLOY_FIRST)

    @classmethod
    def of_job(cls, call: Call, task: str, own: str, names: Sequence[str]) -> Self:
        """Returns the receiver for the inputs of a job. `own` is their `records_schema`, and `names` the TaskDef's."""
        id = TaskDefId(name=task)
        stored = find(call, RPC.GetTaskDefSchema, id, *ABSENT_CODES, UNIMPLEMENTED)
        theirs = json.loads(stored.json or "{}").get("inputs", {}) if stored else {}
        return cls._of_named(own, _with_input_names(theirs, names), id, names)

    @classmethod
    def of_schedule(cls, call: Call, workflow: str, own: str) -> Self:
        """Returns the receiver for the inputs of a schedule of a workflow or of jobs; see `records_schema`."""
        latest = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=workflow), *ABSENT_CODES) or WfSpec()
        if (task := task_of_jobs(latest)) and (task_def := find(call, RPC.GetTaskDef, task, *ABSENT_CODES)):
            return cls.of_job(call, task.name, own, [variable.name for variable in task_def.input_vars])
        return cls._of_named(own, fetch_input_schema(call, latest), latest.id, ())

    @classmethod
    def _of_named(cls, text: str, theirs: Schema, reader: WfSpecId | TaskDefId, names: Sequence[str]) -> Self:
        """As for an event, the classes of values are compared only if the reader has a class of the same name."""
        own = json.loads(text)
        if not own.pop(_OF_VALUES, False):
            own = _with_input_names(own, names)
        elif not have_common_class(own, theirs):
            theirs = {}
        for name, schema in own["properties"].items():  # a union on one side only would end the comparison
            schema.pop(WRAPPED, None)
            schema |= {WRAPPED: True} if theirs.get("properties", {}).get(name, {}).get(WRAPPED) else {}
        return cls(own, theirs or None, reader, DEPLOY_FIRST)

    @classmethod
    def of_event(cls, name: str, annotation: Any, version: WfSpec) -> Self:
        """Returns the receiver for the content of an event (09/E-1406).

        The schemas are compared only if they have the name of a class in common. If the workflow reads the event with a
        class of another name, it may ignore some fields on purpose.
        """
        own = event_schema(name, annotation)
        theirs = schemas_of(version).get("events", {}).get(name, {})
        compared = as_property(theirs, name) if have_common_class(own, theirs) else None
        return cls(as_property(own, name), compared, version.id, MIGRATE_FIRST)

    def adapt(self, values: Mapping[str, VariableValue], keeps_aliases: bool = False) -> None:
        """Gives fields the version's names. Raises InvalidRequest for a value that the version would drop.

        With `keeps_aliases`, a field keeps its name if the version accepts that name as an alias.
        """
        if self._schemas is not None and (refusal := self.rename(values, keeps_aliases)):
            raise InvalidRequest(refusal)


def _with_input_names(schema: Schema, names: Sequence[str]) -> Schema:
    """Gives renamed parameters the names of the TaskDef's inputs, which they get by position (09/E-1304)."""
    properties = schema.get("properties", {})
    others = (name for name in properties if name not in names)
    new_names = dict(zip(others, (name for name in names if name not in properties), strict=False))
    return schema and schema | {"properties": {new_names.get(name, name): it for name, it in properties.items()}}


def adapt_scheduled(call: Call, workflow: str, own: str, inputs: Mapping[str, object]) -> dict[str, VariableValue]:
    """Returns the inputs of a schedule that need other field names for the latest version. Raises InvalidRequest."""
    written = {name: to_request_value(value, name) for name, value in inputs.items()}
    adapted = copy.deepcopy(written)  # a VariableValue of the caller must stay as it is
    Receiver.of_schedule(call, workflow, own).adapt(adapted)
    return {name: value for name, value in adapted.items() if [*_keys_in(value)] != [*_keys_in(written[name])]}


def adapt_corrections(
    call: Call, run: WfRunId, written: Mapping[str, VariableValue], given: Mapping[str, object], migrates: bool
) -> None:
    """Adapts new values for the variables of a run to its version (09/E-1406). Raises InvalidRequest.

    `given` has the objects from which the values were written. With `migrates`, the run moves to the latest version.
    """
    if names := [name for name, value in written.items() if may_have_fields(value)]:
        versions = _with_latest(call, run)
        for name in names:
            present, latest = (VersionSchema(it.id, variable_schema(call, it, name) or {}) for it in versions)
            if refusal := adapt_to_run(name, written[name], _class_schema(given[name]), present, latest, migrates):
                raise InvalidRequest(refusal)


def adapt_result(call: Call, run: WfRunId, task: str, written: VariableValue, given: object, migrates: bool) -> None:
    """Like `adapt_corrections`, for the result that a rescue supplies for a task."""
    if may_have_fields(written):
        deployed = fetch_result_schema(call, task)
        # A job and a workflow of the builder expect nothing themselves, and their results are read as the task's.
        present, latest = (
            VersionSchema(it.id, schemas_of(it).get("tasks", {}).get(task, {}).get("result", deployed))
            for it in _with_latest(call, run)
        )
        if refusal := adapt_to_run("result", written, _class_schema(given), present, latest, migrates, deployed):
            raise InvalidRequest(refusal)


def _with_latest(call: Call, run: WfRunId) -> tuple[WfSpec, WfSpec]:
    """Returns the version of a run and the latest version of its workflow, as far as the caller may read them."""
    version = fetch_version(call, run)
    request = GetLatestWfSpecRequest(name=version.id.name)
    return version, (request.name and find(call, RPC.GetLatestWfSpec, request, *ABSENT_CODES)) or version


def _class_schema(value: object) -> Schema:
    return schema_of(record) if (record := record_type(value)) else {}


def drop_needless_binding(request: RunWfRequest, latest: WfSpec) -> bool:
    """Removes the argument binding from a start for a version that takes none, and returns whether it was removed.

    The binding stays if the call needs it, because it carries further arguments or an argument was omitted.
    """
    is_needed = has_arguments(read_binding(request.variables[BINDING_INPUT])) or any(
        map(is_omitted, request.variables.values())
    )
    if is_needed or rules_by_name(latest).needs_binding:
        return False
    del request.variables[BINDING_INPUT]
    return True


def record_type(content: Any) -> Any:
    """Returns the annotation of a dataclass or a model, or of a list of those of one class; None for other values."""
    if isinstance(content, list) and len(set(map(type, content))) == 1 and (item := record_type(content[0])):
        return GenericAlias(list, item)
    return type(content) if dataclasses.is_dataclass(type(content)) or is_pydantic_model(type(content)) else None


def is_same_schedule(stored: ScheduledWfRun, new: ScheduleWfRequest, workflow: Any, inputs: Mapping[str, Any]) -> bool:
    """Returns whether a stored schedule has the meaning of a new one, although their inputs differ as JSON.

    That happens when another release of the program's classes wrote the stored inputs. They count as the same if the
    present classes read both as equal objects (09/E-1546).
    """
    ours = new.wf_spec_name, new.cron_expression, set(new.variables)
    if ours != (stored.wf_spec_id.name, stored.cron_expression, set(stored.variables)):
        return False
    parameters = workflow.signature.parameters.values() if hasattr(workflow, "signature") else ()
    types = {name: record_type(it) for name, it in inputs.items()} | {
        input_name(it): it.annotation for it in parameters
    }
    changed = [(it, stored.variables[name], types.get(name)) for name, it in new.variables.items()]
    changed = [each for each in changed if without_sender(each[0]) != without_sender(each[1])]
    try:
        return bool(changed) and all(kind and read(one, kind) == read(other, kind) for one, other, kind in changed)
    except SerdeException:  # the stored value is none of this type
        return False


def _keys(data: Any) -> Iterator[str]:
    """Yields the keys of all objects in JSON data, at any depth."""
    yield from data if isinstance(data, dict) else ()
    for each in data.values() if isinstance(data, dict) else data if isinstance(data, list) else ():
        yield from _keys(each)


def _keys_in(value: VariableValue) -> Iterator[str]:
    case = value.WhichOneof("value")
    if case in ("json_obj", "json_arr"):
        yield from _keys(json.loads(getattr(value, case) or "0"))
    elif case in ("array", "map"):
        for each in (*value.array.items, *(entry.value for entry in value.map.entries)):
            yield from _keys_in(each)


@by_annotation
def _field_names(annotation: Any) -> set[str]:
    return {name for each in schema_of(annotation).get("$defs", {}).values() for name in each.get("properties", ())}


def may_have_other_names(output: VariableValue, annotation: Any) -> bool:
    """Returns whether a result lacks a field of the classes in an annotation, and has one that they do not know."""
    if annotation is Any or not (keys := set(_keys_in(output))):
        return False
    fields = _field_names(annotation)
    return bool(keys - fields and fields - keys)


def task_of_job(version: WfSpec) -> TaskDefId | None:
    """Returns the task if the version is the workflow of a job, which executes that one task; otherwise None."""
    called = (node.task.task_def_id for thread in version.thread_specs.values() for node in thread.nodes.values())
    return next((each for each in called if is_job_workflow(version.id.name, each.name)), None)


def rename_result(output: VariableValue, annotation: Any, schemas: Mapping[str, Any], is_declared: bool) -> None:
    """Gives the fields in the result of a version or a task the names that an annotation has for them.

    `is_declared` says that the annotation is the return type of the decorated function. Then it raises SerdeException
    if one field of a class would be dropped while another gets its default, which looks like a renaming without an
    alias.
    """
    if not (theirs := schemas.get("result")):
        return
    found = differences(theirs, own := schema_of(annotation))
    dropped = {each.path[:-1]: each.path[-1] for each in found if each.kind is Kind.DROPPED}
    for *owner, name in (each.path for each in found if each.kind is Kind.DEFAULTED and is_declared):
        if other := dropped.get(tuple(owner)):
            raise SerdeException(
                f"The result of this run has the field {other}, while {name} would get its default. If that is a "
                "renaming, keep the old name as an alias; or read the result with `result(dict)`"
            )
    Renaming(theirs, own).apply(output, theirs, own)
