"""Describes what a workflow or an event takes, converts JSON to it, and caches these descriptions for each caller."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Awaitable, Callable
from decimal import Decimal
from functools import cached_property, partial
from typing import Any, TypeVar

from littlehorse._definitions.event_types import EventTypes, own_event_types, with_own_type
from littlehorse._definitions.searchable_fields import searchable_fields
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.search.declared import DeclaredValue, declared_values, primitive_type_of
from littlehorse._runs.search.kinds import ORDERED, Kind
from littlehorse._text.json_numbers import WrittenFloat, write_json
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import ALIASES, Schema, or_null
from littlehorse._values.notes.senders import SenderKind
from littlehorse._values.readers.schema_values import allows_null, screened
from littlehorse._web.api.connection import CallerConnection, Metadata
from littlehorse._web.api.responses import mismatches_in
from littlehorse.client.catalog.catalog import Catalog
from littlehorse.client.catalog.expected import ExpectedValue
from littlehorse.client.catalog.readers import Reader, reader_of
from littlehorse.client.catalog.schemas import StructDefs, invalid_value, schema_of, struct_def_in
from littlehorse.client.catalog.workflow import Workflow
from littlehorse.client.errors import InvalidRequest, NotAllowed
from littlehorse.model import (
    ExternalEventDef,
    ExternalEventDefId,
    VariableType,
    VariableValue,
    WfSpec,
    WfSpecId,
)

CACHE_SECONDS = 1.0
"""How long a description is used. Its caller may lose the right to read it, and a deployment may make it stricter."""

CACHED_MAX = 1000
"""Maximum number of cached descriptions, over all callers."""

_ANY_VALUE = ExpectedValue({})
_NAIVE_TIME = re.compile("[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]{5,18}")
_NOTES = ("default", "description")

R = TypeVar("R")


class WorkflowInterface:
    """The inputs and the result of a version of a workflow."""

    def __init__(self, workflow: Workflow) -> None:
        self._workflow = workflow
        self.id = workflow.wf_spec.id
        self.result_schema = workflow.result_schema
        self.event_types = own_event_types(workflow.wf_spec)
        retention = workflow.wf_spec.retention_policy
        self.retention_seconds = retention.seconds_after_wf_termination if retention.ListFields() else None
        """How long a run is stored after its end; None for ever."""
        schemas = workflow.schema["properties"]
        self.filters = {
            name: single
            for name, each in workflow.variables.items()
            if each.searchable and (single := _single_value(schemas.get(name) or workflow.derived_schema(name)))
        }
        """The schemas of the variables and fields that a search can name."""
        self.fields = searchable_fields(workflow.wf_spec)
        self.filters |= {name: {"type": "string"} for name in self.fields}
        declared = declared_values(workflow.wf_spec)
        self.ranges = {name: schema for name, schema in self.filters.items() if declared[name].kind in ORDERED}
        """The filters that a search can also limit to a range."""
        self.optional_filters = [name for name in self.filters if declared[name].allows_null]
        self.read_by_server = {
            name for name in self.filters if name in self.fields or _is_python_measure(declared[name])
        }
        """The filters whose texts only the server checks."""
        is_derived = not (workflow.is_checked or workflow.signature)
        optional = schemas.keys() - set(workflow.schema["required"]) if is_derived else set()
        properties = {name: _or_null(each) if name in optional else each for name, each in schemas.items()}
        self.input_schema: Schema = _closed(workflow.schema | {"properties": properties})
        """The schema of the body of a start."""

    def read_inputs(self, data: Any) -> dict[str, VariableValue]:
        """Converts the body of a start. Raises ValueMismatch and InvalidRequest."""
        return self._values(data, drops_unknown=False)

    def read_payload(self, data: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts the inputs from a webhook's payload. Unknown nested fields are dropped, as senders may add them."""
        if unknown := sorted(data.keys() - self.input_schema["properties"].keys()):
            raise ValueMismatch(f"{self.id.name} has no input {', '.join(unknown)}")
        return self._values(data, drops_unknown=True)

    def _values(self, data: Any, drops_unknown: bool) -> dict[str, VariableValue]:
        # The server checks the inputs of a workflow that `is_checked`. For any other, a reader checks them here.
        if not self._workflow.is_checked:
            read = self._read_leniently if drops_unknown else self._read
            kind = SenderKind.FOREIGN if drops_unknown else SenderKind.JSON
            converted = {name: self.value_of(name, content) for name, content in read(data).items()}
            named = {name: self._workflow.with_sender(name, value, kind) for name, value in converted.items()}
            return self._workflow.completed(named)
        if type(data) is not dict:
            raise ValueMismatch("must be an object")
        values, schemas = {}, self.input_schema["properties"]
        if self._workflow.task_schemas:  # released programs send the stored form of a union
            data = {name: self._workflow.unwrapped(name, content) for name, content in data.items()}
        # The server takes null for the default. Only jobs and the senders of webhooks rely on that.
        is_lenient = drops_unknown or self._workflow.task_schemas
        optional = set() if is_lenient else schemas.keys() - self.input_schema["required"]
        screened(dict.fromkeys(data), [self.input_schema], self.input_schema)  # refuses unknown inputs
        for name, content in data.items():
            try:
                if content is None and name in optional and not allows_null(schemas[name], self.input_schema):
                    raise ValueMismatch("must not be null; omit it to get its default")
                values[name] = self._expected.get(name, _ANY_VALUE).read(content, drops_unknown)
            except ValueMismatch as mismatch:
                raise mismatch.inside(name) from None
        values = self._workflow.completed(values)
        if missing := [name for name in self.input_schema["required"] if name not in values]:
            raise ValueMismatch(f"lacks {', '.join(missing)}")
        return values

    @cached_property
    def _expected(self) -> dict[str, ExpectedValue]:
        """The inputs by their names and by their aliases."""
        by_name = {name: self._workflow.expected(name) for name in self._workflow.inputs}
        paths = ((path, expected) for expected in by_name.values() for path in expected.schema.get(ALIASES, ()))
        return {path[0]: expected for path, expected in paths if len(path) == 1} | by_name

    @cached_property
    def _read(self) -> Reader:
        return reader_of(_without_defaults(self.input_schema))

    @cached_property
    def _read_leniently(self) -> Reader:
        return reader_of(_without_defaults(self.input_schema), drops_unknown=True)

    def value_of(self, name: str, content: Any) -> VariableValue:
        """Converts what a reader has returned to the type of a variable. Raises InvalidRequest."""
        try:
            return self._workflow.declared_value(name, content)
        except ValueError as error:
            raise invalid_value(name, error) from error


def _is_python_measure(value: DeclaredValue) -> bool:
    """Returns whether a row may show a value that JSON Schema refuses: a time without a zone, NaN or an infinity."""
    return value.is_python and (value.kind is Kind.TIME or primitive_type_of(value.definition) == VariableType.DOUBLE)


def _or_null(schema: Schema) -> Schema:
    return or_null({key: it for key, it in schema.items() if key not in _NOTES}) | {
        key: schema[key] for key in _NOTES if key in schema
    }


def _without_defaults(record: Schema) -> Schema:
    """Returns the schema of the inputs without their defaults, which are left to the server to apply."""
    properties = record["properties"].items()
    return record | {"properties": {name: {k: it[k] for k in it.keys() - {"default"}} for name, it in properties}}


def _closed(root: Schema) -> Schema:
    """Returns a schema whose records say that this API refuses other fields, unless their model allows them."""
    closed = {"additionalProperties": False}
    return root | {"$defs": {name: closed | it if "properties" in it else it for name, it in root["$defs"].items()}}


def _single_value(schema: Schema) -> Schema | None:
    """Returns a schema without null if it describes a text, a number or a boolean."""
    first, *others = [each for each in schema.get("anyOf", [schema]) if each.get("type") != "null"] or [{}]
    first = {key: it for key, it in first.items() if key not in _NOTES and not key.startswith("x-")}
    is_single = "enum" in first or first.get("type") in ("string", "integer", "number", "boolean")
    return first if is_single and not others else None


class EventInterface:
    """The content of an event. Without a declared type, the JSON determines it, and the server checks it."""

    def __init__(self, definition: ExternalEventDef, struct_defs: StructDefs) -> None:
        self.definition = definition
        self._struct_defs = struct_defs

    def for_version(self, types: EventTypes | None) -> EventInterface:
        """Returns the event as a version with these types of its own reads it."""
        return EventInterface(with_own_type(self.definition, types), self._struct_defs)

    def read_content(self, data: Any, drops_unknown: bool = False) -> VariableValue:
        """Converts the content. Raises ValueMismatch and InvalidRequest."""
        is_typed = self.definition.type_information.HasField("return_type")
        if isinstance(data, WrittenFloat) and not is_typed and str(data.exact) != str(Decimal(repr(data))):
            return VariableValue(json_obj=write_json(data))  # a Decimal needs these digits (03/E-1381)
        if data is None or not is_typed:
            with mismatches_in("content"):
                return _ANY_VALUE.read(data, drops_unknown)
        declared = self.definition.type_information.return_type
        if declared.primitive_type == VariableType.TIMESTAMP and _NAIVE_TIME.fullmatch(str(data)):
            return VariableValue(str=data)  # the server knows whether the receiver demands a zone
        schema = schema_of(declared, self._struct_defs)
        expected = ExpectedValue(schema, declared, partial(struct_def_in, self._struct_defs))
        try:
            return expected.read_declared(data, drops_unknown)
        except ValueMismatch as mismatch:
            raise mismatch.inside("content") from None
        except ValueError as error:
            raise invalid_value("content", error) from error


async def fetch_workflow(connection: CallerConnection, name: str) -> WorkflowInterface:
    """Describes the latest version of a workflow. Raises ClientError."""
    return WorkflowInterface(await Catalog(connection).latest(name))


async def fetch_event(connection: CallerConnection, name: str) -> EventInterface:
    """Describes an event. Raises ClientError."""
    definition = await connection.call(connection.rpcs.GetExternalEventDef, ExternalEventDefId(name=name))
    struct_defs = await Catalog(connection).struct_defs_of([definition.type_information.return_type])
    return EventInterface(definition, struct_defs)


async def fetch_event_if_permitted(connection: CallerConnection, name: str) -> EventInterface:
    """Like `fetch_event`, but a caller that may only send events gets a description without a type."""
    try:
        return await fetch_event(connection, name)
    except NotAllowed:
        return EventInterface(ExternalEventDef(), {})


async def fetch_event_types(connection: CallerConnection, version: str) -> EventTypes | None:
    """Returns the types that the version NAME/MAJOR/REVISION gives to its events, if it has any and can be read."""
    return own_event_types(await _fetch_version(connection, version))


async def fetch_event_schemas(connection: CallerConnection, version: str) -> dict[str, Schema]:
    """Like `fetch_event_types`, for the schemas of the events by their names."""
    schemas: dict[str, Schema] = schemas_of(await _fetch_version(connection, version)).get("events", {})
    return schemas


async def _fetch_version(connection: CallerConnection, version: str) -> WfSpec:
    name, major, revision = version.split("/")
    id = WfSpecId(name=name, major_version=int(major), revision=int(revision))
    return await connection.read(connection.rpcs.GetWfSpec, id) or WfSpec()


class InterfaceCache[T]:
    """Descriptions by caller and name, so that no caller sees one without the right to read it."""

    def __init__(self, fetch: Callable[[CallerConnection, str], Awaitable[T]]) -> None:
        self._fetch = fetch
        self._entries: dict[tuple[Metadata, str], tuple[float, asyncio.Future[T]]] = {}

    async def use(self, connection: CallerConnection, name: str, attempt: Callable[[T], Awaitable[R]]) -> R:
        """Calls `attempt` with the description of `name`, and returns its result.

        A cached description may predate a deployment. If `attempt` rejects the request with it, the description is
        fetched again and `attempt` is repeated, so only a description that is newer than this call causes a rejection.
        """
        key, now = (connection.metadata, name), time.monotonic()
        began, fetched = self._entries.get(key, (0.0, None))
        if fetched is not None and now < began + CACHE_SECONDS:
            if not fetched.done():
                await asyncio.wait([fetched])
            if fetched.exception() is None:
                try:
                    return await attempt(fetched.result())
                except ValueMismatch, InvalidRequest:
                    pass  # a deployment may have changed the types; the second attempt reports the error
        began, fetched = self._entries.get(key, (0.0, None))
        # A fetch that another request has begun since this call started is recent enough to be shared.
        if fetched is None or began <= now:
            fetched = asyncio.ensure_future(self._fetch(connection, name))
            self._entries.pop(key, None)
            self._entries[key] = time.monotonic(), fetched
            if len(self._entries) > CACHED_MAX:
                del self._entries[next(iter(self._entries))]
        return await attempt(await asyncio.shield(fetched))
