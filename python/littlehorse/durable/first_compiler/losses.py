"""Refuses a value that would lose something when it is stored as plain JSON, for the WfSpecs of earlier releases.

These WfSpecs have no type notes. To find out whether a value survives, `checks.py` writes it, reads it back by
its annotation, and passes the original and the copy to `require_no_loss`. Each difference between them is either a
*conversion* that the annotation asks for, or a *loss*:

    (1, 2) declared as list[int]     is read as [1, 2]    a conversion, which is accepted
    Decimal("1.5") declared as Any   is read as "1.5"     a loss, which is refused

Most of this module finds the cause of a loss, so that the error can tell the user how to avoid it.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, get_args, get_origin

from littlehorse._values.classes import is_named_tuple, is_pydantic_model, is_typeddict, validated_fields
from littlehorse._values.converter.codec_builder import SEPARATE_MEMBERS
from littlehorse._values.converter.json_values import is_record
from littlehorse._values.converter.reflection import container_of, field_annotations, hints_of, members_of, row_of
from littlehorse._values.passing.differences import (
    MEMBER,
    MISSING,
    SEQUENCES,
    SETS,
    Difference,
    Step,
    differences,
    has_same_origin,
    is_equal,
)
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.unions import has_own_constructor

JSON_CLASSES = (bool, int, float, str, list, dict)


def require_no_loss(
    before: object,
    after: object,
    annotation: object,
    what: str,
    must_be_equal: bool = False,
    *,
    hides_keys: bool = False,
) -> None:
    """Raises Unstorable for the first part of the value `before` that its stored copy `after` has lost.

    `what` names the whole value in the error. With `must_be_equal`, a conversion also counts as a loss if `==` notices
    it. With `hides_keys`, the error does not show the keys and indexes on the path to the part.
    """
    for found in differences(before, after):
        members = members_of(annotation)
        for step in found.path:
            members = [member for each in _annotations_of_part(members, step) for member in members_of(each)]
        if not _is_conversion(found, members) or (must_be_equal and found.before != found.after):
            path = "".join(_text_of_step(step, hides_keys) for step in found.path).removeprefix(".")
            raise Unstorable(f"{what}{f', at {path}' if path else ''}: {_reason(found, members)}")


def not_json(what: object) -> str:
    """Returns the reason for refusing `what`, which is not JSON data, where the annotation is Any."""
    return f"Any stands for JSON data, so {what} would arrive changed: name its type, or convert it"


def lost_in_text(value: object) -> str | None:
    """Describes what a datetime or a time would lose as ISO text, and how to avoid that; None if it loses nothing."""
    if not isinstance(value, (datetime, time)):
        return None
    instead = "use astimezone(UTC)" if isinstance(value, datetime) else "use a plain time"
    if value.tzinfo is not None and value.tzinfo.utcoffset(None) is None:
        return (
            f"only the offset of the time zone {value.tzinfo} would be stored: {instead}, "
            "and pass the name of the zone separately if it is needed"
        )
    return f"fold=1, which marks a repeated hour, would not be stored: {instead}" if value.fold else None


def lost_in_timestamp(value: datetime) -> str | None:
    """Describes what a datetime would lose as a TIMESTAMP, and how to avoid that; None if it loses nothing."""
    if (reason := lost_in_text(value)) or value.utcoffset() == timedelta(0):
        return reason
    return (
        f"it would arrive in UTC, but has {'no' if value.tzinfo is None else 'another'} time zone: "
        "use astimezone(UTC), or pass the datetime as a field of a dataclass, which keeps its offset"
    )


def _text_of_step(step: Step, hides_key: bool = False) -> str:
    item = "[...]" if hides_key else f"[{step.key!r}]"
    return "" if step.key is MEMBER else f".{step.key}" if is_record(step.owner) else item


def _annotations_of_part(members: Sequence[Any], step: Step) -> list[Any]:
    """Returns the annotations that may apply to the part to which a step leads.

    `members` are the possible annotations of the record or container that has the part.
    """
    owner, key = step
    if is_record(owner):
        return [field_annotations(owner.__class__).get(key, Any)]
    found = []
    for member in members:
        arguments = get_args(member)
        if is_typeddict(member):
            found.append(str if key is MEMBER else hints_of(member).get(key, Any))
        elif is_named_tuple(member) and isinstance(key, int):
            found.append(list(row_of(member).values())[key])
        elif isinstance(owner, Mapping):
            found += arguments[:1] if key is MEMBER else arguments[1:]
        elif (container := container_of(member)) and container.is_row and isinstance(key, int):
            found += arguments[key : key + 1]
        elif get_origin(member) is not Literal:
            found += arguments[:1]
    return found or [Any]


def _is_any(members: Sequence[object]) -> bool:
    return Any in members or object in members


def _names(members: Sequence[object], value: object) -> bool:
    """Returns whether one of the annotations in `members` names the exact class of a value."""
    return any(
        type(value) in (map(type, get_args(each)) if get_origin(each) is Literal else (get_origin(each) or each,))
        for each in members
    )


def _is_conversion(found: Difference, members: Sequence[object]) -> bool:
    """Returns whether a difference only converts a part to its annotation, whose alternatives are `members`."""
    path, before, after = found
    if type(before) is type(after) or after is None or after is MISSING:
        return False
    if is_record(before):
        return has_same_origin(before, after) and not _names(members, before)
    if isinstance(before, Enum):
        # Such a model keeps a default as a member, but reads it back as the member's value.
        if any(getattr(step.owner, "model_config", {}).get("use_enum_values") for step in path):
            return bool(before.value == after)
        return not (_is_any(members) or _names(members, before) or isinstance(after, Enum)) and before.value == after
    if isinstance(before, int) and type(after) in (int, float, Decimal):
        is_declared_as_float = type(after) is float and not _names(members, before)
        return bool((float(before) if is_declared_as_float else before) == after)
    if _names(members, before):
        return False
    if isinstance(before, dict if _is_any(members) else Mapping) and type(after) is dict:
        return True
    if isinstance(before, SEQUENCES + SETS) and isinstance(after, SEQUENCES + SETS):
        return len(before) == len(after) and (isinstance(before, list) or not _is_any(members))
    if isinstance(before, type(after)):  # such as the float of numpy, or the datetime of a frozen clock
        return is_equal(before, after)
    return type(before) in JSON_CLASSES and type(after) not in JSON_CLASSES and not _is_any(members)


def _reason(found: Difference, members: Sequence[object]) -> str:
    """Returns the most specific explanation of a loss, with advice on how to avoid it."""
    path, before, after = found
    name, records = type(before).__qualname__, [step for step in path if is_record(step.owner)]
    if isinstance(before, float) and not math.isfinite(before):
        return f"JSON has no {before}: use None"
    is_time = isinstance(before, (datetime, time)) and isinstance(before, type(after))
    if is_time and (reason := lost_in_text(before)):
        return reason
    if is_time and isinstance(before, datetime) and not records and getattr(after, "tzinfo", None) is UTC:
        return lost_in_timestamp(before) or "a TIMESTAMP has only microseconds: round it"
    if is_time and (before.utcoffset() or timedelta(0)) % timedelta(minutes=1):
        return "the seconds of its offset would not be stored: use astimezone(UTC)"
    if records and (cause := _unwritten(records[-1])):
        return _another_value(records[-1], cause)
    if type(before) is not type(after) and before is not MISSING and after is not MISSING:
        is_key = bool(path) and path[-1].key is MEMBER and isinstance(path[-1].owner, Mapping)
        if _is_any(members) and (is_key or type(before) not in (*JSON_CLASSES, type(None))):
            return not_json(f"a key of the class {name}" if is_key else f"this {name}")
        arrival = f"this {name} would arrive as {type(after).__qualname__}"
        if _names(members, before) and _names(members, after) and before is not None and after is not None:
            return f"{arrival}, since the two look the same in JSON: {SEPARATE_MEMBERS}"
        if not (_names(members, before) or _is_any(members)) and isinstance(before, type(after)):
            return f"{arrival}: name its class in the annotation"
        if not (_names(members, before) or _is_any(members) or any(map(_own_code, records))):
            return f"{arrival}, since the annotation names another class: convert it, or change the annotation"
    for step in reversed(records):
        if cause := _own_code(step):
            return _another_value(step, cause)
    return f"this {name} would not be read back as it was written: use a type whose JSON keeps all of the value"


def _another_value(step: Step, cause: str) -> str:
    return f"this {type(step.owner).__qualname__} would be another value after it was stored, because {cause}"


def _unwritten(step: Step) -> str | None:
    """Returns why a Pydantic model cannot read a field back from its own JSON, if its declaration shows a reason."""
    cls: Any = type(step.owner)
    if not is_pydantic_model(cls):
        return None
    if step.key in cls.__private_attributes__:
        return "private attributes are not written: use an ordinary field"
    if (field := validated_fields(cls).get(str(step.key))) is None:
        return None
    if field.is_excluded:
        return "excluded fields are not written: use an ordinary field"
    is_renamed = field.alias not in (None, field.info.validation_alias)
    if is_renamed and cls.model_config.get("serialize_by_alias"):
        return "it writes the field by an alias that it cannot read: use `alias` for both"
    return None


def _own_code(step: Step) -> str | None:
    """Describes the constructor, validators or serializers that may have changed a field of a record, if any."""
    cls: Any = type(step.owner)
    again = "a valid value again: convert in a function or a class method"
    if not is_pydantic_model(cls):
        return f"its constructor changes {again}" if has_own_constructor(cls) else None
    own, marks = cls.__pydantic_decorators__, repr(validated_fields(cls).get(str(step.key)))
    serializers = [each for each in own.field_serializers.values() if {step.key, "*"} & set(each.info.fields)]
    validators = [each for each in own.field_validators.values() if {step.key, "*"} & set(each.info.fields)]
    causes = []
    if serializers or own.model_serializers or "Serializer" in marks or cls.model_config.get("json_encoders"):
        causes.append("its serializer does not write all of the value: remove it, or use it only for display")
    if validators or own.model_validators or "Validator" in marks:
        causes.append(f"its validators change {again}")
    if cls.__pydantic_post_init__ or cls.__pydantic_custom_init__:
        causes.append(f"its constructor changes {again}")
    return "; or because ".join(causes) or None
