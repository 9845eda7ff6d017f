"""Answers two questions about any class: whose is it, and which fields does it declare?

Dataclasses, Pydantic and attrs each describe their fields in their own way. `declared_fields` gives one description.
"""

from __future__ import annotations

import dataclasses
import functools
import sys
import types
from abc import ABC
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Generic, Protocol

from littlehorse.integrations import LIBRARIES, ORM
from littlehorse.text.class_names import cached_by_class
from littlehorse.text.installed import installed_with, is_in_library_folder

NEUTRAL_BASES = (object, ABC, Generic, Protocol)
"""The base classes that add neither state nor behaviour."""

_served_packages: set[str] = set()


# ---- Ownership (03/E-3100)


def claim_package_of(function: object) -> None:
    """Counts the package of a task or a workflow as the program's own, wherever it is installed."""
    package = str(getattr(function, "__module__", "")).partition(".")[0]
    if package not in _served_packages and package not in LIBRARIES:
        _served_packages.add(package)
        is_library_module.cache_clear()


@functools.lru_cache(maxsize=4096)
def is_library_module(module: str, file: str | None) -> bool:
    """Returns whether a module belongs to Python or to a library, rather than to the program."""
    package = module.partition(".")[0]
    if package == "littlehorse" or package in sys.stdlib_module_names:
        return True
    if file is None or package in _served_packages:
        return False
    distribution = installed_with(package, file)
    return _served_packages.isdisjoint(distribution) and (bool(distribution) or is_in_library_folder(file))


def is_installed(definition: type | types.FunctionType) -> bool:
    """Returns whether a class or a function belongs to Python or to a library, rather than to the program."""
    name = str(definition.__module__)
    module = sys.modules.get(name) or sys.modules.get(name.partition(".")[0])
    return is_library_module(name, getattr(module, "__file__", None))


# ---- Kinds of records


def is_pydantic_model(kind: object) -> bool:
    """Returns whether this is a pydantic model class. Does not import pydantic."""
    return isinstance(kind, type) and hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_validate_json")


def is_typeddict(annotation: object) -> bool:
    """Returns whether this is a TypedDict of `typing`, or of `typing_extensions`, which Pydantic asks for."""
    return isinstance(annotation, type) and issubclass(annotation, dict) and hasattr(annotation, "__required_keys__")


def is_named_tuple(annotation: object) -> bool:
    """Returns whether this is the class of a named tuple."""
    return isinstance(annotation, type) and issubclass(annotation, tuple) and hasattr(annotation, "_fields")


def is_attrs_class(cls: object) -> bool:
    """Returns whether this is a class of the package attrs."""
    return isinstance(cls, type) and hasattr(cls, "__attrs_attrs__")


def origin_of(cls: type) -> type:
    """Returns a generic model without its type arguments, and any other class itself."""
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls


def is_base_model(cls: type) -> bool:
    """Returns whether a class is Pydantic's `BaseModel` itself, which stands for any model."""
    return (cls.__module__, cls.__name__) == ("pydantic.main", "BaseModel")


def is_root_model(cls: type) -> bool:
    """Returns whether the JSON of a model is that of its only field."""
    return bool(getattr(cls, "__pydantic_root_model__", False))


def is_row_class(cls: type) -> bool:
    """Returns whether an ORM maps a class to a table."""
    return ORM.mapped_attribute in vars(cls) and (is_pydantic_model(cls) or hasattr(cls, ORM.base_attribute))


def is_declarative_class(cls: type) -> bool:
    """Returns whether a mapped class is no model of Pydantic, so that only its ORM knows its fields."""
    return is_row_class(cls) and not is_pydantic_model(cls)


@cached_by_class
def has_declared_fields(cls: type) -> bool:
    """Returns whether a class is a dataclass, a model or an attrs class."""
    is_dataclass = dataclasses.is_dataclass(cls) and not is_declarative_class(cls)
    return is_pydantic_model(cls) or is_dataclass or is_attrs_class(cls)


# ---- Fields


@dataclasses.dataclass(frozen=True)
class Field:
    """A field of a dataclass, a model or an attrs class."""

    name: str
    annotation: object
    """As its library has it, which may be a text."""
    parameter: str | None
    """Its name in the constructor; None if the constructor does not take it."""
    default_for: Callable[[object], object] | None
    """Returns its default, given the record; None if the field is required."""
    factory: object = None
    """The function that computes its default, if there is one."""
    other_names: tuple[str, ...] = ()
    """The further names under which it is read."""
    alias: str | None = None
    """The name under which programs in other languages get it, if that differs."""


@cached_by_class
def declared_fields(cls: type) -> Mapping[str, Field]:
    """Returns the fields of a class by name; nothing unless it `has_declared_fields`."""
    if not has_declared_fields(cls):
        return {}
    describe = _model_fields if is_pydantic_model(cls) else _attrs_fields if is_attrs_class(cls) else _dataclass_fields
    return {field.name: field for field in describe(cls)}


def _model_fields(model: Any) -> Iterator[Field]:
    for name, info in model.__pydantic_fields__.items():
        default_for = None if info.is_required() else functools.partial(_model_default, info)
        other_names = tuple(aliases_in(info))
        yield Field(name, info.annotation, name, default_for, info.default_factory, other_names, _alias_of(name, info))


def _model_default(info: Any, model: object) -> object:
    return info.get_default(call_default_factory=True, validated_data=vars(model))


def _alias_of(name: str, info: object) -> str | None:
    alias: str | None = getattr(info, "serialization_alias", None)
    return None if alias == name else alias


def _dataclass_fields(cls: type) -> Iterator[Field]:
    for field in dataclasses.fields(cls):
        info = getattr(cls, "__pydantic_fields__", {}).get(field.name)
        factory = None if field.default_factory is dataclasses.MISSING else field.default_factory
        has_default = factory is not None or field.default is not dataclasses.MISSING
        yield Field(
            field.name,
            field.type,
            parameter=field.name if field.init else None,
            default_for=functools.partial(_dataclass_default, field) if has_default else None,
            factory=factory,
            other_names=(*aliases_of(field), *aliases_in(info)),
            alias=_alias_of(field.name, info),
        )


def _dataclass_default(field: dataclasses.Field[object], _record: object) -> object:
    return field.default if field.default_factory is dataclasses.MISSING else field.default_factory()


def _attrs_fields(cls: Any) -> Iterator[Field]:
    for field in cls.__attrs_attrs__:
        parameter = (getattr(field, "alias", None) or field.name) if field.init else None
        is_required = type(field.default).__name__ == "_Nothing"
        default_for = None if is_required else functools.partial(_attrs_default, field.default)
        yield Field(field.name, field.type or Any, parameter, default_for, getattr(field.default, "factory", None))


def _attrs_default(default: Any, record: object) -> object:
    if not hasattr(default, "takes_self"):
        return default
    return default.factory(record) if default.takes_self else default.factory()


def aliases_in(*metadata: object) -> list[str]:
    """Returns the other names that the results of Pydantic's `Field` among some objects give a field."""
    aliases = (getattr(each, "validation_alias", None) for each in metadata)
    return [it for each in aliases for it in getattr(each, "choices", [each]) if isinstance(it, str)]


def aliases_of(field: dataclasses.Field[object]) -> list[str]:
    """Returns the former names of a field, from `field(metadata={"formerly": ...})`."""
    given = field.metadata.get("formerly", ())
    return [given] if isinstance(given, str) else list(given)


def former_names(cls: type) -> dict[str, str]:
    """Returns the present names of the fields of a record by their former ones, which no field has now."""
    fields = declared_fields(cls)
    others = ((other, field) for field in fields.values() for other in field.other_names)
    return {other: field.name for other, field in others if other not in fields and other != field.alias}


def attributes_of(record: object) -> dict[str, object]:
    """Returns what an object has in its `__dict__` and its slots."""
    found = dict(getattr(record, "__dict__", {}))
    for cls in type(record).__mro__:
        slots = [name for name, member in vars(cls).items() if type(member) is types.MemberDescriptorType]
        found |= {name: getattr(record, name) for name in slots if name[:2] != "__" and hasattr(record, name)}
    return found
