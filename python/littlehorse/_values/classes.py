"""Tells whether a class belongs to the program or to a library, and which fields it declares.

Dataclasses, named tuples, Pydantic and attrs each describe their fields in their own way. `Field` is the common
description from which codecs, schemas, notes and checks are built. A class with such fields is called a *record*, and a
*model* is a Pydantic model.
"""

from __future__ import annotations

import dataclasses
import functools
import sys
import types
from abc import ABC
from collections.abc import Callable, Iterator, Mapping
from inspect import Parameter
from typing import TYPE_CHECKING, Any, Generic, NotRequired, Protocol, Required, get_origin

from littlehorse._text.class_names import cached_by_class
from littlehorse._text.installed import installed_with, is_in_library_folder
from littlehorse._values.libraries import LIBRARIES, ORM

if TYPE_CHECKING:
    from pydantic.fields import FieldInfo

NO_DEFAULT = Parameter.empty

NEUTRAL_BASES = (object, ABC, Generic, Protocol)
"""The base classes that add neither state nor behaviour."""

_served_packages: set[str] = set()


# ---- Ownership (03/E-3100)


def claim_package(module: str) -> None:
    """Counts the package of a module with a task, a workflow or an agent as the program's own, wherever it is."""
    package = module.partition(".")[0]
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
    # A package that was installed together with a package of the program belongs to the program too.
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


def has_attrs_code(cls: Any) -> bool:
    """Returns whether the constructor of an attrs class runs validators, converters or `__attrs_post_init__`."""
    fields = getattr(cls, "__attrs_attrs__", ())
    return hasattr(cls, "__attrs_post_init__") or any(field.validator or field.converter for field in fields)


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
    """Returns whether a class is mapped by an ORM and is no Pydantic model, so that only the ORM knows its fields."""
    return is_row_class(cls) and not is_pydantic_model(cls)


@cached_by_class
def has_declared_fields(cls: type) -> bool:
    """Returns whether a class is a dataclass, a model or an attrs class."""
    is_dataclass = dataclasses.is_dataclass(cls) and not is_declarative_class(cls)
    return is_pydantic_model(cls) or is_dataclass or is_attrs_class(cls)


def is_record_type(cls: type) -> bool:
    """Returns whether a class is a dataclass, a model or a named tuple.

    Stored digests depend on the answer, so it must not change for any class.
    """
    return dataclasses.is_dataclass(cls) or any(hasattr(cls, it) for it in ("_fields", "__pydantic_fields_set__"))


def is_validated(cls: type) -> bool:
    """Returns whether a class is a model or a dataclass of Pydantic."""
    return hasattr(cls, "__pydantic_fields__")


def reads_bytes_as_text(config: Mapping[str, object]) -> bool:
    """Returns whether a model with this configuration reads `bytes` from JSON as UTF-8, which is Pydantic's default."""
    return config.get("val_json_bytes", "utf8") == "utf8"


def config_of(cls: type) -> Mapping[str, Any]:
    """Returns the configuration of a model or a dataclass of Pydantic."""
    config: Mapping[str, Any] = getattr(cls, "model_config", getattr(cls, "__pydantic_config__", {}))
    return config


# ---- Fields


@dataclasses.dataclass(frozen=True, kw_only=True)
class Field:
    """A field of a record."""

    name: str
    annotation: object
    """The annotation as the class has it, which may be a string. `converter/reflection.py` resolves such strings."""
    parameter: str | None
    """Its name in the constructor; None if the constructor does not take it."""
    default: object = NO_DEFAULT
    """Its default, unless a `factory` computes that."""
    factory: Callable[..., object] | None = None
    factory_takes_record: bool = False
    other_names: tuple[str, ...] = ()
    """The other names under which the field is accepted when it is read: its aliases and former names."""
    alias: str | None = None
    """The name under which programs in other languages get it, if that differs."""
    metadata: Mapping[str, object] = dataclasses.field(default_factory=dict)
    """The metadata of a dataclass field, such as its label."""

    @property
    def is_required(self) -> bool:
        """Whether it has no default."""
        return self.default is NO_DEFAULT and self.factory is None

    def default_for(self, record: object) -> object:
        """Returns the default of an optional field for a record. It calls the field's factory, if any."""
        if self.factory is None:
            return self.default
        return self.factory(record) if self.factory_takes_record else self.factory()


@dataclasses.dataclass(frozen=True, kw_only=True)
class ValidatedField(Field):
    """A field as Pydantic validates it."""

    info: FieldInfo
    """Its bounds, validators and texts."""
    paths: tuple[list[str | int], ...]
    """The paths in JSON at which Pydantic looks for the field, according to its aliases."""
    is_excluded: bool
    """Whether the model leaves the field out of its JSON."""

    def default_for(self, record: object) -> object:
        return self.info.get_default(call_default_factory=True, validated_data=vars(record))


def record_fields(cls: type) -> Mapping[str, Field]:
    """Returns the fields of a dataclass, a model, an attrs class or a named tuple by name; else nothing."""
    return _record_fields(cls, getattr(cls, "__dict__", {}).get("__pydantic_validator__"))


def declared_fields(cls: type) -> Mapping[str, Field]:
    """Returns the `record_fields` of a class that `has_declared_fields`; else nothing."""
    return record_fields(cls) if has_declared_fields(cls) else {}


def validated_fields(cls: type) -> Mapping[str, ValidatedField]:
    """Returns the fields of a class that `is_validated`, including the `InitVar`s of a dataclass; else nothing."""
    return _validated_fields(cls, getattr(cls, "__dict__", {}).get("__pydantic_validator__"))


def required_keys(typed_dict: type, hints: Mapping[str, object]) -> list[str]:
    """Returns the required keys of a TypedDict, given its resolved annotations.

    The class's own `__required_keys__` misses `Required` and `NotRequired` in annotations that are strings.
    """
    listed = vars(typed_dict)["__required_keys__"]
    qualifiers = {name: get_origin(hint) for name, hint in hints.items()}
    return [name for name, it in qualifiers.items() if it is Required or (name in listed and it is not NotRequired)]


@functools.lru_cache(maxsize=4096)
def _record_fields(cls: type, _validator: object) -> Mapping[str, Field]:
    """Computes `record_fields`.

    `_validator` is only a part of the cache key. When Pydantic rebuilds a class, it replaces both its fields and its
    validator, so the outdated fields are not found again.
    """
    if is_pydantic_model(cls):
        return validated_fields(cls)
    if is_attrs_class(cls):
        return {field.name: field for field in _attrs_fields(cls)}
    if dataclasses.is_dataclass(cls):
        return {field.name: field for field in _dataclass_fields(cls)}
    return {field.name: field for field in _tuple_fields(cls)} if is_named_tuple(cls) else {}


@functools.lru_cache(maxsize=4096)
def _validated_fields(cls: type, _validator: object) -> Mapping[str, ValidatedField]:
    return {name: _validated_field(name, info) for name, info in getattr(cls, "__pydantic_fields__", {}).items()}


def _validated_field(name: str, info: FieldInfo) -> ValidatedField:
    read_as = info.validation_alias
    choices: list[Any] = [] if read_as is None else getattr(read_as, "choices", [read_as])
    return ValidatedField(
        name=name,
        annotation=info.annotation,
        parameter=name,
        default=NO_DEFAULT if info.is_required() or info.default_factory is not None else info.default,
        factory=info.default_factory,
        other_names=tuple(aliases_in(info)),
        alias=None if info.serialization_alias == name else info.serialization_alias,
        info=info,
        paths=tuple([choice] if isinstance(choice, str) else list(choice.path) for choice in choices),
        is_excluded=bool(info.exclude),
    )


def _dataclass_fields(cls: type) -> Iterator[Field]:
    by_pydantic = validated_fields(cls)
    for field in dataclasses.fields(cls):
        validated = by_pydantic.get(field.name)
        yield Field(
            name=field.name,
            annotation=field.type,
            parameter=field.name if field.init else None,
            default=NO_DEFAULT if field.default is dataclasses.MISSING else field.default,
            factory=None if field.default_factory is dataclasses.MISSING else field.default_factory,
            other_names=(*aliases_of(field), *(validated.other_names if validated else ())),
            alias=validated.alias if validated else None,
            metadata=field.metadata,
        )


def _attrs_fields(cls: type) -> Iterator[Field]:
    for field in getattr(cls, "__attrs_attrs__", ()):
        # `attrs.Factory` and the sentinel for a missing default are recognised without importing attrs.
        has_factory = hasattr(field.default, "takes_self")
        yield Field(
            name=field.name,
            annotation=field.type or Any,
            parameter=(getattr(field, "alias", None) or field.name) if field.init else None,
            default=NO_DEFAULT if has_factory or type(field.default).__name__ == "_Nothing" else field.default,
            factory=field.default.factory if has_factory else None,
            factory_takes_record=has_factory and field.default.takes_self,
        )


def _tuple_fields(cls: type) -> Iterator[Field]:
    defaults = getattr(cls, "_field_defaults", {})
    names = getattr(cls, "_fields", ())
    for name in names if isinstance(names, (tuple, list)) else ():  # a property has the names of one instance
        yield Field(name=name, annotation=Any, parameter=name, default=defaults.get(name, NO_DEFAULT))


def aliases_in(*metadata: object) -> list[str]:
    """Returns the validation aliases of those `metadata` objects that were created by Pydantic's `Field`."""
    aliases = (getattr(each, "validation_alias", None) for each in metadata)
    return [it for each in aliases for it in getattr(each, "choices", [each]) if isinstance(it, str)]


def aliases_of(field: dataclasses.Field[object]) -> list[str]:
    """Returns the former names of a field, from `field(metadata={"formerly": ...})`."""
    given = field.metadata.get("formerly", ())
    return [given] if isinstance(given, str) else list(given)


def former_names(cls: type) -> dict[str, str]:
    """Maps the former names of a record's fields to their present names. Names that are in use again are left out."""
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
