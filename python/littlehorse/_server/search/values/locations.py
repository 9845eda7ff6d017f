"""Finds where each version of a workflow stores a variable or field that a filter or a row names (07/E-6321).

A search reads a run as the version that declares the name would: under the name that the run's own version has for the
field, under an alias, or else as its default.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from littlehorse._runs.search.declared import DeclaredValue, members_at
from littlehorse._values.converter.json_schema import ALIASES, Schema
from littlehorse._values.schemas.comparison import paired_fields

ABSENT = object()
"""Stands for the default of a field that has none."""


@dataclass(frozen=True, slots=True)
class Step:
    """One level of a path: the variable, or a field."""

    names: tuple[str, ...]
    """The names under which a run may have it. The first one that is present counts."""
    default: object = ABSENT
    """The JSON that stands for it if the run has none of them."""


@dataclass(frozen=True, slots=True)
class Location:
    """Where the runs of one version have a value."""

    variable: Step
    fields: tuple[Step, ...]
    is_wrapped: bool
    """Whether the variable is a union that is stored as `{"value": ...}`."""
    own_name: str | None
    """The name that filters have for the value in this version; None if the version does not declare it."""

    def after_removal(self) -> Location:
        """Returns the location in a version that has removed the value. Only a variable outlives a migration."""
        fields = tuple(Step(()) for _ in self.fields)
        return replace(self, variable=Step(self.variable.names), fields=fields)


def own_location(declared: DeclaredValue) -> Location:
    """Returns the location of a value in the version that declares it."""
    return locate(declared, {declared.variable: declared}, [])


def locate(declared: DeclaredValue, values: Mapping[str, DeclaredValue], later: Iterable[DeclaredValue]) -> Location:
    """Returns the location of a value in the version with these `values`.

    `later` has the same value as the versions in between declare it. They may know names that have since been dropped.
    """
    variable, own_keys = _counterpart(declared, values)
    for between in later:
        if variable is not None and len(own_keys) == len(declared.keys):
            break
        other_variable, other_keys = _counterpart(between, values)
        if other_variable is not None and (variable is None or len(other_keys) > len(own_keys)):
            variable, own_keys = other_variable, other_keys
    fields = []
    for depth, key in enumerate(declared.keys):
        field = next((record[key] for record in _records(declared.schema, declared.keys[:depth]) if key in record), {})
        is_known = variable is not None and depth <= len(own_keys)
        own_records = _records(variable.schema, own_keys[:depth]) if variable and is_known else []
        # A name that the version has given to another field must not be taken for this one.
        free = (name for name in (key, *_aliases(field)) if not any(name in record for record in own_records))
        names = dict.fromkeys([*own_keys[depth : depth + 1], *free])
        fields.append(Step(tuple(names), field.get("default", ABSENT)))
    is_declared = variable is not None and len(own_keys) == len(declared.keys)
    return Location(
        Step((declared.variable if variable is None else variable.variable,), declared.schema.get("default", ABSENT)),
        tuple(fields),
        (variable or declared).is_wrapped,
        ".".join([variable.variable, *own_keys]) if variable and is_declared else None,
    )


def has_alias(declared: DeclaredValue, name: str) -> bool:
    """Returns whether a filter names a field with aliases, as `claim.filed_at` does for `claim.filedAt`."""
    variable, *keys = name.split(".")
    if variable != declared.variable or len(keys) != len(declared.keys):
        return False
    for depth, (key, stored) in enumerate(zip(keys, declared.keys, strict=True)):
        fields = (record.get(stored, {}) for record in _records(declared.schema, declared.keys[:depth]))
        if key != stored and not any(key in _aliases(field) for field in fields):
            return False
    return True


def _counterpart(
    declared: DeclaredValue, values: Mapping[str, DeclaredValue]
) -> tuple[DeclaredValue | None, tuple[str, ...]]:
    """Returns a version's variable for a value, and its names for as many fields of the path as it has."""
    names = {declared.variable, *_aliases(declared.schema)}
    variables = (value for value in values.values() if not value.keys)
    renamed = (value for value in variables if not names.isdisjoint([value.variable, *_aliases(value.schema)]))
    variable = values.get(declared.variable) or next(renamed, None)
    if variable is None or variable.schema == declared.schema:
        return variable, declared.keys if variable else ()
    own_keys: tuple[str, ...] = ()
    for depth, key in enumerate(declared.keys):
        writers = members_at(variable.schema, own_keys)
        readers = [member for member in members_at(declared.schema, declared.keys[:depth]) if "properties" in member]
        if not readers or not writers or any("properties" not in writer for writer in writers):
            own_keys += (key,)  # a dict, or a value without a schema, has no other names
            continue
        pairs = (pair for writer in writers for reader in readers for pair in paired_fields(writer, reader).items())
        own_key = next((written for written, read in pairs if read == key), None)
        if own_key is None:
            break
        own_keys += (own_key,)
    return variable, own_keys


def _records(root: Schema, keys: tuple[str, ...]) -> list[dict[str, Schema]]:
    """Returns the fields of each record at a path."""
    return [member["properties"] for member in members_at(root, keys) if "properties" in member]


def _aliases(field: Schema) -> list[str]:
    return [path[0] for path in field.get(ALIASES, ()) if len(path) == 1]
