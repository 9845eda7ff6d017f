"""Keeps values intact between a client's classes and those of another version of the workflow (09/E-1396)."""

from __future__ import annotations

import functools
import json
import time
from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse.client.errors import InvalidRequest
from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue, WfSpec
from littlehorse.values.converter.json_schema import Schema
from littlehorse.values.schemas import parameters_schema, schema_of
from littlehorse.values.schemas.comparison import Kind, differences
from littlehorse.values.schemas.renaming import Renaming
from littlehorse.worker.task_definition import input_name

LATEST_SECONDS = 1
"""Time for which a client relies on its comparison with the latest version."""


@functools.lru_cache(256)
def _own_inputs(workflow: Any) -> Schema:
    return parameters_schema(workflow.signature.parameters.values(), input_name)


def has_records(workflow: Any) -> bool:
    """Returns whether the parameters of a decorated workflow contain classes with fields."""
    return "$defs" in _own_inputs(workflow)


class LatestInputs:
    """The inputs of a decorated workflow, compared with those of its latest version, which may be unknown."""

    def __init__(self, workflow: Any, latest: WfSpec | None) -> None:
        self._latest, self.expires = latest, time.monotonic() + LATEST_SECONDS
        own, theirs = _own_inputs(workflow), latest and schemas_of(latest).get("inputs")
        has_other_fields = theirs and any(it.kind in (Kind.DROPPED, Kind.RENAMED) for it in differences(own, theirs))
        self._renaming = Renaming(own, theirs) if theirs and has_other_fields else None

    def adapt(self, variables: Mapping[str, VariableValue]) -> None:
        """Gives fields the version's names. Raises InvalidRequest for a value that the version would drop."""
        if (renaming := self._renaming) is None or self._latest is None:
            return
        for name, value in variables.items():
            renaming.dropped.clear()
            renaming.apply(value, *(it["properties"].get(name, {}) for it in (renaming.writer, renaming.reader)))
            if renaming.dropped:
                id = self._latest.id
                raise InvalidRequest(
                    f"Invalid value of {name}: version {id.major_version}.{id.revision} of {id.name} has no field "
                    f"{min(renaming.dropped)}, and would drop its value. Deploy this program first"
                )


def _keys(data: Any) -> Iterator[str]:
    yield from data if isinstance(data, dict) else ()
    for each in data.values() if isinstance(data, dict) else data if isinstance(data, list) else ():
        yield from _keys(each)


def _keys_in(value: VariableValue) -> Iterator[str]:
    yield from _keys(json.loads(value.json_obj or value.json_arr or "0"))
    for each in (*value.array.items, *(entry.value for entry in value.map.entries)):
        yield from _keys_in(each)


def may_have_other_names(output: VariableValue, annotation: Any) -> bool:
    """Returns whether a result lacks a field of the classes in an annotation, and has one that they do not know."""
    if annotation is Any or not (keys := set(_keys_in(output))):
        return False
    fields = {name for each in schema_of(annotation).get("$defs", {}).values() for name in each.get("properties", ())}
    return bool(keys - fields and fields - keys)


def rename_result(output: VariableValue, annotation: Any, version: WfSpec, is_declared: bool) -> None:
    """Gives the fields in the result of a version the names that an annotation has for them.

    If it `is_declared` by the workflow's function, raises SerdeException for what looks like a renaming without alias.
    """
    if not (theirs := schemas_of(version).get("result")):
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
