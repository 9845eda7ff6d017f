"""Describes the variables and fields of a WfSpec that a filter can name, with their types."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from littlehorse._definitions.searchable_fields import SearchableField, searchable_fields
from littlehorse._definitions.spec_extensions import PYTHON_RULES
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.search.kinds import KINDS_BY_NAME, NUMBERS, Kind
from littlehorse._values.converter.json_schema import FORMAT_BOUNDS, UNCHECKED, WRAPPED, Schema
from littlehorse._values.schemas.comparison import members_of
from littlehorse._values.schemas.fields import field_schemas, without_lists
from littlehorse.model import ThreadVarDef, VariableType, WfSpec

_KINDS_OF_TYPES: dict[int | None, Kind] = {
    VariableType.INT: Kind.NUMBER,
    VariableType.DOUBLE: Kind.NUMBER,
    VariableType.BOOL: Kind.BOOLEAN,
    VariableType.TIMESTAMP: Kind.TIME,
}
_KINDS_OF_CONSTANTS = {bool: Kind.BOOLEAN, int: Kind.NUMBER, float: Kind.NUMBER, str: Kind.TEXT}


@dataclass(frozen=True, slots=True)
class DeclaredValue:
    """A variable of the entrypoint thread, or a searchable field of such a variable."""

    definition: ThreadVarDef
    keys: tuple[str, ...]
    """The path of the field; empty for the whole variable."""
    schema: Schema
    """The schema of the whole variable; empty if it has none."""
    kind: Kind
    """For a list, the kind of its items."""
    is_python: bool
    is_kind_certain: bool
    """False if runs may also have values of other kinds."""

    @property
    def variable(self) -> str:
        """The name of the variable."""
        return self.definition.var_def.name

    @property
    def name(self) -> str:
        """The name that filters use."""
        return ".".join([self.variable, *self.keys])

    @property
    def index_name(self) -> str:
        """The name that the index uses."""
        return SearchableField(self.variable, self.keys).index_name if self.keys else self.variable

    @property
    def is_searchable(self) -> bool:
        """Whether the workflow declares it as searchable."""
        return bool(self.keys) or self.definition.searchable

    @property
    def is_list(self) -> bool:
        """Whether it is a whole variable that is declared as a list."""
        is_native = self.definition.var_def.type_def.HasField("inline_array_def")
        return not self.keys and (is_native or primitive_type_of(self.definition) == VariableType.JSON_ARR)

    @property
    def is_in_list(self) -> bool:
        """Whether it is a field that is a list, or is inside one, so that a row shows a list for it."""
        containers = [self.schema]
        for key in self.keys:
            members = [member for container in containers for member in members_of(container, self.schema)]
            if any(member.get("type") == "array" for member in members):
                return True
            containers = [member["properties"][key] for member in members if key in member.get("properties", ())]
        return any(it.get("type") == "array" for container in containers for it in members_of(container, self.schema))

    @property
    def allows_null(self) -> bool:
        """Whether a Python workflow declares it, or a record around it, as optional, or without a type."""
        members = list(without_lists(self.schema, self.schema))
        for key in self.keys:
            if {"const": None} in members:
                return True
            members = field_schemas(members, key, self.schema)
        return self.is_python and any(it == {"const": None} or not it.keys() & {"type", "const"} for it in members)

    @property
    def allows_naive_times(self) -> bool:
        """Whether it is a time of a Python workflow whose annotation demands no zone."""
        bounds = [member.get(FORMAT_BOUNDS, {}) for member in members_at(self.schema, self.keys)]
        return self.is_python and self.kind is Kind.TIME and not all(bound.get("hasZone") for bound in bounds)

    @property
    def is_wrapped(self) -> bool:
        """Whether the variable is a union that is stored as `{"value": ...}`."""
        return bool(self.schema.get(WRAPPED))


def declared_values(wf_spec: WfSpec) -> dict[str, DeclaredValue]:
    """Returns the variables and the searchable fields by the names that filters use."""
    thread = wf_spec.thread_specs.get(wf_spec.entrypoint_thread_name)
    definitions = {variable.var_def.name: variable for variable in thread.variable_defs} if thread else {}
    schemas = dict(_variable_schemas(wf_spec))
    is_python = PYTHON_RULES in wf_spec.thread_specs
    paths = {name: SearchableField(name, ()) for name in definitions} | searchable_fields(wf_spec)
    declared = {}
    for name, (variable, keys) in paths.items():
        definition = definitions[variable]
        schema = schemas.get(variable, {})
        kind = kind_at(schema, keys) or _KINDS_OF_TYPES.get(primitive_type_of(definition), Kind.UNKNOWN)
        # The compiler only guesses the type of a local variable without a schema.
        is_certain = bool(schema) or not is_python
        declared[name] = DeclaredValue(definition, keys, schema, kind, is_python, is_certain)
    return declared


def primitive_type_of(variable: ThreadVarDef) -> int | None:
    """Returns the type of a variable, if that is a primitive type."""
    defined = variable.var_def.type_def
    return defined.primitive_type if defined.WhichOneof("defined_type") == "primitive_type" else None


def kind_at(root: Schema, keys: Sequence[str]) -> Kind:
    """Returns the kind of the values at a path in a schema. A list stands for its items."""
    kinds = set(map(_kind_of, members_at(root, keys)))
    if kinds == set(NUMBERS):
        return Kind.NUMBER
    return kinds.pop() if len(kinds) == 1 else Kind.UNKNOWN


def choices_at(root: Schema, keys: Sequence[str]) -> set[str] | None:
    """Returns the texts of the enum or `Literal` at a path in a schema; None if other values may be stored there."""
    members = members_at(root, keys)
    if not all(isinstance(member.get("const"), str) for member in members):
        return None
    if f'"{UNCHECKED}": true' in json.dumps(root):  # a validator or `_missing_` at any level may accept more
        return None
    return {member["const"] for member in members}


def members_at(root: Schema, keys: Sequence[str]) -> list[Schema]:
    """Returns the alternatives at a path in a schema, except null."""
    members = list(without_lists(root, root))
    for key in keys:
        members = field_schemas(members, key, root)
    return [member for member in members if member != {"const": None}]


def _kind_of(member: Schema) -> Kind:
    if "const" in member:
        return _KINDS_OF_CONSTANTS.get(type(member["const"]), Kind.UNKNOWN)
    if member.get("type") == "integer":
        return Kind.NUMBER
    return KINDS_BY_NAME.get(member.get("format") or member.get("type", ""), Kind.UNKNOWN)


def _variable_schemas(wf_spec: WfSpec) -> Iterator[tuple[str, Schema]]:
    schemas = schemas_of(wf_spec)
    yield from schemas.get("variables", {}).items()
    inputs = schemas.get("inputs", {})
    for name, schema in inputs.get("properties", {}).items():
        yield name, schema | {"$defs": inputs.get("$defs", {})}
