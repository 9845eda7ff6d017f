"""Finds the unions in Pydantic models that have a member which can never be read back from JSON.

If `Cat` and `Dog` have the same fields, a `Dog` in a field `Cat | Dog` arrives as a `Cat`. Such an annotation is
refused at once. A union that loses only some values, such as `Decimal | str`, is common in models, so it is left to the
check of each value. The unions outside models are checked by `converter/unions.py`.
"""

from __future__ import annotations

import dataclasses
import functools
import itertools
import typing
from collections.abc import Iterator
from enum import Enum
from typing import Any, get_args, get_origin

from littlehorse._values.classes import is_pydantic_model, validated_fields
from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.converter.codec_builder import SEPARATE_MEMBERS
from littlehorse._values.converter.reflection import field_annotations, members_of


def has_generated_init(cls: Any) -> bool:
    """Returns whether `dataclass` has written the `__init__` of a class."""
    # `dataclass` compiles the method from a string, so its code has no real file.
    return getattr(getattr(cls.__init__, "__code__", None), "co_filename", "") == "<string>"


def has_own_constructor(cls: object) -> bool:
    """Returns whether the constructor of a dataclass does more than to assign its fields."""
    return not has_generated_init(cls) or hasattr(cls, "__post_init__")


def unions_in(annotation: object) -> Iterator[list[Any]]:
    """Yields the members of an annotation, and those of the items of its containers."""
    pending, seen = [annotation], []
    while pending:
        if (each := pending.pop()) not in seen:  # an alias may contain itself
            seen.append(each)
            yield (members := members_of(each))
            pending += (item for it in members if get_origin(it) is not typing.Literal for item in get_args(it))


@functools.lru_cache(maxsize=1024)
def _require_distinct_in(record: Any) -> None:
    pending, seen = [(record, False)], {record}
    while pending:
        cls, is_inside_own_rules = pending.pop()
        fields = field_annotations(cls)
        has_rules = is_inside_own_rules or (bool(fields) and _may_choose_members(cls))
        for name, annotation in fields.items():
            for members in unions_in(annotation):
                for first, second in itertools.combinations(members, 2) if not has_rules else ():
                    if _look_the_same(first, second):
                        raise UnsupportedAnnotation(
                            f"{cls.__name__}.{name} can hold {first.__name__} and {second.__name__}, which look the "
                            f"same in JSON, so that one would arrive as the other: {SEPARATE_MEMBERS}"
                        )
                records = {each for each in members if isinstance(each, type)} - seen
                seen |= records
                pending += ((each, has_rules) for each in sorted(records, key=repr))


def require_distinct_members(annotation: object) -> None:
    """Raises UnsupportedAnnotation if a record in an annotation has a union that loses one of its members."""
    for member in itertools.chain.from_iterable(unions_in(annotation)):
        if isinstance(member, type):
            _require_distinct_in(member)


@functools.lru_cache(maxsize=1024)
def has_validators(cls: Any) -> bool:
    """Returns whether code of a record's class runs when it is read, or it looks at the clock."""
    if not is_pydantic_model(cls):
        return has_own_constructor(cls) or hasattr(cls, "__pydantic_validator__")
    has_constructor = cls.__pydantic_post_init__ or cls.__pydantic_custom_init__
    schema = repr(cls.__pydantic_core_schema__)
    return bool(has_constructor) or "'function-" in schema or "'now_op'" in schema


def _may_choose_members(cls: Any) -> bool:
    """Returns whether a record decides by itself which member of a union a field gets, so that it is not checked.

    It may do so with validators or a discriminator. With `use_enum_values`, its fields keep no enum members at all.
    """
    if has_validators(cls) or not is_pydantic_model(cls):
        return has_validators(cls)
    return "'tagged-union'" in repr(cls.__pydantic_core_schema__) or bool(cls.model_config.get("use_enum_values"))


def _look_the_same(first: object, second: object) -> bool:
    if not (isinstance(first, type) and isinstance(second, type)) or first is second:
        return False
    if issubclass(first, Enum) and issubclass(second, Enum):
        values = [member.value for member in first]
        return len(second) > 0 and all(member.value in values for member in second)
    return (shape := _shape(first)) is not None and shape == _shape(second)


def _shape(cls: Any) -> object:
    """Returns everything that decides which data a record accepts; None if it is no record, or has validators."""
    if not (is_pydantic_model(cls) or dataclasses.is_dataclass(cls)) or has_validators(cls):
        return None
    if not is_pydantic_model(cls):
        return field_annotations(cls) or None
    return cls.model_config, {
        name: (field.annotation, field.info.metadata, field.paths) for name, field in validated_fields(cls).items()
    }
