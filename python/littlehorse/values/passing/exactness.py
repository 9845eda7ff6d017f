"""Recognises the values that certainly arrive unchanged, so that no copy has to be read back and compared.

Such a value has exactly the declared classes, and its records have no code, bounds or options. Anything that is not
listed here gets the full check.
"""

from __future__ import annotations

import dataclasses
import functools
import math
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from types import MemberDescriptorType, NoneType
from typing import Any, get_args, get_origin

from littlehorse.lh_struct import is_lh_struct
from littlehorse.values.converter.json_values import is_pydantic_model, require_supported
from littlehorse.values.converter.reflection import field_annotations, is_union
from littlehorse.values.passing.unions import has_validators

Test = Callable[[Any], bool]

_SCALARS: dict[Any, Test] = {
    str: lambda value: type(value) is str,
    int: lambda value: type(value) is int,
    bool: lambda value: type(value) is bool,
    float: lambda value: type(value) is float and math.isfinite(value),
    Decimal: lambda value: type(value) is Decimal and value.is_finite(),
}
_SCALAR_SCHEMAS = {cls.__name__.lower(): test for cls, test in _SCALARS.items()}

_NEUTRAL_KEYS = {
    "type",
    "schema",
    "metadata",
    "ref",
    "cls",
    "model_name",
    "fields",
    "items_schema",
    "default",
    "config",
}
_NEUTRAL_KEYS |= {"default_factory", "default_factory_takes_data", "definitions", "schema_ref", "frozen"}
"""The keys in Pydantic's core schemas that do not change how a value with all its fields is written and read."""
_OFF_KEYS = ("custom_init", "root_model", "computed_fields")
"""The keys that are neutral while they are false or empty."""

_METHODS = ("__new__", "__getattribute__", "__setattr__", "model_dump", "model_validate_json")
"""The methods by which a class could change what is written or read."""


def _never(value: Any) -> bool:
    return False


def exactness_test(annotation: Any, outer: tuple[type, ...] = ()) -> Test:
    """Returns a test of the values of an annotation. One that passes is read back unchanged, if it can be written."""
    arguments = get_args(annotation)
    if get_origin(annotation) is list and arguments:
        return _list_of(exactness_test(arguments[0], outer))
    if is_union(annotation) and len(arguments) == 2 and arguments[1] is NoneType:
        return _optional(exactness_test(arguments[0], outer))
    if not isinstance(annotation, type) or annotation in outer:
        return _never
    if is_pydantic_model(annotation):
        return _of_schema(annotation.__pydantic_core_schema__, {})  # type: ignore[attr-defined]
    if not dataclasses.is_dataclass(annotation):
        return _SCALARS.get(annotation, _never)
    hints, fields = field_annotations(annotation), dataclasses.fields(annotation)
    constructor = getattr(getattr(vars(annotation).get("__init__"), "__code__", None), "co_qualname", "")
    is_generated = constructor.startswith("__create_fn__") and not has_validators(annotation)
    if not (is_generated and all(it.init and not it.metadata for it in fields)):
        return _never
    return _record(annotation, {it.name: exactness_test(hints.get(it.name), (*outer, annotation)) for it in fields})


@functools.lru_cache(maxsize=1024)
def _model_test(cls: Any) -> Test:
    return exactness_test(cls) if is_pydantic_model(cls) and cls.__pydantic_complete__ else _never


def exact_model_texts(values: Sequence[Any], cls: Any) -> list[str]:
    """Returns the JSON texts of exact instances of a model, from Pydantic's quick writer; none for any other values."""
    try:
        if not (values and type(values[0]) is cls and all(map(_model_test(cls), values))):  # type: ignore[arg-type]
            return []
        texts = [cls.__pydantic_serializer__.to_json(each).decode() for each in values]
        require_supported(f"[{','.join(texts)}]")
    except (AttributeError, ValueError):  # the converter explains an empty instance, or what JSON lacks
        return []
    return texts


def _of_schema(schema: Any, known: Mapping[str, Any]) -> Test:
    """Does the same for a core schema of Pydantic. `known` has its definitions, without the ones around it."""
    if any(key not in _NEUTRAL_KEYS and (key not in _OFF_KEYS or schema[key]) for key in schema):
        return _never
    match schema["type"]:
        case "definitions":
            return _of_schema(schema["schema"], {it["ref"]: it for it in schema["definitions"]})
        case "definition-ref" if (name := schema["schema_ref"]) in known:
            return _of_schema(known[name], {ref: it for ref, it in known.items() if ref != name})
        case "default" | "model-field":
            return _of_schema(schema["schema"], known)
        case "nullable":
            return _optional(_of_schema(schema["schema"], known))
        case "list" if "items_schema" in schema:
            return _list_of(_of_schema(schema["items_schema"], known))
        case "model" if schema.get("config", {}).keys() <= {"title"}:
            inner = schema["schema"]
            if inner["type"] == "model-fields" and all(key in _NEUTRAL_KEYS or not inner[key] for key in inner):
                return _record(schema["cls"], {name: _of_schema(it, known) for name, it in inner["fields"].items()})
    return _SCALAR_SCHEMAS.get(schema["type"], _never)


def _optional(test: Test) -> Test:
    return lambda value: value is None or test(value)


def _list_of(test: Test) -> Test:
    return lambda value: type(value) is list and all(map(test, value))


def _has_own_code(cls: Any, fields: Mapping[str, Test]) -> bool:
    """Returns whether a class has a native base, replaces one of the methods, or has a descriptor for a field."""
    for base in (it for it in cls.__mro__[:-1] if it.__module__ not in ("pydantic.main", "typing")):
        is_frozen = getattr(vars(base).get("__dataclass_params__"), "frozen", False)
        if any(name in vars(base) for name in _METHODS if not (is_frozen and name == "__setattr__")):
            return True
        members = (type(vars(base).get(name)) for name in fields)
        if any(hasattr(it, "__get__") and it is not MemberDescriptorType for it in members):
            return True
    return type(cls).__call__ is not type.__call__


def _record(cls: Any, fields: dict[str, Test]) -> Test:
    if is_lh_struct(cls) or _has_own_code(cls, fields):
        return _never
    is_model, tests = is_pydantic_model(cls), list(fields.items())

    def test(value: Any) -> bool:
        if type(value) is not cls:
            return False
        if is_model and (value.__pydantic_extra__ or value.__pydantic_private__ or len(vars(value)) != len(tests)):
            return False
        for name, is_exact in tests:  # noqa: SIM110  # a generator takes twice as long
            if not is_exact(getattr(value, name, _never)):
                return False
        return True

    return test
