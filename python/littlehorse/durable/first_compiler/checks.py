"""Refuses the values whose JSON would lose something, for workflows of the first compiler, which have no type notes.

The first compiler stored values as plain JSON (see `__init__.py`). So each value is written and read back, and is
refused if it has changed. A *record* is an instance of a class with fields, such as a dataclass or a model.
"""

from __future__ import annotations

from typing import Any, cast

from littlehorse._values.converter import codec_for
from littlehorse._values.converter.codec import item_from_json
from littlehorse._values.converter.json_values import is_record, to_json_value
from littlehorse._values.converter.records import ObjectCodec
from littlehorse._values.converter.reflection import field_annotations
from littlehorse._values.passing.annotations import known_fields
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.passage import classes_with_validators
from littlehorse._values.passing.types import ANY
from littlehorse.durable.first_compiler.losses import require_no_loss

_CONTAINERS = (list, tuple, set, frozenset)


def passed(value: Any, must_be_equal: bool = True) -> Any:
    """Returns a value that leaves a run, unchanged. Raises Unstorable if a record in it would not be read back."""
    if is_record(value):
        checked_json(value, type(value), must_be_equal)
    elif isinstance(value, (dict, *_CONTAINERS)):
        for item in value.values() if isinstance(value, dict) else value:
            passed(item, must_be_equal)
    return value


def checked_json(value: Any, annotation: Any, must_be_equal: bool = True) -> Any:
    """Returns a value as the converter's JSON. Raises Unstorable if reading that JSON would give another value."""
    what = f"a value of {type(value).__qualname__}"
    try:
        data = to_json_value(value)
        again = codec_for(annotation).from_json(data)
    except (TypeError, ValueError) as error:
        raise Unstorable(f"{what} cannot be stored: {error}") from error
    require_no_loss(value, again, annotation, what, must_be_equal)
    require_stored_fields(again, classes_with_validators(annotation), what)
    return data


def require_stored_fields(value: Any, classes: set[Any], what: str) -> None:
    """Raises Unstorable if a record of one of the `classes` has a field that only its validators restore.

    A run reads the stored fields without executing validators, so it would see another value.
    """
    pending = [value] if classes else []
    while pending:
        part = pending.pop()
        if isinstance(part, (dict, list, tuple, set, frozenset)):
            pending += part.values() if isinstance(part, dict) else part
        elif is_record(part):
            cls: Any = type(part)
            fields = {name: getattr(part, name) for name, field in known_fields(cls).items() if field != ANY}
            pending += fields.values()
            if cls in classes:
                _require_fields_in_json(part, fields, what)


def _require_fields_in_json(record: Any, fields: dict[str, Any], what: str) -> None:
    cls: Any = type(record)
    data, codec, annotations = to_json_value(record), cast(ObjectCodec, codec_for(cls)), field_annotations(cls)
    for name, value in fields.items():
        place = f"{what}, at {cls.__qualname__}.{name}"
        try:
            stored = item_from_json(codec.fields[name], data[name], name) if name in data else value
        except ValueError as error:
            raise Unstorable(f"{place}: {error}") from error
        require_no_loss(value, stored, annotations[name], place)
