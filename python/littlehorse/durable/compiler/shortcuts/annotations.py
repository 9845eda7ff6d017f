"""Decides which annotations describe values that the server can hold without a worker."""

from __future__ import annotations

import dataclasses
import enum
from types import GenericAlias, NoneType
from typing import Any, Literal, NamedTuple, get_args, get_origin, get_type_hints

from littlehorse.durable.compiler.shortcuts.terms import SCALARS, Term, Unsupported, constant
from littlehorse.lh_struct import is_lh_struct
from littlehorse.values.converter.json_values import TEXT_WRITERS, is_pydantic_model
from littlehorse.values.converter.reflection import is_typeddict, members_of
from littlehorse.values.passing.passage import classes_with_validators, is_checked
from littlehorse.values.schemas.builder import is_completed_by_reader

TEXTS = tuple(TEXT_WRITERS)
"""The classes whose values are stored as texts."""


class Opaque(NamedTuple):
    """Stands for an annotation whose values the server only passes on, in the form that they have in the contract."""

    members: tuple[Any, ...]
    """Those of the union, without None."""


def executes_code(annotation: Any) -> bool:
    """Returns whether code checks or completes a value. A worker must then read it, and only once (03/E-1389)."""
    return bool(classes_with_validators(annotation)) or is_completed_by_reader(annotation)


def opaque(annotation: Any) -> Opaque:
    """Returns the stand-in for an annotation. Raises Unsupported if reading it executes code."""
    if not is_checked(annotation) or executes_code(annotation):
        raise Unsupported
    return Opaque(tuple(each for each in members_of(annotation) if each not in (None, NoneType)))


def plain(annotation: Any) -> Any:
    """Returns an annotation without None, metadata and literals. Raises Unsupported if reading it executes code."""
    members = [each for each in members_of(annotation) if each not in (None, NoneType)] or [NoneType]
    cls, arguments = get_origin(members[0]) or members[0], get_args(members[0])
    if len(members) > 1:
        raise Unsupported
    if cls is Literal and type(arguments[0]) in SCALARS:
        return type(arguments[0])
    if cls is list:
        return GenericAlias(list, plain(arguments[0]) if arguments else Any)
    if cls is dict and (not arguments or arguments[0] is str):
        return GenericAlias(dict, (str, plain(arguments[1]) if arguments else Any))
    if is_typeddict(cls) and all(is_json(plain(each)) for each in get_type_hints(cls).values()):
        return dict[str, Any]
    if cls in (Any, object):
        return Any
    if (
        cls in SCALARS
        or cls in TEXTS
        or (isinstance(cls, enum.EnumType) and is_checked(cls) and not executes_code(cls))
    ):
        return cls
    if not arguments and _is_plain_record(cls) and is_checked(cls) and not executes_code(cls):
        return cls
    raise Unsupported


def _is_plain_record(cls: Any) -> bool:
    if not isinstance(cls, type) or is_lh_struct(cls) or any("__getattribute__" in vars(it) for it in cls.__mro__[:-1]):
        return False
    if not is_pydantic_model(cls):
        return dataclasses.is_dataclass(cls) and all(each.init for each in dataclasses.fields(cls))
    model: Any = cls
    decorators = model.__pydantic_decorators__
    return not (
        model.__pydantic_root_model__
        or model.model_config.keys() - {"frozen", "title"}
        or any((decorators.field_serializers, decorators.model_serializers, decorators.computed_fields))
        or any(it.validation_alias or it.exclude for it in model.model_fields.values())
        # Bounds change no value.
        or any(type(each).__module__ != "annotated_types" for it in model.model_fields.values() for each in it.metadata)
    )


def is_immutable(annotation: Any) -> bool:
    """Returns whether a copy of a value of a plain annotation is as good as the value."""
    return annotation in SCALARS or annotation in TEXTS or isinstance(annotation, enum.EnumType)


def is_json(annotation: Any) -> bool:
    """Returns whether the values of a plain annotation are read as they are stored."""
    if get_origin(annotation):
        return is_json(get_args(annotation)[-1])
    return annotation in (Any, NoneType, bool, int, str)


def default_of(record: Any, name: str) -> Term:
    """Returns the default of a field. Raises Unsupported unless it is the same data in every run."""
    declared = (record.model_fields if is_pydantic_model(record) else record.__dataclass_fields__)[name]
    return constant(declared.default_factory() if declared.default_factory in (list, dict) else declared.default)
