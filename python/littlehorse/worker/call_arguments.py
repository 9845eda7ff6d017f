"""Reduces the arguments of a call to what its caller has given, which identifies the call in a retry (04/E-7005).

A release between two attempts may add a field with a default, and a factory gives each attempt another id or time.
Neither makes it another call.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from types import NoneType

from littlehorse._values.classes import Field, ValidatedField, declared_fields, has_declared_fields
from littlehorse._values.notes.records import fields_of, is_record_class, unset_fields
from littlehorse._values.notes.secrets import secret_contents
from littlehorse._values.passing.sending import send_content, send_for_display
from littlehorse.model.type_definition_pb2 import VariableValue

_SCALARS = (NoneType, bool, int, float, str, bytes)
_CONTAINERS = (list, tuple, set, frozenset, dict)


def given_text(argument: object) -> str:
    """Returns a text that is the same in each attempt for the same argument. It has no secrets."""
    with contextlib.suppress(Exception):  # the code of a class may raise anything, and an object may contain itself
        return _text(argument)
    return type(argument).__qualname__


def content_of(argument: object) -> bytes:
    """Returns bytes that are the same for equal arguments. They include secrets, so they must not be stored."""
    value = _value_of(argument, send_content)
    return _without_notes(value) + repr(secret_contents(value)).encode()


def _text(value: object) -> str:
    if type(value) in _SCALARS:
        return ascii(value)
    if isinstance(value, dict):
        return "{" + ",".join(sorted(f"{_text(key)}:{_text(item)}" for key, item in value.items())) + "}"
    if isinstance(value, set | frozenset):
        return "{" + ",".join(sorted(map(_text, value))) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join(map(_text, value)) + "]"
    if _is_record(value):
        return f"{type(value).__name__}({','.join(sorted(_given_fields(value)))})"
    return _without_notes(_value_of(value, send_for_display)).hex()


def _is_record(value: object) -> bool:
    return has_declared_fields(type(value)) and is_record_class(type(value))


def _given_fields(record: object) -> Iterator[str]:
    declared, unset = declared_fields(type(record)), unset_fields(record)
    for name, value in fields_of(record).items():
        field, text = declared.get(name), _text(value)
        if field is None or not _is_left_out(field, value, text, is_unset=name in unset):
            yield f"{name}={text}"


def _is_left_out(field: Field, value: object, text: str, is_unset: bool) -> bool:
    if isinstance(field, ValidatedField) and field.is_excluded:
        return True
    if field.factory is None:
        return not field.is_required and text == _text(field.default)
    # A factory is not called again, because it may have effects. Its container or record may have been filled since.
    if isinstance(value, _CONTAINERS):
        return not value
    return text == f"{type(value).__name__}()" if _is_record(value) else is_unset


def _value_of(argument: object, send: Callable[[object], VariableValue]) -> VariableValue:
    """Returns what stands for an argument. A plain call may also take objects that no worker could get."""
    with contextlib.suppress(Exception):  # the code of a class may raise anything
        if not isinstance(argument, Iterator):  # it would be used up
            return send(argument)
    return VariableValue(str=type(argument).__qualname__)


def _without_notes(value: VariableValue) -> bytes:
    """Returns a value without its type notes, which may differ between two workers."""
    plain = VariableValue()
    plain.CopyFrom(value)
    plain.DiscardUnknownFields()
    return plain.SerializeToString(deterministic=True)
