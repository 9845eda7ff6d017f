"""Reads and sets the fields of records without running their constructors or validators.

A record here is a dataclass, a Pydantic model, an instance of an attrs class, or a plain object of the program.
"""

from __future__ import annotations

import contextlib
import gc
import math
import types
from collections import abc, deque
from collections.abc import Collection, Iterator
from enum import Enum
from typing import Any

from littlehorse._text.class_names import cached_by_class
from littlehorse._values.classes import (
    NEUTRAL_BASES,
    attributes_of,
    declared_fields,
    has_declared_fields,
    is_declarative_class,
    is_installed,
    is_pydantic_model,
    is_root_model,
    is_row_class,
    is_validated,
)
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.as_sent import is_skipped, private_defaults
from littlehorse._values.files.content import stored_field
from littlehorse._values.libraries import ORM
from littlehorse._values.notes.format import NOT_FINITE
from littlehorse._values.registry import encoding_of
from littlehorse._values.registry.hooks import orm
from littlehorse.lh_struct import is_lh_struct

_MISSING = object()
_TYPE_ERRORS = ("_type", "_parsing", "missing", "literal_error", "enum", "extra_forbidden", "int_from_float")
_OTHER_TYPE_ERRORS = ("union_tag_invalid", "union_tag_not_found", "is_instance_of", "finite_number", "none_required")
"""Pydantic's errors for a value of another type, as opposed to one that breaks a bound or a validator."""
_BOUND_ERRORS = ("greater_than", "greater_than_equal", "less_than", "less_than_equal", "multiple_of", "finite_number")


def is_plain_standard_class(cls: type) -> bool:
    """Returns whether a class of Python's library has instances that are nothing but their attributes."""
    return (cls.__module__, cls.__name__) in (("argparse", "Namespace"), ("subprocess", "CompletedProcess"))


def is_plain_class(cls: type) -> bool:
    """Returns whether a class of the project has instances that are nothing but their attributes."""
    if is_declarative_class(cls) or is_plain_standard_class(cls):
        return True
    bases = [base for base in cls.__mro__ if base not in NEUTRAL_BASES]
    is_own = not any(map(is_installed, bases))
    has_behaviour = any(name in vars(base) for base in bases for name in ("__call__", "__del__", "__getattr__"))
    return bool(bases) and is_own and not has_behaviour and not issubclass(cls, type)


def _is_record_class(cls: type) -> bool:
    if is_lh_struct(cls) or issubclass(cls, (Enum, BaseException)):
        return False
    return has_declared_fields(cls) or is_plain_class(cls)


def is_record_class(cls: type) -> bool:
    """Returns whether the instances of a class are passed by their fields. A registered encoding takes precedence."""
    encoding = encoding_of(cls)
    return _is_record_class(cls) and not (
        encoding is not None and encoding.is_passed and _is_record_class(encoding.cls)
    )


@cached_by_class
def computes_fields(model: Any) -> list[Any]:
    """Returns the models with computed fields among a model and those inside it."""
    found = []
    pending = [model.__pydantic_core_schema__]
    while pending:
        part = pending.pop()
        if isinstance(part, abc.Mapping):
            if part.get("type") == "model" and getattr(part.get("cls"), "model_computed_fields", None):
                found.append(part["cls"])
            # The walk skips a schema's default and metadata, which are user data. A dict without `type` lists fields.
            pending += (
                inner for key, inner in part.items() if key not in ("default", "metadata") or "type" not in part
            )
        elif isinstance(part, (list, tuple)):
            pending += part
    return found


def fields_of(record: object) -> dict[str, Any]:
    """Returns the fields that have a value, including the extra ones of a model."""
    cls = type(record)
    if is_declarative_class(cls):
        return orm().columns_of(record)
    if not has_declared_fields(cls):
        return attributes_of(record)
    if not is_pydantic_model(cls):
        fields = {name: stored_field(record, name, _MISSING) for name in declared_fields(cls)}
        return {name: value for name, value in fields.items() if value is not _MISSING}
    own = record.__dict__
    if is_row_class(cls):
        own = own | orm().columns_of(record)
    return {name: own[name] for name in declared_fields(cls) if name in own} | extra_fields(record)


def extra_fields(record: object) -> dict[str, Any]:
    """Returns the fields of a model that its class does not declare."""
    if not is_pydantic_model(type(record)):
        return {}
    return getattr(record, "__pydantic_extra__", None) or {}


def other_attributes(record: object) -> dict[str, Any]:
    """Returns what was assigned to a record besides its fields. Cached properties are left out."""
    cls = type(record)
    attributes = getattr(record, "__dict__", {}) if has_declared_fields(cls) else {}
    return {name: value for name, value in attributes.items() if may_be_attribute(cls, name)}


def may_be_attribute(cls: type, name: str) -> bool:
    """Returns whether an instance can get an attribute without hiding a field or a member of its class."""
    is_member = any(name in vars(base) for base in cls.__mro__)
    return not (is_member or name in declared_fields(cls) or name.startswith("__"))


def private_attributes(record: object) -> dict[str, Any]:
    """Returns the private attributes that the class of a model declares."""
    if not is_pydantic_model(type(record)):
        return {}
    return getattr(record, "__pydantic_private__", None) or {}


def unset_fields(record: Any) -> list[str]:
    """Returns the fields of a model that were not given."""
    cls = type(record)
    if not is_pydantic_model(cls):
        return []
    return [name for name in declared_fields(cls) if name not in record.__pydantic_fields_set__]


def set_field(record: Any, name: str, value: object) -> None:
    """Assigns a field, even in a frozen record. A name that the record cannot have as a field is ignored."""
    cls = type(record)
    if is_pydantic_model(cls):
        is_declared = name in declared_fields(cls)
        holder = record.__dict__ if is_declared else record.__pydantic_extra__
        if holder is not None:
            holder[name] = value
    elif is_row_class(cls):
        if name in orm().column_names(record):
            record.__dict__[name] = value
    elif name in declared_fields(cls):
        object.__setattr__(record, name, value)
    elif not has_declared_fields(cls) and not name.startswith("__"):
        member = next((vars(base)[name] for base in cls.__mro__ if name in vars(base)), None)
        if type(member) is types.MemberDescriptorType:
            member.__set__(record, value)
        elif hasattr(record, "__dict__") and not (callable(member) or isinstance(member, (classmethod, property))):
            record.__dict__[name] = value


def blank_record(cls: Any) -> Any:
    """Returns an instance without fields. No constructor or validator runs."""
    record = orm().blank_row(cls) if ORM.mapped_attribute in vars(cls) else object.__new__(cls)
    if is_pydantic_model(cls):
        private = dict(private_defaults(cls)) if cls.__private_attributes__ else None
        object.__setattr__(record, "__pydantic_fields_set__", set())
        if not is_root_model(cls):
            object.__setattr__(record, "__pydantic_extra__", {} if cls.model_config.get("extra") == "allow" else None)
        if private is not None or not is_root_model(cls):
            object.__setattr__(record, "__pydantic_private__", private)
    return record


def add_missing_defaults(record: object) -> None:
    """Gives a record the defaults of the fields that its class has gained since the record was written."""
    cls = type(record)
    is_model = is_pydantic_model(cls)
    for name, field in declared_fields(cls).items():
        has_value = name in record.__dict__ if is_model else stored_field(record, name, _MISSING) is not _MISSING
        if has_value or (is_row_class(cls) and name in orm().expired_columns(record)):
            continue
        if not field.is_required:
            set_field(record, name, field.default_for(record))


def construct(cls: type, fields: dict[str, Any]) -> Any:
    """Calls the constructor of a dataclass or an attrs class with those of the fields that it takes."""
    given = (field for field in declared_fields(cls).values() if field.name in fields)
    return cls(**{field.parameter: fields[field.name] for field in given if field.parameter})


def require_valid(record: Any, unchecked: Collection[str]) -> None:
    """Raises ValueMismatch if a record breaks a bound or a validator of its class. Defaults are not validated.

    A field that merely has another type than its annotation is accepted, because some libraries build their models
    without validation, and rely on that. The fields in `unchecked` are the exception: they were embedded in the notes,
    so no schema has checked their types.
    """
    cls: Any = type(record)
    if is_skipped(cls):
        return
    fields = fields_of(record)
    try:
        with contextlib.suppress(AttributeError, LookupError, TypeError):  # a validator may expect raw input
            if is_root_model(cls):
                cls.__pydantic_validator__.validate_python(record.root)
            elif is_pydantic_model(cls):
                given = {name: value for name, value in fields.items() if not is_unset_default(record, name)}
                cls.__pydantic_validator__.validate_python(given, by_alias=False, by_name=True)
            elif has_declared_fields(cls):
                construct(cls, fields)
    except ValueError as error:
        if not callable(list_errors := getattr(error, "errors", None)):
            raise ValueMismatch(f"not a valid {cls.__qualname__}: {error}") from error
        for found in list_errors():
            is_other_type = found["type"].endswith(_TYPE_ERRORS) or found["type"] in _OTHER_TYPE_ERRORS
            if not is_other_type or any(place in unchecked for place in found["loc"][:1]):
                reason = ": ".join(filter(None, [".".join(map(str, found["loc"])), found["msg"]]))
                raise ValueMismatch(f"not a valid {cls.__qualname__}: {reason}") from error


def names_special_float(note: object) -> bool:
    """Returns whether a note, or any note inside it, restores NaN or an infinity."""
    if isinstance(note, str):
        return note in NOT_FINITE
    inner = note.values() if isinstance(note, dict) else note if isinstance(note, list) else ()
    return any(map(names_special_float, inner))


def broken_float_bound(cls: Any, fields: abc.Mapping[Any, object]) -> str | None:
    """Describes a bound of a Pydantic class that NaN or an infinity among these fields breaks (03/E-6309).

    The JSON has null in place of such a float, so the class has not seen it when it read the JSON.
    """
    if not is_validated(cls):
        return None
    try:
        given = fields.get("root") if is_root_model(cls) else dict(fields)
        cls.__pydantic_validator__.validate_python(given, by_alias=True, by_name=True)
    except Exception as error:  # the class has accepted all other values, and a validator may expect raw input
        for found in getattr(error, "errors", list)():
            if found["type"] in _BOUND_ERRORS and type(found["input"]) is float and not math.isfinite(found["input"]):
                return f"not a valid {cls.__qualname__}: {'.'.join(map(str, found['loc']))}: {found['msg']}"
    return None


def is_unset_default(model: Any, name: str) -> bool:
    """Returns whether a field of a model was not given, and equals its default. Calls its factory, if any."""
    field = declared_fields(type(model)).get(name)
    if field is None or field.is_required or name in model.__pydantic_fields_set__:
        return False
    default = field.default_for(model)
    return type(default) is type(model.__dict__[name]) and default == model.__dict__[name]


def objects_in(value: object) -> Iterator[object]:
    """Yields a value, and each object in its containers and records once. No code of their classes runs."""
    seen = set()
    pending = [value]
    while pending:
        part = pending.pop()
        cls = type(part)
        if cls in (str, int, float, bool, types.NoneType) or id(part) in seen:
            continue
        seen.add(id(part))
        yield part
        if issubclass(cls, (dict, list, tuple, set, frozenset, deque, types.SimpleNamespace)):
            pending += gc.get_referents(part)
        elif _is_record_class(cls):
            pending += attributes_of(part).values()
