"""Finds the `Type` (`types.py`) of an annotation, of the fields of a class, and of a constant."""

from __future__ import annotations

import collections.abc as abc
import dataclasses
import functools
import inspect
import operator
import types
import typing
from datetime import datetime
from enum import Enum
from typing import Any, get_args, get_origin

from littlehorse._values.classes import (
    is_named_tuple,
    is_pydantic_model,
    is_root_model,
    is_typeddict,
    record_fields,
    validated_fields,
)
from littlehorse._values.converter import UnsupportedAnnotation, codec_for
from littlehorse._values.converter.json_values import TEXT_WRITERS
from littlehorse._values.converter.reflection import container_of, hints_of, is_alias, is_union, row_of, unqualified
from littlehorse._values.notes.annotations import AnyArgument
from littlehorse._values.passing.conditions import has_validators, storable_conditions
from littlehorse._values.passing.types import (
    ANY,
    BOOL,
    FLOAT,
    INT,
    JSON,
    NONE,
    STR,
    Kind,
    Type,
    container,
    has_kind,
    is_plain,
    join,
)
from littlehorse._values.passing.unions import require_distinct_members
from littlehorse.lh_struct import is_lh_struct

TEXT_CLASSES = (datetime, *TEXT_WRITERS, bytes)

_SINGLE: dict[Any, Type] = {None: NONE, types.NoneType: NONE, bool: BOOL, int: INT, float: FLOAT, str: STR}
_SINGLE |= {cls: Type(Kind.TEXT, cls=cls) for cls in TEXT_CLASSES}
_COLLECTIONS: dict[Any, Kind] = {
    list: Kind.LIST,
    set: Kind.SET,
    frozenset: Kind.FROZENSET,
    tuple: Kind.TUPLE,
    dict: Kind.DICT,
}


def type_of(annotation: Any, enclosing: tuple[type, ...] = ()) -> Type:
    """Returns the type of an annotation. Raises UnsupportedAnnotation."""
    annotation = unqualified(annotation)
    origin, arguments = get_origin(annotation), get_args(annotation)
    if annotation is Any or annotation is object:
        return JSON
    if origin is typing.Annotated:
        return type_of(arguments[0], enclosing)
    if is_alias(annotation):
        codec_for(annotation)  # refuses an alias that contains itself
        return type_of(annotation.__value__, enclosing)
    if origin is typing.Literal:
        return _union([type_of_value(each) for each in arguments])
    if is_union(annotation):
        return _union([type_of(each, enclosing) for each in arguments])
    if found := container_of(annotation):
        first, *others = (type_of(each, enclosing) for each in found.parts)
        kind = Kind.ROW if found.is_row else _COLLECTIONS[found.cls]
        return container(kind, STR if kind is Kind.DICT and first == JSON else first, *others)
    if annotation is None or (isinstance(annotation, type) and origin is None):
        return _SINGLE.get(annotation) or _of_class(annotation, enclosing)
    raise UnsupportedAnnotation(f"a workflow cannot store values of the type {annotation}")


def has_plain_type(annotation: object) -> bool:
    """Returns whether `type_of` knows an annotation. Only a worker can read the values of any other one."""
    try:
        type_of(annotation)
    except UnsupportedAnnotation:
        return False
    return True


def is_optional(annotation: object) -> bool:
    """Returns whether an annotation explicitly allows None, so that passing None differs from omitting the value."""
    if has_plain_type(annotation):
        return type_of(annotation).is_optional
    plain = unqualified(annotation)
    if get_origin(plain) is typing.Annotated or is_alias(plain):
        return is_optional(plain.__value__ if is_alias(plain) else plain.__origin__)
    return plain is AnyArgument or (is_union(plain) and types.NoneType in get_args(plain))


def _union(members: list[Type]) -> Type:
    joined = join(*members)
    present = tuple(member for member in members if member != NONE)
    if is_plain(joined) or len(set(present)) == 1:
        return joined
    return Type(Kind.UNION, present, is_optional=NONE in members)


def _of_class(cls: Any, enclosing: tuple[type, ...]) -> Type:
    if issubclass(cls, Enum):
        codec_for(cls)
        return Type(Kind.ENUM, cls=cls)
    if is_typeddict(cls):
        fields = () if cls in enclosing else hints_of(cls).values()
        if not all(is_plain(type_of(each, (*enclosing, cls))) for each in fields):
            raise UnsupportedAnnotation(f"the TypedDict {cls.__name__} has values that are not JSON: use a dataclass")
        return container(Kind.DICT, STR, JSON)
    if is_named_tuple(cls) and cls not in enclosing:
        return Type(Kind.ROW, tuple(type_of(each, (*enclosing, cls)) for each in row_of(cls).values()), cls)
    if is_lh_struct(cls):
        return Type(Kind.ANY, cls=cls)
    if is_root_model(cls):
        codec_for(cls)  # refuses one that is neither a list nor an object
        return Type(Kind.ANY, cls=cls)
    if is_pydantic_model(cls) or dataclasses.is_dataclass(cls):
        require_distinct_members(cls)
        return Type(Kind.RECORD, cls=cls)
    instead = "a dataclass or a pydantic model"
    if issubclass(cls, (dict, abc.MutableSequence)):
        instead = "a plain dict, with get() or setdefault()" if issubclass(cls, dict) else "a plain list"
    raise UnsupportedAnnotation(f"a workflow cannot store values of the class {cls.__qualname__}: use {instead}")


@functools.lru_cache(maxsize=1024)
def fields_of(cls: Any) -> dict[str, Type]:
    """Returns the types of a record's fields by name. Raises UnsupportedAnnotation.

    A field of a Pydantic model is ANY if only the model itself can read the field's JSON.
    """
    codec_for(cls)
    hints = hints_of(cls)
    if not is_pydantic_model(cls):
        return {name: type_of(hints[name]) for name in record_fields(cls)}
    decorators, config = cls.__pydantic_decorators__, cls.model_config
    options = ("serialize_by_alias", "use_enum_values", "json_encoders", "ser_json_timedelta", "ser_json_temporal")
    has_own_encoding = decorators.field_serializers or decorators.model_serializers or any(map(config.get, options))
    return {
        name: ANY if has_own_encoding or field.is_excluded else _model_field(hints[name])
        for name, field in validated_fields(cls).items()
    }


def _model_field(annotation: object) -> Type:
    # The JSON of such a field depends on a serializer or on the model's options, so only the model can read it.
    if any(mark in repr(annotation) for mark in ("Serializer", "bytes", "timedelta")):
        return ANY
    try:
        type = type_of(annotation)
        if has_kind(type, Kind.UNION):
            codec_for(annotation)  # refuses a union whose members only pydantic can tell apart
        return type
    except UnsupportedAnnotation:
        return ANY


def classes_in(*types: Type) -> set[Any]:
    """Returns the classes of the records that values of these types can hold, at any depth."""
    found, pending = set(), list(types)
    while pending:
        type = pending.pop()
        pending += type.args
        if type.kind is Kind.RECORD and type.cls not in found and (fields := known_fields(type.cls)):
            found.add(type.cls)
            pending += fields.values()
    return found


def known_fields(cls: object) -> dict[str, Type]:
    """Returns `fields_of` a record; no fields if any is unsupported, so that the record is only passed as a whole."""
    try:
        return fields_of(cls)
    except UnsupportedAnnotation:
        return {}


def type_of_value(value: Any) -> Type:
    """Returns the type of a value. Raises UnsupportedAnnotation."""
    cls = type(value)
    if cls is tuple and len(value) <= 16:  # longer tuples are tables, whose positions have no meaning
        return container(Kind.ROW, *map(_type_of_item, value))
    if cls is dict:
        return container(Kind.DICT, join(*map(_type_of_item, value)), join(*map(_type_of_item, value.values())))
    if cls in _COLLECTIONS:
        return container(_COLLECTIONS[cls], join(*map(_type_of_item, value)))
    return type_of(cls) if cls is not object else _of_class(cls, ())


def _type_of_item(value: object) -> Type:
    return ANY if isinstance(value, type) else type_of_value(value)


def annotation_of(type: Type) -> Any:
    """Returns an annotation for a type that `type_of` has returned."""
    if type.cls is not None:
        return type.cls
    arguments = tuple(map(annotation_of, type.args))
    if type.kind is Kind.UNION:
        return functools.reduce(operator.or_, arguments)
    cls = class_of(type)
    if cls is None:
        return Any
    return cls[(*arguments, ...) if type.kind is Kind.TUPLE else arguments] if arguments else cls


_CLASSES: dict[Kind, Any] = {kind: cls for cls, kind in _COLLECTIONS.items()}
_CLASSES |= {Kind.ROW: tuple, Kind.BOOL: bool, Kind.INT: int, Kind.FLOAT: float, Kind.STR: str}


def class_of(type: Type) -> Any:
    """Returns the class of a type's values other than None; None if they have no single class."""
    return type.cls or _CLASSES.get(type.kind)


def _contains_itself(alias: Any) -> bool:
    parts, seen = [alias.__value__], set()
    for part in parts:  # the list grows
        parts += get_args(part)
        if is_alias(part) and part not in seen:
            seen.add(part)
            parts.append(part.__value__)
    return alias in seen


def plain_annotation(annotation: Any, known: dict[Any, Any], keeps_bounds: bool = False) -> Any:
    """Returns an annotation without the metadata, NewTypes and aliases that conversions ignore.

    These parts may hold objects that a run cannot store. With `keeps_bounds`, the conditions in `Annotated` are kept as
    plain data and functions. `known` collects the results, so that equal annotations become the same object on every
    version of Python. Only some versions share them by themselves.
    """
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated:
        inner = plain_annotation(arguments[0], known, keeps_bounds)
        bounds = storable_conditions(annotation) if keeps_bounds else ()
        return typing.Annotated[inner, bounds] if bounds else inner
    if isinstance(annotation, typing.NewType):
        return plain_annotation(annotation.__supertype__, known, keeps_bounds)
    if is_alias(annotation):
        if keeps_bounds and has_validators(annotation) and _contains_itself(annotation):
            return annotation  # no copy could have its validators at every depth
        if annotation not in known:
            known[annotation] = Any  # where it contains itself
            known[annotation] = plain_annotation(annotation.__value__, known, keeps_bounds)
        return known[annotation]
    if origin is None or origin is typing.Literal or not arguments:
        return Any if annotation is inspect.Signature.empty else annotation
    if isinstance(arguments[0], list):  # the parameters of a `Callable`, whose values are never passed
        return origin
    plain = tuple(plain_annotation(each, known, keeps_bounds) for each in arguments)
    origin = typing.Union if is_union(annotation) else origin
    return known.setdefault((origin, *map(id, plain)), origin[plain])
