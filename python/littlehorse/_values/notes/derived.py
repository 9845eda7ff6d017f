"""Derives the encoding of a class that nobody has registered: from Pydantic's schema of it, or from its base class."""

from __future__ import annotations

import importlib.util
import json
import sys
import typing
from typing import Any, get_args, get_origin

from littlehorse._text.class_names import class_name, is_frozen
from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.converter.reflection import is_union
from littlehorse._values.registry import TypeEncoding, encoding_of

PYDANTIC_MIN = (2, 11)
"""The first version that can read the fields of any model by their names."""

_BY_SCHEMA_TYPE = {"string": str, "integer": int, "number": float, "boolean": bool, "array": list, "object": dict}
_BASES = (str, int, float, list, dict, set, frozenset, tuple)

_derived: dict[type, TypeEncoding] = {}
_described: set[type] = set()


def require_pydantic(model: Any) -> None:
    """Completes a model whose schema is built at its first use. Raises UnsupportedAnnotation."""
    version = sys.modules["pydantic"].VERSION
    if tuple(map(int, version.split(".")[:2])) < PYDANTIC_MIN:
        needed = ".".join(map(str, PYDANTIC_MIN))
        raise UnsupportedAnnotation(f"the model {model.__name__} needs Pydantic {needed} or later, not {version}")
    try:
        if not model.__pydantic_complete__:
            model.model_rebuild(_parent_namespace_depth=0)
    except (NameError, TypeError) as error:
        raise UnsupportedAnnotation(
            f"Pydantic cannot complete {model.__name__}: {str(error).splitlines()[0]}"
        ) from error


def schema_annotation(annotation: Any, default: object) -> Any:
    """Returns the Python class of the JSON that Pydantic writes for an annotation, such as `str` or `dict`.

    Returns Any if there are several such classes, and `default` if Pydantic has no schema for the annotation.
    """
    from pydantic import PydanticUserError, TypeAdapter

    try:
        schema = TypeAdapter(annotation).json_schema(mode="serialization")
    except PydanticUserError:
        return default
    # A model whose serializer has no return annotation has a schema without a type. It is assumed to write an object.
    return dict if schema.keys() <= {"title", "description"} and default is dict else _class_of_schema(schema)


def _class_of_schema(schema: dict[str, Any]) -> object:
    if "$ref" in schema:
        return _class_of_schema(schema["$defs"][schema["$ref"].rpartition("/")[2]])
    return _BY_SCHEMA_TYPE.get(str(schema.get("type")), Any)


def _adapter_encoding(cls: type, annotation: Any) -> TypeEncoding | None:
    from pydantic import PydanticUserError, TypeAdapter

    try:
        adapter = TypeAdapter[Any](annotation)
    except PydanticUserError:
        return None
    if adapter.core_schema["type"] in ("is-instance", "is-subclass", "callable"):
        return None
    return TypeEncoding(
        class_name(cls),
        cls,
        lambda value: adapter.dump_python(value, mode="json", round_trip=True, warnings=False),
        lambda data: adapter.validate_json(json.dumps(data)),
        schema_annotation(annotation, Any),
    )


def _subclass_encoding(cls: Any) -> TypeEncoding | None:
    """Returns the encoding of a class like `class UserId(str)`, whose instances are made without its constructor."""
    base: Any = next((base for base in _BASES if issubclass(cls, base)), None)
    if base in (str, int, float, tuple, frozenset):
        return TypeEncoding(class_name(cls), cls, _exact(base), lambda data: base.__new__(cls, data), base)
    if base is not None and cls.__init__ is base.__init__:
        return TypeEncoding(class_name(cls), cls, base, cls, base)
    inherited = encoding_of(cls)
    if inherited is not None and inherited.name in ("decimal", "uuid"):
        return TypeEncoding(class_name(cls), cls, inherited.to_data, cls, str)
    return None


def _exact(base: Any) -> Any:
    """Returns the function that converts an instance of a subclass to `base`, bypassing an overridden `__str__`."""
    return base if base in (tuple, frozenset) else lambda value: base.__getnewargs__(value)[0]


def derived_encoding(cls: type) -> TypeEncoding | None:
    """Returns the encoding of a class that is no record, if it can be derived."""
    if cls not in _derived:
        has_schema = hasattr(cls, "__get_pydantic_core_schema__") and importlib.util.find_spec("pydantic")
        if (encoding := _adapter_encoding(cls, cls) if has_schema else _subclass_encoding(cls)) is None:
            return None
        _derived[cls] = encoding
    return _derived[cls]


def known_derived_encoding(cls: type) -> TypeEncoding | None:
    """Returns the encoding that has already been derived for a class, because an annotation has named that class."""
    return _derived.get(cls)


def has_own_validator(cls: type) -> bool:
    """Returns whether Pydantic's schema of a class reads its values, and so may normalise them, as `EmailStr` does."""
    return cls in _derived and hasattr(cls, "__get_pydantic_core_schema__")


def remember_metadata(cls: type, annotation: object) -> TypeEncoding | None:
    """Returns the encoding that a serializer and a validator in `Annotated` give a class.

    It then serves the bare class too, because the stored code of a workflow keeps no metadata.
    """
    members = get_args(annotation) if is_union(annotation) else (annotation,)
    annotated = next((member for member in members if get_origin(member) is typing.Annotated), None)
    metadata = get_args(annotated)[1:]
    if any(hasattr(item, "__get_pydantic_core_schema__") for item in metadata) and (
        encoding := _adapter_encoding(cls, annotated)
    ):
        _derived[cls] = encoding
        _described.add(cls)
    return _derived.get(cls)


def is_described_by_metadata(cls: object) -> bool:
    """Returns whether `remember_metadata` has made the encoding of a class."""
    return isinstance(cls, type) and cls in _described


def derived_encoding_named(name: str) -> TypeEncoding | None:
    """Returns the encoding with this name that this process has derived, if any.

    Pydantic's own classes, such as `ImportString`, are left out. They only mark annotations, and are no classes of
    values.
    """
    encodings = [
        encoding for encoding in list(_derived.values()) if encoding.name == name and not name.startswith("pydantic.")
    ]
    # The program's own class is preferred to a frozen copy of it.
    return min(encodings, key=lambda encoding: is_frozen(encoding.cls), default=None)
