"""Reads records without running the code of their classes, so that an object is validated only where it enters.

A validator, `model_post_init` or `__post_init__` has already run when one step passes an object to the next. A second
run could change the object or refuse it, because the date or the release is another one by then.

The sender and the receiver of a value must read its JSON alike, because its type notes are differences from that
reading. So the sender reads it in `collecting`, and names the classes whose code it has left out. The receiver reads it
in `skipping` with these names. Any other class, such as another application's own copy, validates as usual.

A class without code is not named, which keeps most values free of notes. Its version lists it instead, and the line is
added once a later release has given the class its first validator (`plain_classes` in `_definitions/spec_schemas.py`).
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from contextvars import ContextVar
from typing import Any, get_args

from littlehorse._text.class_names import cached_by_class, class_name
from littlehorse._values.classes import (
    declared_fields,
    has_attrs_code,
    has_declared_fields,
    is_pydantic_model,
    is_row_class,
    origin_of,
    validated_fields,
)

type _Schema = Mapping[str, Any]
type FieldHook = Callable[[str, Any], object]
"""Gets the name of a field and the result of its validators, and returns the value of the field."""

_VALIDATORS = ("function-after", "function-before", "function-wrap")
_USERS_DATA = ("default", "metadata", "expected", "members", "config", "serialization")
"""The keys of a core schema whose contents are no schemas of its parts."""
_CHECKS = frozenset((
    "gt", "ge", "lt", "le", "multiple_of", "min_length", "max_length", "pattern", "max_digits", "decimal_places",
    "now_op", "tz_constraint", "strip_whitespace", "to_lower", "to_upper", "validate_default", "post_init",
))  # fmt: skip
"""The keys of a core schema that refuse or change a value of the right class."""

_decide: ContextVar[Callable[[type], bool] | None] = ContextVar("littlehorse_as_sent", default=None)


@contextlib.contextmanager
def _deciding(decide: Callable[[type], bool]) -> Iterator[None]:
    token = _decide.set(decide)
    try:
        yield
    finally:
        _decide.reset(token)


def collecting(names: set[str], names_all: bool = False) -> contextlib.AbstractContextManager[None]:
    """Leaves out the code of all classes during the block, and adds their names to the set.

    With `names_all`, it also adds the classes without code, for a receiver that cannot tell the sender's release.
    """

    def note(cls: type) -> bool:
        if has_code(cls) or (names_all and is_plain(cls)):
            names.add(name_as_sent(cls))
        return has_code(cls)

    return _deciding(note)


def skipping(names: Collection[str]) -> contextlib.AbstractContextManager[None]:
    """Leaves out the code of these classes during the block."""
    return _deciding(lambda cls: has_code(cls) and name_as_sent(cls) in names)


def is_skipped(cls: type) -> bool:
    """Returns whether a class has code that must not run now."""
    decide = _decide.get()
    return decide is not None and decide(cls)


def is_plain(cls: type) -> bool:
    """Returns whether a class of records runs no code when it is read, so that a later release may add some."""
    return has_declared_fields(cls) and _can_be_blank(cls) and not has_code(cls)


@cached_by_class
def name_as_sent(cls: type) -> str:
    """Returns the name by which a sender refers to a class."""
    return class_name(origin_of(cls))


@cached_by_class
def has_code(cls: Any) -> bool:
    """Returns whether reading a record, or a record inside a model, runs the program's code or looks at the clock.

    A row of an ORM, or a class with its own `__new__`, is complete only after its constructor, so it never counts.
    """
    if not is_pydantic_model(cls):
        is_checked = hasattr(cls, "__post_init__") or hasattr(cls, "__pydantic_validator__")
        return ((dataclasses.is_dataclass(cls) and is_checked) or has_attrs_code(cls)) and _can_be_blank(cls)
    if not _can_be_blank(cls):
        return False
    schemas = list(_schemas_in(cls.__pydantic_core_schema__))
    own = _own_validators(schemas)
    return any(_is_validator(it, own) or "now_op" in it or _has_initialiser(it) for it in schemas)


def _can_be_blank(cls: Any) -> bool:
    return cls.__new__ is object.__new__ and not is_row_class(cls)


def record_as_sent(cls: type, fields: Mapping[str, object]) -> object:
    """Returns a dataclass or an attrs instance with these fields. The others get their defaults, or else None."""
    record: object = object.__new__(cls)
    for name, field in declared_fields(cls).items():
        if name in fields or not field.is_required:
            object.__setattr__(record, name, fields[name] if name in fields else field.default_for(record))
        elif field.parameter:  # the codec has made sure that it allows None
            object.__setattr__(record, name, None)
    return record


@cached_by_class
def reader_as_sent(model: Any) -> Any:
    """Returns a `SchemaValidator` that only parses the JSON of a model."""
    schema = model.__pydantic_core_schema__
    parsing = _without_code(schema, _own_validators(list(_schemas_in(schema))))
    return sys.modules["pydantic_core"].SchemaValidator(parsing)


def _schemas_in(part: object) -> Iterator[_Schema]:
    if isinstance(part, Mapping):
        is_schema = isinstance(part.get("type"), str)
        if is_schema:
            yield part
        for key, inner in part.items():
            if not (is_schema and key in _USERS_DATA):
                yield from _schemas_in(inner)
    elif isinstance(part, list | tuple):
        for inner in part:
            yield from _schemas_in(inner)


def _own_validators(schemas: list[_Schema]) -> list[object]:
    """Returns the functions that the models declare as validators. Other functions in a schema parse a type."""
    kinds = tuple(getattr(sys.modules["pydantic"], f"{it}Validator") for it in ("After", "Before", "Wrap"))
    found: list[object] = []
    for model in {schema["cls"] for schema in schemas if schema["type"] == "model"}:
        decorators = model.__pydantic_decorators__
        found += [it.func for it in (*decorators.field_validators.values(), *decorators.model_validators.values())]
        pending = [field.info.rebuild_annotation() for field in validated_fields(model).values()]
        aliases = set()
        for part in pending:  # the list grows
            if isinstance(part, kinds):
                found.append(part.func)
            elif hasattr(part, "__value__") and id(part) not in aliases:  # an alias may contain itself
                aliases.add(id(part))
                pending.append(part.__value__)
            pending += get_args(part)
    return found


def _is_validator(schema: _Schema, own: list[object]) -> bool:
    return schema["type"] in _VALIDATORS and schema["function"]["function"] in own


def _has_initialiser(schema: _Schema) -> bool:
    """Pydantic also uses `model_post_init` to give private attributes their defaults, which is no code of the class."""
    if schema["type"] == "model" and schema.get("post_init"):
        hook = schema["cls"].model_post_init
        return hasattr(hook, "__wrapped__") or not hook.__module__.startswith("pydantic.") or schema["custom_init"]
    return bool(schema.get("post_init") or schema.get("custom_init"))


def _has_own_format(schema: _Schema) -> bool:
    """Returns whether the program itself writes a part, so that only its validator may be able to read it."""
    while True:
        write = schema.get("serialization", {}).get("function")
        is_own = write is not None and not str(getattr(write, "__module__", "pydantic")).startswith("pydantic")
        if is_own or schema["type"] == "is-instance":
            return True
        if schema["type"] not in (*_VALIDATORS, "nullable"):
            return False
        schema = schema["schema"]


def _without_code(part: Any, own: list[object]) -> Any:
    if isinstance(part, list | tuple):
        return type(part)(_without_code(inner, own) for inner in part)
    if not isinstance(part, Mapping):
        return part
    if not isinstance(part.get("type"), str):  # it lists fields, or the members of a union by their tags
        return {key: _without_code(inner, own) for key, inner in part.items()}
    if _has_own_format(part) or (part["type"] == "model" and not has_code(part["cls"])):
        return part
    reference = {"ref": part["ref"]} if "ref" in part else {}
    if _is_validator(part, own):
        return _without_code(part["schema"], own) | reference
    kept = {key: it if key in _USERS_DATA else _without_code(it, own) for key, it in part.items() if key not in _CHECKS}
    if part["type"] != "model":
        return kept | ({"post_init": False} if part["type"] == "dataclass" else {})
    cls = part["cls"]
    model = {key: it for key, it in kept.items() if key not in ("ref", "generic_origin")}
    model |= {"cls": _creator_of(cls), "custom_init": False}
    if not cls.__private_attributes__:
        return model | reference
    complete = {"type": "no-info", "function": _with_private_defaults}
    return {"type": "function-after", "function": complete, "schema": model} | reference


def _creator_of(cls: type) -> type:
    """Returns a class that creates instances of a model, for a changed schema.

    Given the real class, Pydantic would take that class's validator instead of building one from the schema.
    """
    return type(cls.__name__, (), {"__new__": staticmethod(functools.partial(object.__new__, cls))})


def reader_with_hook(model: Any, hook: FieldHook) -> Any:
    """Returns a model's `SchemaValidator` in which `hook` follows the validators of each field that is given."""
    schema = model.__pydantic_core_schema__
    definitions = {it["ref"]: it for it in schema.get("definitions", ())}

    def hooked_field(name: str, part: _Schema) -> _Schema:
        if part["type"] in ("model-field", "default"):
            return {**part, "schema": hooked_field(name, part["schema"])}
        function = {"type": "no-info", "function": functools.partial(hook, name)}
        return {"type": "function-after", "function": function, "schema": part}

    def hooked(part: _Schema) -> _Schema:
        if part["type"] == "definition-ref":
            return hooked(definitions[part["schema_ref"]])
        if part["type"] == "model-fields":
            return {**part, "fields": {name: hooked_field(name, it) for name, it in part["fields"].items()}}
        kept = {key: it for key, it in part.items() if key not in ("ref", "generic_origin")}
        kept |= {"cls": _creator_of(model)} if part["type"] == "model" else {}
        return kept | ({"schema": hooked(part["schema"])} if "schema" in part else {})

    return sys.modules["pydantic_core"].SchemaValidator(hooked(schema))


def _with_private_defaults(model: object) -> object:
    object.__setattr__(model, "__pydantic_private__", dict(private_defaults(type(model))))
    return model


def private_defaults(cls: Any) -> Iterator[tuple[str, object]]:
    """Yields the private attributes of a model that have a default, with its value."""
    from pydantic_core import PydanticUndefined

    for name, attribute in cls.__private_attributes__.items():
        default = attribute.default_factory() if attribute.default_factory else attribute.get_default()
        if default is not PydanticUndefined:
            yield name, default
