"""Checks that records arrive unchanged in another program, whose converter calls their constructors and validators."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from typing import Any

from littlehorse.converter import UnsupportedAnnotation, codec_for
from littlehorse.converter.json_values import is_pydantic_model, is_record
from littlehorse.durable.values.annotations import fields_of, type_of
from littlehorse.durable.values.encoding import Unstorable, checked_json
from littlehorse.durable.values.types import Kind, Type, has_kind

_CONTAINERS = (list, tuple, set, frozenset)


def classes_in(*types: Type) -> set[Any]:
    """Returns the classes of the records that values of these types can hold, at any depth."""
    found, pending = set(), list(types)
    while pending:
        type = pending.pop()
        pending += type.args
        if type.kind is Kind.RECORD and type.cls not in found and (fields := _known_fields(type.cls)):
            found.add(type.cls)
            pending += fields.values()
    return found


def _known_fields(cls: Any) -> dict[str, Type]:
    """Returns the fields of a record; none if a run can only pass it on as a whole."""
    try:
        return fields_of(cls)
    except UnsupportedAnnotation:
        return {}


def passed(value: Any) -> Any:
    """Returns a value that leaves a run. Raises Unstorable if the converter would read a record in it differently."""
    if is_record(value):
        checked_json(value, codec_for(type(value)).from_json)
    elif isinstance(value, (dict, *_CONTAINERS)):
        for item in value.values() if isinstance(value, dict) else value:
            passed(item)
    return value


def entry_check(annotation: Any) -> Callable[[Any], None] | None:
    """Returns a check that raises Unstorable if a record would change on entering a run; None without records."""
    try:
        expected = type_of(annotation)
    except UnsupportedAnnotation:  # no workflow can use such a value
        return None
    return functools.partial(_check_entry, expected) if has_kind(expected, Kind.RECORD) else None


def _check_entry(expected: Type, value: Any) -> None:
    parts: Iterable[tuple[Type, Any]] = ()
    if expected.kind is Kind.UNION:
        exact = [member for member in expected.args if member.cls is type(value)]
        parts = ((member, value) for member in exact or expected.args)
    elif expected.kind is Kind.RECORD and isinstance(value, expected.cls):
        if (cls := type(value)) is not expected.cls:
            raise Unstorable(f"this {cls.__qualname__} would arrive as {expected}: name its class in the annotation")
        if is_pydantic_model(cls) and _has_own_rules(cls):
            checked_json(value, codec_for(cls).from_json)
        parts = ((field, getattr(value, name, None)) for name, field in _known_fields(cls).items())
    elif expected.kind is Kind.DICT and isinstance(value, dict):
        parts = ((expected.args[1], item) for item in value.values())
    elif expected.kind is Kind.ROW and isinstance(value, _CONTAINERS):
        parts = zip(expected.args, value, strict=False)
    elif expected.args and isinstance(value, _CONTAINERS):
        parts = ((expected.args[0], item) for item in value)
    for part, item in parts:
        if has_kind(part, Kind.RECORD):
            _check_entry(part, item)


@functools.lru_cache(maxsize=1024)
def _has_own_rules(model: Any) -> bool:
    """Returns whether a model or a part of it has validators, serializers, private attributes, or fields that are
    excluded or written by their aliases."""
    pending = [model.__pydantic_core_schema__]
    while pending:
        part = pending.pop()
        if isinstance(part, dict):
            if str(part.get("type")).startswith("function-") or any(
                map(part.get, ("post_init", "custom_init", "serialization_exclude", "serialize_by_alias"))
            ):
                return True
            pending += (item for key, item in part.items() if key not in ("metadata", "default"))
        elif isinstance(part, (list, tuple)):
            pending += part
    return False
