"""Generates the statements that recognise the values which JSON gives back unchanged.

Such a value has exactly the declared class in each of its parts. For `list[str]`, the statements are roughly:

    if not (type(value) is list): raise Unusual
    for item in value:
        if item is not None:
            if not (type(item) is str): raise Unusual

`Unusual` hands the value to the general code. So giving up is always correct, and only costs time, whereas a check that
accepts too much would lose data.

For a model, Pydantic's core schema says what is declared. If the model has validators or bounds, the statements also
let Pydantic read the JSON back, and require that it writes the same text again.

Throughout this module, `name` is the variable of the generated code that holds the value to check.

The *general code* is `passing/sending.py`, which can write any value. A *note* is the JSON text that says which fields
of the models in a part were not set (`unset_fields.py`).
"""

from __future__ import annotations

import dataclasses
import functools
import sys
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import MemberDescriptorType
from typing import Any, Literal, get_args, get_origin
from uuid import UUID

from littlehorse._values.classes import is_pydantic_model, record_fields
from littlehorse._values.compiled.source import Source
from littlehorse._values.compiled.unset_fields import items_note, record_note
from littlehorse._values.converter.as_sent import has_code, name_as_sent, reader_as_sent
from littlehorse._values.converter.reflection import container_of, field_annotations, unwrapped
from littlehorse._values.notes.constants import may_have_constants
from littlehorse._values.notes.messages import ComputedFields
from littlehorse._values.notes.records import is_record_class
from littlehorse._values.passing.unions import has_validators
from littlehorse._values.registry.standard import is_plain_zone
from littlehorse.lh_struct import is_lh_struct

CoreSchema = Mapping[str, Any]
NoteVariable = str | None
"""The name of a generated variable with the note on a part's unset fields; None if the part can have no such note."""

_DEPTH_MAX = 16
"""Nesting of generated blocks beyond which a part is left to the general code. CPython allows 20 nested loops."""

_RECORDS_MAX = 200
"""Maximum number of records that one function checks.

A class is checked once for each path that leads to it, and shared classes can have very many paths.
"""

_JSON_DEPTH_MAX = 48
"""Nesting of data under `Any` that is examined. It ends the walk through a list that contains itself."""

_JSON_WIDTH_MAX = 500_000
"""Maximum number of parts at one depth of such data. Lists that share their items can multiply at each level."""

_PLAIN_ZONE = "({0}.tzinfo is {utc} or {0}.tzinfo is None or {is_plain_zone}({0}.tzinfo))"
_CONDITIONS: dict[type, str] = {
    str: "",
    bool: "",
    int: "-0x8000000000000000 <= {0} <= 0x7FFFFFFFFFFFFFFF",
    float: "{0} - {0} == 0",
    Decimal: "{0}.is_finite()",
    UUID: "",
    date: "",
    timedelta: "",
    datetime: "not {0}.fold and " + _PLAIN_ZONE,
    time: "not {0}.fold and " + _PLAIN_ZONE,
}
"""The condition that a scalar must meet besides having its class. `x - x == 0` excludes NaN and the infinities."""

_SCALAR_SCHEMAS = {cls.__name__.lower(): cls for cls in _CONDITIONS}
_CLASSES_IN_JSON = {"str": str, "bool": bool, "int": int, "float": float, "list": list, "dict": dict}
_VALIDATOR_SCHEMAS = ("function-after", "function-before", "function-wrap")

_NEUTRAL_KEYS = frozenset((
    "type", "schema", "metadata", "ref", "cls", "model_name", "fields", "items_schema", "keys_schema", "values_schema",
    "default", "default_factory", "default_factory_takes_data", "definitions", "schema_ref", "frozen", "config",
    "computed_fields", "expected", "members", "sub_type", "microseconds_precision", "generic_origin",
))  # fmt: skip
"""The keys of core schemas with which Pydantic reads a value of the right class as it was written."""

_NEUTRAL_OPTIONS = frozenset(("title", "extra_fields_behavior", "from_attributes", "validate_by_name"))
_LOSSY_OPTIONS = frozenset(("ser_json_timedelta", "ser_json_temporal"))
_LOSSY_KEYS = ("serialization", "serialization_exclude", "serialization_exclude_if")

_METHODS = ("__new__", "__getattribute__", "model_dump", "model_validate_json")
"""The methods by which a class could change what is written or read."""


def _pydantic_zone_class() -> type | None:
    return getattr(sys.modules.get("pydantic_core"), "TzInfo", None)


def is_plain_json(data: object) -> bool:
    """Returns whether data consists of the classes that `json.loads` returns, with numbers that the server keeps."""
    level: list[Any] = [data]
    for _ in range(_JSON_DEPTH_MAX):
        below: list[Any] = []
        for part in level:
            cls = type(part)
            if cls is str or cls is bool or part is None:
                continue
            if cls is dict and set(map(type, part)) <= {str}:
                below += part.values()
            elif cls is list:
                below += part
            elif not ((cls is int and -(2**63) <= part < 2**63) or (cls is float and part - part == 0)):
                return False
            if len(below) > _JSON_WIDTH_MAX:
                return False
        if not below:
            return True
        level = below
    return False


def has_own_methods(cls: type) -> bool:
    """Returns whether a record's class overrides a method that writes or reads it, or has a registered encoding."""
    bases = [base for base in cls.__mro__[:-1] if base.__module__ not in ("pydantic.main", "typing")]
    if any(name in vars(base) for base in bases for name in _METHODS):
        return True
    return type(cls).__call__ is not type.__call__ or not is_record_class(cls)


def is_compiled_model(annotation: Any) -> bool:
    """Returns whether an annotation is a model that Pydantic's core writes and reads by itself."""
    return is_pydantic_model(annotation) and annotation.__pydantic_complete__ and not has_own_methods(annotation)


def list_schema(annotation: Any) -> tuple[CoreSchema, CoreSchema | None] | None:
    """Returns the core schema and the options with which Pydantic converts a whole list of models in one call.

    `annotation` is the class of the items. One call for each item would be slower, because a call costs as much as
    converting a small model. Returns None if the items are no models, or if a validator wraps the model.
    """
    if not is_compiled_model(annotation):
        return None
    item = annotation.__pydantic_core_schema__
    model = item["schema"] if item["type"] == "definitions" else item
    return ({"type": "list", "items_schema": item}, model.get("config")) if model["type"] == "model" else None


def _is_plain_dataclass(cls: object) -> bool:
    """Returns whether a class is a dataclass whose constructor only assigns its fields."""
    if not (isinstance(cls, type) and dataclasses.is_dataclass(cls)) or is_lh_struct(cls):
        return False
    if "__init__" not in vars(cls) or has_validators(cls) or has_own_methods(cls):
        return False
    if may_have_constants(cls):
        return False
    fields = record_fields(cls).values()
    for base in cls.__mro__[:-1]:
        is_frozen = getattr(vars(base).get("__dataclass_params__"), "frozen", False)
        if "__setattr__" in vars(base) and not is_frozen:
            return False
        members = [type(vars(base).get(field.name)) for field in fields]
        if any(hasattr(member, "__get__") and member is not MemberDescriptorType for member in members):
            return False
    return all(field.parameter and not field.metadata and field.name in field_annotations(cls) for field in fields)


def choices_of(annotation: object) -> list[Any]:
    """Returns the values of an enum or a Literal."""
    if get_origin(annotation) is Literal:
        return [choice for choice in get_args(annotation) if choice is not None]
    return list(annotation) if isinstance(annotation, type) and issubclass(annotation, Enum) else []


class Checks:
    """Appends the statements that check a value to a generated function.

    With `reads_back`, they also check that the validators of a model accept its JSON.
    """

    def __init__(
        self, source: Source, reads_back: bool, computed_fields: ComputedFields, is_between_steps: bool
    ) -> None:
        self._source = source
        self._is_between_steps = is_between_steps
        self.skipped_classes: set[str] = set()
        """The names of the models whose validators the receiver must leave out."""
        self._reads_back = reads_back
        self._computed_fields = computed_fields
        self._enclosing: list[type] = []
        self._records = 0
        self._definitions: dict[str, CoreSchema] = {}
        self._has_rules = False
        """Whether the model that is being checked has validators, bounds or options."""

    def value(self, annotation: object, name: str) -> NoteVariable:
        """Checks a value outside any model. There, None is passed whatever the annotation is."""
        check = functools.partial(self.present_value, unwrapped(annotation), name)
        return self._source.nested(f"if {name} is not None", check)

    def present_value(self, plain: Any, name: str) -> NoteVariable:
        """Checks a value that is not None, by an annotation without metadata."""
        container = container_of(plain)
        if self._source.depth > _DEPTH_MAX:
            self._source.give_up()
        elif plain is Any or plain is object:
            self._json(name)
        elif isinstance(plain, type) and plain in _CONDITIONS:
            self._scalar(plain, name)
        elif choices := choices_of(plain):
            self._choice(choices, name)
        elif container is not None and container.cls is dict and container.parts[0] is str:
            return self._entries(name, self._text, functools.partial(self.value, container.parts[1]))
        elif container is not None and container.cls is list:
            return self.items(list, name, functools.partial(self.value, container.parts[0]))
        elif is_compiled_model(plain) and not self._computed_fields.are_written(plain):
            return self.model(plain, name, needs_text=False)[1]
        elif _is_plain_dataclass(plain):
            return self._dataclass(plain, name)
        else:
            self._source.give_up()
        return None

    def model(self, cls: Any, name: str, needs_text: bool = True) -> tuple[str, NoteVariable]:
        """Checks a model, and returns the names of the variables with its JSON bytes and with its note.

        Without `needs_text`, the first name is empty unless the check itself needs the JSON.
        """
        source = self._source
        is_round_trip = not self._computed_fields.are_written(cls)
        # JSON with computed fields has more keys than the model declares, so the model may refuse to read it back.
        self._has_rules = not is_round_trip
        note = self._schema(cls.__pydantic_core_schema__, name)
        must_read_back = self._has_rules and self._reads_back
        reader = cls.__pydantic_validator__
        if self._is_between_steps and has_code(cls):
            reader = reader_as_sent(cls)
            self.skipped_classes.add(name_as_sent(cls))
        if not (needs_text or must_read_back):
            return "", note
        to_json = source.constant(cls.__pydantic_serializer__.to_json)
        text = source.assign(f"{to_json}({name}, round_trip={is_round_trip})")
        if must_read_back:
            validate = source.constant(reader.validate_json)
            copy = source.assign(f"{validate}({text}, by_alias=True, by_name=True)")
            source.require(f"{to_json}({copy}, round_trip={is_round_trip}) == {text}")
        return text, note

    # ---- Parts that look the same inside and outside a model

    def _json(self, name: str) -> None:
        self._source.require(f"type({name}) is str or {self._source.constant(is_plain_json)}({name})")

    def _text(self, name: str) -> None:
        self._scalar(str, name)

    def _scalar(self, cls: type, name: str) -> None:
        source = self._source
        conditions = [f"type({name}) is {source.constant(cls)}"]
        if _PLAIN_ZONE in _CONDITIONS[cls]:
            zone_class = source.constant(_pydantic_zone_class())
            is_plain = f"type({name}.tzinfo) is {zone_class} or {source.constant(is_plain_zone)}"
            conditions.append(_CONDITIONS[cls].format(name, utc=source.constant(UTC), is_plain_zone=is_plain))
        elif _CONDITIONS[cls]:
            conditions.append(_CONDITIONS[cls].format(name))
        source.require(" and ".join(conditions))

    def _choice(self, choices: list[object], name: str) -> None:
        source = self._source
        written = [choice.value if isinstance(choice, Enum) else choice for choice in choices]
        classes = set(map(type, choices))
        if len(classes) > 1 or set(map(type, written)) not in ({str}, {int}, {bool}):
            source.give_up()
        elif isinstance(choices[0], Enum):  # its hash is a Python function
            source.require(f"id({name}) in {source.constant(frozenset(map(id, choices)))}")
            source.constant(choices)  # keeps the members alive, so that no other object gets their ids
        else:
            allowed = source.constant(frozenset(choices))
            source.require(f"type({name}) is {source.constant(classes.pop())} and {name} in {allowed}")

    def items(self, cls: type, name: str, check_item: Callable[[str], NoteVariable]) -> NoteVariable:
        """Checks a list or a set."""
        source = self._source
        source.require(f"type({name}) is {cls.__name__}")
        item = source.variable()
        notes = source.nested(f"for {item} in {name}", functools.partial(check_item, item), collects=True)
        return notes and items_note(source, notes)

    def _entries(
        self, name: str, check_key: Callable[[str], object], check_item: Callable[[str], NoteVariable]
    ) -> NoteVariable:
        def check_entry(key: str, item: str) -> NoteVariable:
            check_key(key)
            return check_item(item)

        return self.entries(name, check_entry)

    def entries(self, name: str, check_entry: Callable[[str, str], NoteVariable]) -> NoteVariable:
        """Checks a dict.

        If its values have different notes, the note of the dict must list its keys. That is left to the general code.
        """
        source = self._source
        source.require(f"type({name}) is dict")
        key = source.variable()
        item = source.variable()
        check = functools.partial(check_entry, key, item)
        if (notes := source.nested(f"for {key}, {item} in {name}.items()", check, collects=True)) is None:
            return None
        source.require(f"len(set({notes})) < 2")
        return items_note(source, notes)

    def _enter_record(self, cls: type, name: str) -> bool:
        """Checks the class of a record, and returns whether its fields can be checked, too."""
        self._records += 1
        if cls in self._enclosing or self._records > _RECORDS_MAX:
            self._source.give_up()
            return False
        self._source.require(f"type({name}) is {self._source.constant(cls)}")
        self._enclosing.append(cls)
        return True

    def _dataclass(self, cls: type, name: str) -> NoteVariable:
        source = self._source
        if not self._enter_record(cls, name):
            return None
        fields = record_fields(cls).values()
        # An attribute that is no field would be lost in JSON. An instance with only slots can have no such attribute.
        if cls.__dictoffset__:
            source.require(f"len({name}.__dict__) == {len(fields)}")
        notes = {}
        for field in fields:
            part = source.assign(f"getattr({name}, {field.name!r})")
            notes[field.name] = self.value(field_annotations(cls)[field.name], part)
        self._enclosing.pop()
        return record_note(source, name, [], notes)

    # ---- Pydantic's core schemas

    def _schema(self, schema: CoreSchema, name: str) -> NoteVariable:
        source = self._source
        kind = schema["type"]
        self._has_rules |= any(key not in _NEUTRAL_KEYS and schema[key] is not False for key in schema)
        if source.depth > _DEPTH_MAX or any(schema.get(key) for key in _LOSSY_KEYS):
            source.give_up()
        elif kind in _SCALAR_SCHEMAS:
            self._scalar(_SCALAR_SCHEMAS[kind], name)
        elif kind == "any":
            self._json(name)
        elif kind in ("enum", "literal") and (choices := schema.get("members") or schema.get("expected")):
            self._choice(choices, name)
        else:
            return self._composite(schema, name)
        return None

    def _composite(self, schema: CoreSchema, name: str) -> NoteVariable:
        kind = schema["type"]
        check_inner = functools.partial(self._schema, schema.get("schema", {}), name)
        if kind == "definitions":
            self._definitions |= {definition["ref"]: definition for definition in schema["definitions"]}
        if kind in _VALIDATOR_SCHEMAS and self._resolved(schema["schema"])["type"] == "enum":
            # With `use_enum_values`, the field holds the member's text or number, which JSON keeps as it is.
            return self._source.nested(f"if type({name}) not in (str, int)", check_inner)
        if kind in ("default", "model-field", "definitions", *_VALIDATOR_SCHEMAS):
            return check_inner()
        if kind == "definition-ref":
            return self._schema(self._resolved(schema), name)
        if kind == "nullable":
            return self._source.nested(f"if {name} is not None", check_inner)
        if kind == "model":
            return self._model(schema, name)
        return self._union(schema, name) if kind in ("union", "tagged-union") else self._container(schema, name)

    def _container(self, schema: CoreSchema, name: str) -> NoteVariable:
        def check_of(key: str) -> Callable[[str], NoteVariable]:
            return functools.partial(self._schema, schema.get(key, {"type": "any"}))

        kind = schema["type"]
        key_kind = schema.get("keys_schema", {"type": "any"})["type"]
        if kind == "list":
            return self.items(list, name, check_of("items_schema"))
        if kind == "set" and schema.get("items_schema", {}).get("type") in _SCALAR_SCHEMAS:
            return self.items(set, name, check_of("items_schema"))
        if kind == "dict" and key_kind == "any":
            return self._entries(name, self._text, check_of("values_schema"))
        if kind == "dict" and key_kind in ("str", "int", "uuid", "date", "enum"):
            # JSON turns keys into text, in which Pydantic may not recognise a numbered member. So it must read back.
            self._has_rules |= key_kind == "enum"
            return self._entries(name, check_of("keys_schema"), check_of("values_schema"))
        self._source.give_up()
        return None

    def _model(self, schema: CoreSchema, name: str) -> NoteVariable:
        source = self._source
        cls = schema["cls"]
        options = schema.get("config", {}).keys()
        self._has_rules |= not options <= _NEUTRAL_OPTIONS
        inner = schema["schema"]
        while inner["type"] in _VALIDATOR_SCHEMAS and not schema.get("root_model"):
            self._has_rules = True
            inner = inner["schema"]
        has_fields = inner["type"] == "model-fields" and not schema.get("root_model")
        if not has_fields or cls.__private_attributes__ or options & _LOSSY_OPTIONS or has_own_methods(cls):
            source.give_up()
            return None
        if not self._enter_record(cls, name):
            return None
        fields = source.assign(f"{name}.__dict__")
        source.require(f"len({fields}) == {len(inner['fields'])} and not {name}.__pydantic_extra__")
        notes = {}
        for field_name, field in inner["fields"].items():
            notes[field_name] = self._schema(field, source.assign(f"{fields}[{field_name!r}]"))
        self._enclosing.pop()
        optional = [declared.name for declared in record_fields(cls).values() if not declared.is_required]
        return record_note(source, name, optional, notes)

    def _union(self, schema: CoreSchema, name: str) -> NoteVariable:
        """Checks a union whose members have tags, or else different classes in JSON."""
        source = self._source
        is_tagged = schema["type"] == "tagged-union" and isinstance(schema["discriminator"], (str, list))
        listed = schema["choices"].values() if isinstance(schema["choices"], dict) else schema["choices"]
        members = [self._resolved(member[0] if isinstance(member, tuple) else member) for member in listed]
        classes = [member.get("cls") if is_tagged else _CLASSES_IN_JSON.get(member["type"]) for member in members]
        is_distinct = is_tagged or len(set(classes)) == len(classes)
        if None in classes or not is_distinct or schema.get("mode", "smart") != "smart":
            source.give_up()
            return None
        source.require(f"type({name}) in {source.constant(frozenset(classes))}")
        notes = []
        for cls, member in dict(zip(classes, members, strict=True)).items():
            check = functools.partial(self._schema, member, name)
            notes.append(source.nested(f"if type({name}) is {source.constant(cls)}", check))
        return source.assign(" or ".join(filter(None, notes))) if any(notes) else None

    def _resolved(self, schema: CoreSchema) -> CoreSchema:
        return self._definitions[schema["schema_ref"]] if schema["type"] == "definition-ref" else schema
