"""Describes what a workflow or an event takes, converts JSON to it, and caches these descriptions for each caller."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from copy import deepcopy
from functools import cached_property
from typing import Any, Generic, TypeVar

from littlehorse.client.catalog.catalog import Catalog
from littlehorse.client.catalog.schemas import StructDefs, from_json, schema_of
from littlehorse.client.catalog.workflow import Workflow, changed_variables, is_function
from littlehorse.client.errors import InvalidRequest, NotAllowed
from littlehorse.client.values import to_request_value
from littlehorse.connection.admin.admin_pb2 import WfSpecSource
from littlehorse.model import ExternalEventDef, ExternalEventDefId, VariableValue, WfRunVariableAccessLevel
from littlehorse.values.converter import ValueMismatch
from littlehorse.values.converter.json_schema import Schema, or_null, record_schema
from littlehorse.values.converter.unions import WRAPPER
from littlehorse.web.api.connection import CallerConnection, Metadata
from littlehorse.web.api.readers import Reader, reader_of

CACHE_SECONDS = 1.0
"""How long a description is used. Its caller may lose the right to read it, and a deployment may make it stricter."""

CACHED_MAX = 1000
"""Maximum number of cached descriptions, over all callers."""

T = TypeVar("T")
R = TypeVar("R")


def signature_in(source: WfSpecSource) -> dict[str, Any]:
    """Returns the signature of `durable/values/signature.py`; an empty one for the builder and earlier releases."""
    signature: dict[str, Any] = json.loads(source.signature or "{}")
    return signature


class WorkflowInterface:
    """The inputs and the result of a version of a workflow."""

    def __init__(self, workflow: Workflow, source: WfSpecSource) -> None:
        signature = signature_in(source)
        inputs = signature.get("inputs", {})
        self.id = deepcopy(workflow.wf_spec.id)  # a part would keep the whole message in memory
        self.result_schema: Schema = signature.get("result", {})
        retention = workflow.wf_spec.retention_policy
        self.retention_seconds = retention.seconds_after_wf_termination if retention.ListFields() else None
        """How long a run is stored after its end; None for ever."""
        changed = changed_variables(workflow.wf_spec)
        self.constant_inputs = {
            name
            for name, each in workflow.inputs.items()
            if name not in changed and each.access_level != WfRunVariableAccessLevel.PUBLIC_VAR
        }
        """The inputs that neither the workflow nor a child can change."""
        self._wrapped = frozenset(signature.get("wrapped", ()))
        self._struct_defs = workflow.struct_defs
        self._types = {name: deepcopy(each.var_def.type_def) for name, each in workflow.variables.items()}
        schemas: dict[str, Schema] = {
            name: inputs.get("properties", {}).get(name) or schema_of(declared, self._struct_defs, is_exact=True)
            for name, declared in self._types.items()
        }
        self.filters = {
            name: single
            for name, each in workflow.variables.items()
            if each.searchable and (single := _single_value(schemas[name]))
        }
        """The schemas of the variables that a search can name."""
        declared = workflow.input_schema(is_exact=True)
        properties = {
            name: schema if name in declared["required"] or signature else or_null(schema)
            for name, schema in schemas.items()
            if name in workflow.inputs
        }
        # Without the defaults of the inputs, which the server applies.
        self._checked = {**record_schema(properties, declared["required"]), "$defs": inputs.get("$defs", {})}
        self._read = reader_of(self._checked)
        self._notes = {name: self._notes_of(name, schema) for name, schema in declared["properties"].items()}

    def _notes_of(self, name: str, declared: Schema) -> Schema:
        notes: Schema = {key: declared[key] for key in ("default", "description") if key in declared}
        return (
            {**notes, "default": unwrapped(notes["default"])} if name in self._wrapped and "default" in notes else notes
        )

    @property
    def input_schema(self) -> Schema:
        """The schema of the body of a start."""
        properties = {name: schema | self._notes[name] for name, schema in self._checked["properties"].items()}
        return {**self._checked, "properties": properties}

    def read_inputs(self, data: Any) -> dict[str, VariableValue]:
        """Converts the body of a start. Raises ValueMismatch and InvalidRequest."""
        return {name: self.value_of(name, content) for name, content in self._read(data).items()}

    def read_payload(self, data: dict[str, Any]) -> dict[str, VariableValue]:
        """Does the same for parts of a webhook's payload, whose sender may add fields to objects at any time."""
        if unknown := sorted(data.keys() - self._checked["properties"].keys()):
            raise ValueMismatch(f"{self.id.name} has no input {', '.join(unknown)}")
        return {name: self.value_of(name, content) for name, content in self._read_leniently(data).items()}

    @cached_property
    def _read_leniently(self) -> Reader:
        return reader_of(self._checked, drops_unknown=True)

    def value_of(self, name: str, content: Any) -> VariableValue:
        """Converts what a reader has returned to the type of a variable. Raises InvalidRequest."""
        if name in self._wrapped and content is not None:
            content = {WRAPPER: content}
        return from_json(content, self._types[name], name, self._struct_defs)


def _single_value(schema: Schema) -> Schema | None:
    """Returns a schema without null if it describes a text, a number or a boolean."""
    first, *others = [each for each in schema.get("anyOf", [schema]) if each.get("type") != "null"] or [{}]
    is_single = "enum" in first or first.get("type") in ("string", "integer", "number", "boolean")
    return first if is_single and not others else None


def unwrapped(content: Any) -> Any:
    """Returns the value of a union without a common type."""
    return content[WRAPPER] if is_wrapper(content) else content


def is_wrapper(content: Any) -> bool:
    """Returns whether JSON may be the stored form of such a union."""
    return isinstance(content, dict) and content.keys() == {WRAPPER}


class EventInterface:
    """The content of an event. Without a declared type, the JSON determines it, and the server checks it."""

    def __init__(self, definition: ExternalEventDef, struct_defs: StructDefs) -> None:
        self.definition = definition
        self._struct_defs = struct_defs

    def read_content(self, data: Any, drops_unknown: bool = False) -> VariableValue:
        """Converts the content. Raises ValueMismatch and InvalidRequest."""
        if data is None or not self.definition.type_information.HasField("return_type"):
            return to_request_value(data, "content")
        declared = self.definition.type_information.return_type
        try:
            content = reader_of(schema_of(declared, self._struct_defs, is_exact=True), drops_unknown)(data)
        except ValueMismatch as mismatch:
            raise mismatch.inside("content") from None
        return from_json(content, declared, "content", self._struct_defs)


async def fetch_workflow(connection: CallerConnection, name: str) -> WorkflowInterface:
    """Describes the latest version of a workflow. Raises ClientError."""
    catalog = Catalog(connection)
    workflow = await catalog.latest(name)
    source = await catalog.source_of(workflow.wf_spec.id) if is_function(workflow.wf_spec) else WfSpecSource()
    return WorkflowInterface(workflow, source)


async def fetch_event(connection: CallerConnection, name: str) -> EventInterface:
    """Describes an event. Raises ClientError."""
    definition = await connection.call(connection.rpcs.GetExternalEventDef, ExternalEventDefId(name=name))
    struct_defs = await Catalog(connection).struct_defs_of([definition.type_information.return_type])
    return EventInterface(definition, struct_defs)


async def fetch_event_if_permitted(connection: CallerConnection, name: str) -> EventInterface:
    """Does the same, but without the type for a caller that may only send events."""
    try:
        return await fetch_event(connection, name)
    except NotAllowed:
        return EventInterface(ExternalEventDef(), {})


class InterfaceCache(Generic[T]):
    """Descriptions by caller and name, so that no caller sees one without the right to read it."""

    def __init__(self, fetch: Callable[[CallerConnection, str], Awaitable[T]]) -> None:
        self._fetch = fetch
        self._entries: dict[tuple[Metadata, str], tuple[float, asyncio.Future[T]]] = {}

    async def use(self, connection: CallerConnection, name: str, attempt: Callable[[T], Awaitable[R]]) -> R:
        """Returns the result of `attempt`. Only a description that is newer than this call can cause a rejection."""
        key, now = (connection.metadata, name), time.monotonic()
        began, fetched = self._entries.get(key, (0.0, None))
        if fetched is not None and now < began + CACHE_SECONDS:
            if not fetched.done():
                await asyncio.wait([fetched])
            if fetched.exception() is None:
                try:
                    return await attempt(fetched.result())
                except (ValueMismatch, InvalidRequest):
                    pass  # a deployment may have changed the types; the second attempt reports the error
        began, fetched = self._entries.get(key, (0.0, None))
        if fetched is None or began <= now:
            fetched = asyncio.ensure_future(self._fetch(connection, name))
            self._entries.pop(key, None)
            self._entries[key] = time.monotonic(), fetched
            if len(self._entries) > CACHED_MAX:
                del self._entries[next(iter(self._entries))]
        return await attempt(await asyncio.shield(fetched))
