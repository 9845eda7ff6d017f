"""Gives the fields of a value the names that a version of a workflow has for them (09/E-1396, E-1406).

The writer of a value may have another release of a class than the version that reads it. That version ignores a field
that it does not know, so the value would be lost without an error. The server's checks do not find that, because they
keep unknown fields (03/E-1242).
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import NamedTuple

from littlehorse._values.converter.json_schema import WRAPPED, Schema
from littlehorse._values.readers.schema_values import looks_wrapped
from littlehorse._values.schemas.comparison import Kind, differences
from littlehorse._values.schemas.renaming import Renaming
from littlehorse.model import TaskDefId, VariableValue, WfSpecId

DEPLOY_FIRST = "Deploy this program first"
MIGRATE_FIRST = "Migrate the run first, or leave the field at its default"


class FieldAdapter:
    """Adapts named values to the version of a workflow that will read them.

    `own` is the schema by which the values are written, and `theirs` is the version's schema, if it is known. The
    reader of a job's inputs is a task instead of a version. `advice` ends the refusal of a value that would be dropped.
    """

    def __init__(self, own: Schema, theirs: Schema | None, reader: WfSpecId | TaskDefId, advice: str) -> None:
        self._advice = advice
        self.lacks_schemas = bool(reader.name) and theirs is None
        """Whether the version is known, and has no schema for these values."""
        self._reader = (
            f"version {reader.major_version}.{reader.revision} of {reader.name}"
            if isinstance(reader, WfSpecId)
            else f"the deployed task {reader.name}"
        )
        found = differences(own, theirs) if theirs and theirs != own else ()
        has_other_fields = any(it.kind in (Kind.DROPPED, Kind.RENAMED) for it in found)
        self._schemas = (own, theirs) if theirs and has_other_fields else None

    def rename(self, values: Mapping[str, VariableValue], keeps_aliases: bool = False) -> str:
        """Gives fields the version's names. Returns the refusal of the first value that it would drop, if any.

        With `keeps_aliases`, a field keeps its name if the version accepts that name as an alias.
        """
        if self._schemas is None:
            return ""
        renaming = Renaming(*self._schemas, keeps_aliases)  # it collects what is dropped, so threads cannot share it
        for name, value in values.items():
            renaming.apply(value, *(it["properties"].get(name, {}) for it in (renaming.writer, renaming.reader)))
            if renaming.dropped:
                return (
                    f"Invalid value of {name}: {self._reader} has no field {min(renaming.dropped)}, and would drop "
                    f"its value. {self._advice}"
                )
        return ""


class VersionSchema(NamedTuple):
    """The schema by which a version reads one value; empty if it has none."""

    version: WfSpecId
    schema: Schema


def adapt_to_run(
    name: str,
    value: VariableValue,
    own: Schema,
    present: VersionSchema,
    latest: VersionSchema,
    migrates: bool,
    deployed: Schema | None = None,
) -> str:
    """Gives a value for an existing run the field names of its `present` version. Returns the refusal, if any.

    `own` is the schema of the value's class. Plain data and unrelated classes are taken to have the field names of the
    latest release: those of a task's `deployed` schema, or else of the `latest` version.

    A run that `migrates` keeps the fields that only the latest version has. The others still get the present names,
    because the server checks the value by the present version, and would add the old fields with their defaults.
    """
    if not any(have_common_class(own, it.schema) for it in (present, latest)):
        own = deployed or latest.schema
    # A class is written without the wrapper of a union, which the server adds later.
    is_wrapped = present.schema.get(WRAPPED) and looks_wrapped(value)

    def rename(target: VariableValue, reader: VersionSchema) -> str:
        ours, theirs = (as_property(it | {WRAPPED: is_wrapped}, name) for it in (own, reader.schema))
        advice = DEPLOY_FIRST if reader.version == latest.version else MIGRATE_FIRST
        return FieldAdapter(ours, theirs, reader.version, advice).rename({name: target})

    if not migrates:
        return rename(value, present)
    refusal = rename(copy.deepcopy(value), latest)
    rename(value, present)
    return refusal


def may_have_fields(value: VariableValue) -> bool:
    """Returns whether a value is of a type that can contain records as JSON."""
    return value.WhichOneof("value") in ("json_obj", "json_arr", "array", "map")


def have_common_class(first: Schema, second: Schema) -> bool:
    """Returns whether two schemas have the name of a class in common."""
    return not first.get("$defs", {}).keys().isdisjoint(second.get("$defs", ()))


def as_property(schema: Schema, name: str) -> Schema:
    """Returns the schema of an object that has one value under a name."""
    return {"type": "object", "properties": {name: schema}, "$defs": schema.get("$defs", {})}
