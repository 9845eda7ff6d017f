"""Describes the dependencies of an agent to the server, and fits its output to its parent (11/E-6610, E-6611).

Each run of an agent executes the newest code, so its WfSpec cannot describe its output. Instead, the server gives a
child run the schema that its parent expects, and the worker compares that with its own.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import cached_property
from typing import Any

from pydantic import PydanticUserError, create_model

from littlehorse._values.converter.json_schema import LAX, Schema
from littlehorse._values.notes.format import notes_of
from littlehorse._values.passing.sending import send_for_display
from littlehorse._values.schemas import resolved, schema_of
from littlehorse._values.schemas.comparison import Difference, Kind, differences
from littlehorse._values.schemas.renaming import Renaming
from littlehorse.model import VariableValue


class UnfitOutput(ValueError):
    """The run that awaits an agent would misread its output."""


def input_schema(deps_type: Any) -> Schema | None:
    """Returns the schema of the inputs; None if the dependencies have no records.

    It has no defaults, because Pydantic must see which fields were given.
    """
    try:  # as the field of a model, even a dataclass is described as Pydantic reads it
        model = create_model("_Inputs", deps=(deps_type, ...))
    except PydanticUserError:
        return None
    whole = schema_of(model, has_defaults=False, is_stored=True)
    records = {name: each for name, each in whole.get("$defs", {}).items() if name != model.__name__}
    if not records:
        return None
    lax = {name: {LAX: True} | each for name, each in records.items()}
    return {"type": "object", "properties": resolved(whole, whole)["properties"], "required": [], "$defs": lax}


def has_records(annotation: object) -> bool:
    """Returns whether a type has fields that a release can rename."""
    return "$defs" in schema_of(annotation, has_defaults=False)


class ExpectedOutput:
    """The output of an agent, compared with the JSON Schema that its parent expects. That text may be empty."""

    def __init__(self, annotation: object, expected: str) -> None:
        self._annotation = annotation
        self._expected: Schema = json.loads(expected or "{}")

    @cached_property
    def _own(self) -> Schema:
        return schema_of(self._annotation, has_defaults=False, is_stored=True)

    @cached_property
    def _differences(self) -> list[Difference]:
        return differences(self._own, self._expected) if "$defs" in self._expected else []

    def require_fit(self) -> None:
        """Raises UnfitOutput if a field may have been renamed without an alias."""
        if not self._differences:
            return
        from littlehorse.durable.deploying.check.boundaries import may_be_misread  # takes long to import

        if may_be_misread(self._differences):
            found = (each for each in self._differences if each.kind is not Kind.RENAMED)
            raise UnfitOutput(
                "The run that awaits this agent would misread its output: "
                f"{'; '.join(each.sentence('output', 'the agent', 'that run') for each in found)}. Give a renamed "
                "field its old name as an alias, and rescue this run"
            )

    def renamed(self, output: object, keeps_notes: bool) -> VariableValue | None:
        """Returns an output with the parent's names, or None if those are its own. Raises UnfitOutput."""
        if all(each.kind is not Kind.RENAMED for each in self._differences):
            return None
        value = send_for_display(output)
        if not (value.json_obj or value.json_arr):  # a member of a union that has no fields
            return None
        own_names = set(_keys_in(json_of(value)))
        Renaming(self._own, self._expected).apply(value, self._own, self._expected)
        for name in own_names.difference(_keys_in(json_of(value))) if keeps_notes else ():
            if json.dumps(name).encode() in notes_of(value):
                raise UnfitOutput(f"The field {name} cannot be renamed beside a binary file. Restore its old name")
        return value


def json_of(value: VariableValue) -> object:
    """Returns the data of a record or a list."""
    return json.loads(value.json_obj or value.json_arr)


def _keys_in(data: object) -> Iterator[str]:
    if isinstance(data, dict):
        yield from data
    for part in data.values() if isinstance(data, dict) else data if isinstance(data, list) else ():
        yield from _keys_in(part)
