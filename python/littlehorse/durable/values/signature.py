"""Describes the parameters and the result of a workflow as JSON Schemas, for callers that cannot import its classes.

The contract has only JSON_OBJ for a dataclass, and only STR for a Decimal or a date. The signature is a JSON object:

| Key | Value |
|---|---|
| `inputs` | the schema of an object with the parameters, with its own `$defs` |
| `result` | the schema of the result, with its own `$defs` |
| `wrapped` | the parameters, and `return`, whose values are inside `{"value": ...}` in the contract |
"""

from __future__ import annotations

import collections.abc as abc
import dataclasses
import json
import re
import types
import typing
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from typing import Any, get_args, get_origin
from uuid import UUID

from littlehorse.values.converter import codec_for, json_text
from littlehorse.values.converter.codec_builder import hints_of
from littlehorse.values.converter.json_schema import ALIASES, INTEGER, Schema, key_schema, record_schema, text_schema
from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.converter.unions import UnionCodec
from littlehorse.values.passing.annotations import known_fields
from littlehorse.values.passing.passage import is_checked
from littlehorse.values.passing.types import ANY

RESULT = "return"
"""The name of the result in `wrapped`. No parameter can have it."""

_FORMATS = {
    bytes: "byte",
    date: "date",
    datetime: "date-time",
    Decimal: "decimal",
    time: "time-of-day",
    timedelta: "day-duration",
    UUID: "uuid",
}
_SINGLE: dict[Any, Schema] = {
    None: {"type": "null"},
    types.NoneType: {"type": "null"},
    bool: {"type": "boolean"},
    int: INTEGER,
    float: {"type": "number"},
    str: {"type": "string"},
    **{cls: text_schema(format) for cls, format in _FORMATS.items()},
}
_RESULTS: dict[Any, Schema] = _SINGLE | {
    datetime: {"type": "string", "description": "ISO 8601, with an offset if the datetime has a time zone"},
    Decimal: {"type": "string", "format": "decimal"},
}
_LISTS = (list, tuple, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
_SETS = (set, frozenset, abc.Set, abc.MutableSet)
_DICTS = (dict, abc.Mapping, abc.MutableMapping)
_QUALIFIERS = (typing.Annotated, typing.Final, typing.Required, typing.NotRequired)
_NUMBER_BOUNDS = {"ge": "minimum", "gt": "exclusiveMinimum", "le": "maximum", "lt": "exclusiveMaximum"}
_BOUNDS = {
    "integer": _NUMBER_BOUNDS,
    "number": _NUMBER_BOUNDS,
    "string": {"min_length": "minLength", "max_length": "maxLength"},
    "array": {"min_length": "minItems", "max_length": "maxItems"},
}
"""Keywords for the constraints of pydantic's fields, by type."""
_NO_DEFAULT = dataclasses.MISSING


def signature_text(parameters: abc.Mapping[str, Any], result: Any) -> str:
    """Returns the signature for the annotations of the inputs, by name, and that of the result."""
    inputs, outputs = _SchemaBuilder(_SINGLE), _SchemaBuilder(_RESULTS)
    properties = {name: inputs.schema(annotation) for name, annotation in parameters.items()}
    # The compiler does not check the annotation of a function that never returns.
    result_schema = outputs.schema(result) if result is None or is_checked(result) else {}
    signature = {
        "inputs": {"properties": properties, "$defs": inputs.definitions},
        "result": {**result_schema, "$defs": outputs.definitions},
        "wrapped": [name for name, each in {**parameters, RESULT: result}.items() if _is_wrapped(each)],
    }
    return json.dumps(signature, separators=(",", ":"))


def _is_wrapped(annotation: Any) -> bool:
    codec = codec_for(annotation) if is_checked(annotation) else None
    return isinstance(codec, UnionCodec) and not codec.stands_alone


class _SchemaBuilder:
    """Builds schemas that share their `definitions`. A type whose stored form is not known accepts any value."""

    def __init__(self, single: dict[Any, Schema]) -> None:
        self.definitions: dict[str, Schema] = {}
        self._single = single
        self._names: dict[type, str] = {}

    def schema(self, annotation: Any) -> Schema:
        """Returns the schema of an annotation."""
        origin, arguments = get_origin(annotation), get_args(annotation)
        kind = origin or annotation
        if origin in _QUALIFIERS:
            return self.schema(arguments[0])
        if isinstance(annotation, typing.NewType):
            return self.schema(annotation.__supertype__)
        if type(annotation).__name__ == "TypeAliasType":
            return self.schema(annotation.__value__)
        if origin is typing.Literal:
            return {"enum": [each.value if isinstance(each, Enum) else each for each in arguments]}
        if origin in (typing.Union, types.UnionType):
            return {"anyOf": [self.schema(each) for each in arguments]}
        if kind in _DICTS:
            key, item = (self.schema(each) for each in arguments or (str, Any))
            return {"type": "object", "propertyNames": key_schema(key), "additionalProperties": item}
        if kind is tuple and arguments and arguments[-1] is not Ellipsis:
            return self._row(arguments)
        if kind in _LISTS or kind in _SETS:
            schema: Schema = {"type": "array", "items": self.schema(arguments[0] if arguments else Any)}
            return {**schema, "uniqueItems": True} if kind in _SETS else schema
        if annotation is None or (isinstance(annotation, type) and origin is None):
            return dict(self._single[annotation]) if annotation in self._single else self._class(annotation)
        return {}

    def _row(self, annotations: abc.Sequence[Any]) -> Schema:
        items = [self.schema(each) for each in annotations]
        return {"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}

    def _class(self, cls: Any) -> Schema:
        if issubclass(cls, Enum):
            return dict(INTEGER) if issubclass(cls, Flag) else {"enum": [member.value for member in cls]}
        is_row = issubclass(cls, tuple) and hasattr(cls, "_fields")
        is_model = is_pydantic_model(cls) and not cls.__pydantic_root_model__
        if not (is_row or is_model or typing.is_typeddict(cls) or dataclasses.is_dataclass(cls)):
            return {}
        if cls not in self._names:
            name = re.sub("[^A-Za-z0-9_]", "_", cls.__name__)
            name = self._names[cls] = f"{name}-{len(self._names)}" if name in self.definitions else name
            self.definitions[name] = {}  # the class may contain itself
            hints = hints_of(cls)
            schema = self._row([hints.get(each, Any) for each in cls._fields]) if is_row else self._record(cls, hints)
            self.definitions[name] = {"title": cls.__name__, **schema}
        return {"$ref": f"#/$defs/{self._names[cls]}"}

    def _record(self, cls: Any, hints: dict[str, Any]) -> Schema:
        """A field is optional only if its default is a constant: no code of the class runs when a run starts."""
        if typing.is_typeddict(cls):
            # `__required_keys__` misses qualifiers in annotations that are strings.
            required = [
                name
                for name, hint in hints.items()
                if get_origin(hint) is typing.Required
                or (name in cls.__required_keys__ and get_origin(hint) is not typing.NotRequired)
            ]
            return record_schema({name: self.schema(each) for name, each in hints.items()}, required)
        if is_pydantic_model(cls):
            properties = {name: self._model_field(cls, name, hints[name]) for name in cls.model_fields}
        else:
            properties = {
                field.name: self.schema(hints[field.name])
                | (_default(field.default, field.default_factory) if field.init else {})
                for field in dataclasses.fields(cls)
            }
        return record_schema(properties, (name for name, schema in properties.items() if "default" not in schema))

    def _model_field(self, cls: Any, name: str, annotation: Any) -> Schema:
        field = cls.model_fields[name]
        schema = {} if known_fields(cls).get(name, ANY) == ANY else self.schema(annotation)
        for part in schema.get("anyOf", [schema]):
            for attribute, keyword in _BOUNDS.get(part.get("type"), {}).items():
                for constraint in field.metadata:
                    if type(bound := getattr(constraint, attribute, None)) in (int, float):
                        part[keyword] = bound
        if field.description:
            schema["description"] = field.description
        if (aliases := _alias_paths(field.validation_alias)) not in ([], [[name]]):
            schema[ALIASES] = aliases
        has_value = not field.is_required() and field.default_factory is None
        return schema | _default(field.default if has_value else _NO_DEFAULT, field.default_factory)


def _alias_paths(alias: Any) -> list[list[str | int]]:
    """Returns the paths of a name, an AliasPath or AliasChoices of pydantic."""
    choices = [] if alias is None else getattr(alias, "choices", [alias])
    return [[each] if isinstance(each, str) else list(each.path) for each in choices]


def _default(value: Any, factory: Any) -> Schema:
    """Returns the keyword `default`, or nothing if each instance may have another one."""
    if factory in (list, dict, set, frozenset, tuple):
        value = factory()
    if value is _NO_DEFAULT:
        return {}
    try:
        return {"default": json.loads(json_text(value))}
    except (TypeError, ValueError, RecursionError):  # e.g. an infinity: callers must give the field
        return {}
