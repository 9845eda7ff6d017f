"""Finds the fields of an event that a run which has got it ignores (03/E-6311).

The server does not know the versions of the runs that wait for a key. So it lists only the fields that no version has.
Its response to a start with an event lists none.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from littlehorse._runs.field_names import may_have_fields
from littlehorse._values.classes import attributes_of
from littlehorse._values.converter.json_schema import UNCHECKED, Schema
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.records import is_record_class, objects_in
from littlehorse._values.notes.senders import unknown_fields_of
from littlehorse._values.readers.schema_values import members_of, parts_at, without_wrapper
from littlehorse._values.schemas import schema_of
from littlehorse.model import CorrelatedEvent, VariableValue, WfRunId

_RUNS_MAX = 10
"""Number of runs whose versions a sender reads. Each costs a call, and a key usually has one run."""

_LISTED_MAX = 10
"""Number of fields that a sender learns about, as in the server's own list."""


class ReceivedEvent(NamedTuple):
    """A new event, and the runs that have got it."""

    name: str
    content: VariableValue
    runs: Sequence[WfRunId]

    def runs_to_inspect(self) -> Sequence[WfRunId]:
        """Returns its first runs; none if its content cannot have fields."""
        return self.runs[:_RUNS_MAX] if may_have_fields(self.content) else []


def receivers_of(event: CorrelatedEvent) -> ReceivedEvent:
    """Returns a new event with a correlation key, with the runs that have got it."""
    runs = [id.wf_run_id for id in event.external_events]
    return ReceivedEvent(event.id.external_event_def_id.name, event.content, runs)


def ignored_fields(event: ReceivedEvent, schemas: Iterable[Schema]) -> list[str]:
    """Returns the paths that the server has listed, and those that any of the schemas of the event lacks."""
    paths = unknown_fields_of(event.content)
    for schema in filter(None, schemas):
        content = without_wrapper(data_of_message(event.content), schema, schema)
        paths.extend(_unknown_paths(content, [schema], schema, "content"))
    return list(dict.fromkeys(paths))[:_LISTED_MAX]


def dropped_fields(content: object, annotation: Any, value: object) -> list[str]:
    """Returns the paths of the fields in JSON data that were lost when an annotation read it as `value`."""
    try:
        schema = _schema_of(annotation)
    except TypeError:  # the metadata of Annotated is not hashable
        schema = _schema_of.__wrapped__(annotation)
    paths = dict.fromkeys(_unknown_paths(content, [schema], schema, "content")) if "$defs" in schema else {}
    if not paths:
        return []
    # A schema has neither computed fields nor the fields of a subclass.
    records = [part for part in objects_in(value) if is_record_class(type(part))]
    kept = {name for record in records for name in (*dir(type(record)), *attributes_of(record))}
    return [path for path in paths if path.rpartition(".")[2] not in kept][:_LISTED_MAX]


@functools.lru_cache(256)
def _schema_of(annotation: Any) -> Schema:
    return schema_of(annotation, has_defaults=False)


def _unknown_paths(content: object, schemas: Sequence[Schema], root: Schema, path: str) -> Iterator[str]:
    """Yields paths without indexes and without the keys of maps."""
    if not isinstance(content, dict | list):
        return
    members = list({id(it): it for schema in schemas for it in members_of(schema, root)}.values())
    if any(it.get(UNCHECKED) for it in (*schemas, *members)) or any("type" not in it for it in members):
        return
    kind = "object" if isinstance(content, dict) else "array"
    containers = [it for it in members if it["type"] == kind]
    is_record = any("properties" in it for it in containers)
    for name, item in content.items() if isinstance(content, dict) else enumerate(content):
        inner = f"{path}.{str(name)[:100]}" if is_record else path
        if parts := [part for container in containers for part in parts_at(container, name)]:
            yield from _unknown_paths(item, parts, root, inner)
        elif is_record:
            yield inner
