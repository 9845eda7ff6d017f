"""Decides which annotations describe values that the server can hold without a worker.

An annotation is *plain* if reading a value by it executes no code, so that the server's JSON and the worker's object
have the same parts: `int`, `list[str]`, a dataclass without hooks. The function `plain` also simplifies an annotation
to what the server needs, so that `Annotated[list[Literal["a"]] | None, ...]` becomes `list[str]`.

A standalone workflow can also have values with an *opaque* annotation, such as a union or a tuple. In general, the
server passes these values on without looking inside.
"""

from __future__ import annotations

import dataclasses
import enum
from types import GenericAlias, NoneType
from typing import Any, Literal, NamedTuple, get_args, get_origin, get_type_hints

from littlehorse._values.classes import is_pydantic_model, is_typeddict
from littlehorse._values.converter.json_values import TEXT_WRITERS
from littlehorse._values.converter.reflection import members_of
from littlehorse._values.passing.conditions import has_validators
from littlehorse._values.passing.passage import classes_with_validators, is_checked
from littlehorse._values.schemas.builder import is_completed_by_reader
from littlehorse.durable.compiler.shortcuts.terms import SCALARS, Term, Unsupported, constant
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.lh_struct import is_lh_struct

TEXTS = tuple(TEXT_WRITERS)
"""The classes whose values are stored as texts."""

UNKNOWN_TYPE: Annotation = Any
"""Any JSON."""
UNKNOWN_SCALAR: Annotation = NoneType
"""None, or a scalar whose class is not known. Every scalar annotation allows the other scalar classes too."""


class Opaque(NamedTuple):
    """An annotation that is not plain. The server passes its values on in the encoding of the contract."""

    members: tuple[Annotation, ...]
    """The members of the union without None, or the single type."""


def list_of(item: Annotation) -> Annotation:
    """Returns `list[item]`."""
    return GenericAlias(list, item)


def dict_of(item: Annotation) -> Annotation:
    """Returns `dict[str, item]`."""
    return GenericAlias(dict, (str, item))


def item_of(container: Annotation) -> Annotation:
    """Returns the annotation of the items of a plain list, or of the values of a plain dict; else UNKNOWN_TYPE."""
    arguments = get_args(container)
    return arguments[-1] if arguments else UNKNOWN_TYPE


def executes_code(annotation: Annotation) -> bool:
    """Returns whether reading a value of this annotation executes code, such as a validator.

    The server cannot execute that code, so a worker must read the value, and only once (03/E-1389).
    """
    return bool(classes_with_validators(annotation)) or has_validators(annotation) or is_completed_by_reader(annotation)


def _is_passive(annotation: Annotation) -> bool:
    """Returns whether an annotation determines how its values are read from JSON, and reading executes no code."""
    return is_checked(annotation) and not executes_code(annotation)


def _members_without_none(annotation: Annotation) -> list[Annotation]:
    return [member for member in members_of(annotation) if member not in (None, NoneType)]


def opaque(annotation: Annotation) -> Opaque:
    """Returns an annotation as an `Opaque`. Raises Unsupported if reading its values executes code."""
    if not _is_passive(annotation):
        raise Unsupported
    return Opaque(tuple(_members_without_none(annotation)))


def plain(annotation: Annotation) -> Annotation:
    """Returns an annotation without None, metadata and literals. Raises Unsupported if it is not plain."""
    member, *others = _members_without_none(annotation) or [NoneType]
    if others:
        raise Unsupported
    cls = get_origin(member) or member
    arguments = get_args(member)
    if cls is Literal and type(arguments[0]) in SCALARS:
        return type(arguments[0])
    if cls is list:
        return list_of(plain(arguments[0]) if arguments else UNKNOWN_TYPE)
    if cls is dict and (not arguments or arguments[0] is str):
        return dict_of(plain(arguments[1]) if arguments else UNKNOWN_TYPE)
    if is_typeddict(cls) and all(is_json(plain(field)) for field in get_type_hints(cls).values()):
        return dict_of(UNKNOWN_TYPE)
    if cls in (UNKNOWN_TYPE, object):
        return UNKNOWN_TYPE
    if cls in SCALARS or cls in TEXTS:
        return cls
    if (isinstance(cls, enum.EnumType) or (not arguments and _is_plain_record(cls))) and _is_passive(cls):
        return cls
    raise Unsupported


def _is_plain_record(cls: object) -> bool:
    """Returns whether a class is a dataclass or a Pydantic model whose attributes are just its stored fields."""
    if not isinstance(cls, type) or is_lh_struct(cls):
        return False
    if any("__getattribute__" in vars(base) for base in cls.__mro__[:-1]):
        return False
    if is_pydantic_model(cls):
        return _is_plain_model(cls)
    return dataclasses.is_dataclass(cls) and all(field.init for field in dataclasses.fields(cls))


def _is_plain_model(model: Any) -> bool:  # Pydantic is optional, so its classes cannot be named
    if model.__pydantic_root_model__ or model.model_config.keys() - {"frozen", "title"}:
        return False
    decorators = model.__pydantic_decorators__
    if decorators.field_serializers or decorators.model_serializers or decorators.computed_fields:
        return False
    fields = model.model_fields.values()
    if any(field.validation_alias or field.exclude for field in fields):
        return False
    # Bounds change no value.
    return all(type(mark).__module__ == "annotated_types" for field in fields for mark in field.metadata)


def is_immutable(annotation: Annotation) -> bool:
    """Returns whether a copy of a value of a plain annotation is as good as the value."""
    return annotation in SCALARS or annotation in TEXTS or isinstance(annotation, enum.EnumType)


def is_json(annotation: Annotation) -> bool:
    """Returns whether the Python values of a plain annotation are the same as their JSON, without a conversion."""
    if get_origin(annotation):
        return is_json(get_args(annotation)[-1])
    return annotation in (UNKNOWN_TYPE, NoneType, bool, int, str)


def default_of(record: Annotation, name: str) -> Term:
    """Returns the default of a field. Raises Unsupported unless it is the same data in every run."""
    field = getattr(record, "model_fields" if is_pydantic_model(record) else "__dataclass_fields__")[name]
    return constant(field.default_factory() if field.default_factory in (list, dict) else field.default)
