"""Checks that values arrive unchanged in another program.

Its converter calls the constructors and validators of records, reads Any as JSON data, and a TIMESTAMP as UTC.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from datetime import datetime, time, timedelta
from enum import Enum
from typing import Any

from littlehorse.converter import UnsupportedAnnotation, codec_for
from littlehorse.converter.json_values import is_pydantic_model, is_record
from littlehorse.durable.values.annotations import fields_of, type_of
from littlehorse.durable.values.encoding import Unstorable, checked_json, not_json, require_fixed_offset
from littlehorse.durable.values.types import JSON, STR, Kind, Type
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition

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


def has_timestamps(annotation: Any) -> bool:
    """Returns whether the datetimes of an annotation are TIMESTAMPs in the contract, which have no time zone."""
    return annotation not in (None, Any, object) and _has_timestamps(codec_for(annotation).definition)


def _has_timestamps(definition: TypeDefinition) -> bool:
    if definition.HasField("inline_array_def"):
        return _has_timestamps(definition.inline_array_def.array_type)
    if definition.HasField("inline_map_def"):
        return any(map(_has_timestamps, (definition.inline_map_def.key_type, definition.inline_map_def.value_type)))
    return definition.primitive_type == VariableType.TIMESTAMP


def require_utc(value: Any, what: str = "the value") -> None:
    """Raises Unstorable unless a datetime, or each one in a container, is in UTC. `what` names its place."""
    if isinstance(value, datetime):
        if value.tzinfo is None or value.tzinfo.utcoffset(None) != timedelta(0):
            zone = "no time zone" if value.tzinfo is None else "another time zone"
            raise Unstorable(
                f"{what} would arrive in UTC, but has {zone}: use astimezone(UTC), "
                "or pass the datetime as a field of a dataclass, which keeps its offset"
            )
    elif isinstance(value, (dict, *_CONTAINERS)):
        for item in (*value, *value.values()) if isinstance(value, dict) else value:
            require_utc(item, what)


def entry_check(annotation: Any) -> Callable[[Any], None] | None:
    """Returns a check that raises Unstorable if a value would change on entering a run; None if none can."""
    try:
        expected = type_of(annotation)
        is_utc = has_timestamps(annotation)
    except UnsupportedAnnotation:  # no workflow can use such a value
        return None

    def check(value: Any) -> None:
        if is_utc:
            require_utc(value)
        _check_entry(expected, value)

    return check if _may_change(expected) else None


@functools.lru_cache(maxsize=1024)
def _may_change(type: Type) -> bool:
    return type.kind in (Kind.RECORD, Kind.JSON) or type.cls in (datetime, time) or any(map(_may_change, type.args))


def _check_json(value: Any) -> None:
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str) or isinstance(key, Enum):
                raise Unstorable(not_json(f"a key of the class {type(key).__qualname__}"))
            _check_json(item)
    elif isinstance(value, list):
        for item in value:
            _check_json(item)
    elif value is not None and (not isinstance(value, (str, int, float)) or isinstance(value, Enum)):
        raise Unstorable(not_json(f"this {type(value).__qualname__}"))


def _check_entry(expected: Type, value: Any) -> None:
    parts: Iterable[tuple[Type, Any]] = ()
    if expected.kind is Kind.JSON or (expected.args == (STR, JSON) and type(value) is dict):
        _check_json(value)
    elif expected.kind is Kind.TEXT:
        require_fixed_offset(value)
    elif expected.kind is Kind.UNION:
        exact = [member for member in expected.args if member.cls is type(value)]
        parts = ((member, value) for member in exact or expected.args)
    elif expected.kind is Kind.RECORD and isinstance(value, expected.cls):
        if (cls := type(value)) is not expected.cls:
            raise Unstorable(f"this {cls.__qualname__} would arrive as {expected}: name its class in the annotation")
        if is_pydantic_model(cls) and (_has_own_rules(cls) or getattr(value, "__pydantic_extra__", None)):
            checked_json(value, codec_for(cls).from_json)
        parts = ((field, getattr(value, name, None)) for name, field in _known_fields(cls).items())
    elif expected.kind is Kind.DICT and isinstance(value, dict):
        parts = ((expected.args[1], item) for item in value.values())
    elif expected.kind is Kind.ROW and isinstance(value, _CONTAINERS):
        parts = zip(expected.args, value, strict=False)
    elif expected.args and isinstance(value, _CONTAINERS):
        parts = ((expected.args[0], item) for item in value)
    for part, item in parts:
        if _may_change(part):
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
