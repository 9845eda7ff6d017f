"""Takes annotations apart. Codecs, schemas, types and conditions are all built from these parts, so they agree."""

from __future__ import annotations

import dataclasses
import functools
import types
import typing
from collections import abc
from typing import Any, NamedTuple, TypeVar, get_args, get_origin, get_type_hints

from littlehorse._values.classes import is_pydantic_model, record_fields
from littlehorse._values.converter.codec import UnsupportedAnnotation
from littlehorse._values.libraries import FAKE_DATES_MODULE
from littlehorse.utils import unwrap_annotation

_QUALIFIERS = ("Final", "NotRequired", "ReadOnly", "Required")
"""The qualifiers of fields. They are compared by name, because `typing_extensions` has its own objects for some."""
_CONTAINERS: dict[Any, type] = {
    **dict.fromkeys((list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
    **dict.fromkeys((dict, abc.Mapping, abc.MutableMapping), dict),
    frozenset: frozenset,
    tuple: tuple,
}


class Container(NamedTuple):
    """The annotation of a container: the class that its values are read as, and the annotations of its parts.

    `parts` has the annotation of the items, those of the keys and the values of a dict, or one for each position of a
    tuple with a fixed length.
    """

    cls: type
    parts: tuple[Any, ...]
    is_row: bool = False
    """Whether it is a tuple with one annotation for each position."""


def container_of(annotation: object) -> Container | None:
    """Returns None unless the annotation is a list, a set, a tuple or a dict."""
    kind, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if (cls := _CONTAINERS.get(kind) if isinstance(kind, type) else None) is None:
        return None
    if cls is dict:
        key, item = arguments or (str, Any)
        return Container(dict, (str if key is Any else key, item))
    is_row = cls is tuple and bool(arguments) and arguments[-1] is not Ellipsis
    return Container(cls, arguments if is_row else arguments[:1] or (Any,), is_row)


def is_union(annotation: object) -> bool:
    """Returns whether this is `A | B`, `Union` or `Optional`."""
    return get_origin(annotation) in (typing.Union, types.UnionType)


def is_alias(annotation: object) -> bool:
    """Returns whether this is `type X = ...`, of Python 3.12 or of `typing_extensions`."""
    return type(annotation).__name__ == "TypeAliasType"


def unqualified(annotation: object) -> Any:
    """Returns the type inside NewType and the qualifiers of a field."""
    if isinstance(annotation, typing.NewType):
        return unqualified(annotation.__supertype__)
    is_qualified = getattr(get_origin(annotation), "_name", None) in _QUALIFIERS
    return unqualified(get_args(annotation)[0]) if is_qualified else annotation


def unwrapped(annotation: object) -> Any:
    """Like `unqualified`, and also looks inside Annotated, Optional, type aliases and type variables."""
    while type(annotation) is not type:
        plain = unqualified(unwrap_annotation(annotation))
        if is_alias(plain):
            plain = plain.__value__
        elif isinstance(plain, TypeVar):
            plain = plain.__bound__ or Any
        elif type(plain).__module__ == FAKE_DATES_MODULE:
            # A test that fakes the time has replaced `date` or `datetime` by a subclass. The real class is its base.
            plain = plain.__bases__[0]
        if plain is annotation:
            break
        annotation = plain
    return annotation


def members_of(annotation: object) -> list[Any]:
    """Returns the members of a union without their metadata. Any other annotation is its own only member."""
    plain = unwrapped(annotation)
    return [member for each in get_args(plain) for member in members_of(each)] if is_union(plain) else [plain]


def hints_of(kind: type) -> dict[str, Any]:
    """Returns the resolved annotations of a class. Raises UnsupportedAnnotation if a name is undefined at run time."""
    names = {kind.__name__: kind, "typing": typing}  # for classes in functions, and for `make_dataclass`
    try:
        return get_type_hints(kind, localns=names, include_extras=True)
    except Exception as error:  # evaluating annotations can raise anything
        raise UnsupportedAnnotation(
            f"Type {kind} not supported: its annotations cannot be read at run time ({error})"
        ) from error


def row_of(named_tuple: type) -> dict[str, Any]:
    """Returns the annotations of all fields of a named tuple. Raises as `hints_of`."""
    hints = hints_of(named_tuple)
    return {name: hints.get(name, Any) for name in record_fields(named_tuple)}


@functools.lru_cache(maxsize=1024)
def field_annotations(cls: Any) -> dict[str, Any]:
    """Returns the annotations of the fields of a record; none if it is no record, or if they cannot be resolved."""
    if is_pydantic_model(cls):
        return {name: field.annotation for name, field in record_fields(cls).items()}
    try:
        return hints_of(cls) if isinstance(cls, type) and dataclasses.is_dataclass(cls) else {}
    except UnsupportedAnnotation:  # the converter reports it, unless the dataclass is a part of a model
        return {}
