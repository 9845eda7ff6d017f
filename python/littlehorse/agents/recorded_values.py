"""Converts Python values and exceptions to JSON and back, with their types, so that hooks see the same in a replay.

A class is found by its name among the modules that are already imported, and Pydantic validates its value. No code is
imported or unpickled. If the class is missing or has changed, the value is returned as plain JSON.

A result is recorded in its JSON form, which is what the model reads. State is recorded by its attributes, because that
form can lack fields, hide secrets, or change when it is validated again.

Scalars and lists are recorded as they are. Any other value becomes an object whose only key names its encoding, so
`(1, b"a")` is recorded as `{"tuple": [1, {"bytes": "61"}]}`. `decode` reads the output of all three encoders.
"""

from __future__ import annotations

import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterator
from dataclasses import MISSING, fields, is_dataclass
from functools import lru_cache
from typing import Any

from pydantic import BaseModel, PydanticUserError, Secret, SecretBytes, SecretStr, TypeAdapter, ValidationError
from pydantic_core import PydanticCustomError, PydanticSerializationError, to_json, to_jsonable_python

from littlehorse._text.stored_modules import present_module
from littlehorse._values.classes import declared_fields, former_names
from littlehorse._values.files.content import stored_field
from littlehorse.agents.renamed_fields import require_same_fields

_COLLECTIONS: dict[str, Any] = {"tuple": tuple, "set": set, "frozenset": frozenset}

_TOOL_RETURN = "pydantic_ai.messages:ToolReturn"
"""A class whose fields can have any type, so that its JSON form would not restore them."""

SECRETS = (SecretStr, SecretBytes, Secret)
"""The types that Pydantic writes as asterisks."""


def encode(value: Any) -> Any:
    """Converts a value to JSON. Raises PydanticSerializationError if Pydantic cannot serialize a part of it."""
    return _encode(value, encode)


def encode_state(value: Any) -> Any:
    """Converts a value with its secrets and private attributes. Raises like `encode`; RecursionError for a cycle."""
    kind = type(value)
    if isinstance(value, Iterator):
        raise PydanticSerializationError("An iterator or a file would be consumed")
    if isinstance(value, SECRETS):
        return {"call": [_name_of(kind), encode_state([value.get_secret_value()])]}
    if kind in (Counter, OrderedDict):
        return {"call": [_name_of(kind), encode_state([dict(value)])]}
    if kind is deque:
        return {"call": [_name_of(kind), encode_state([list(value), value.maxlen])]}
    if kind is defaultdict:
        factory = value.default_factory
        return {"defaultdict": [_name_of(factory) if isinstance(factory, type) else "", encode_state(dict(value))]}
    if (isinstance(value, BaseModel) or is_dataclass(kind)) and _class_named(_name_of(kind)) is kind:
        state = value.__getstate__() if isinstance(value, BaseModel) else attributes_of(value)
        # These attributes, such as a cached property, must not look like fields that a release has removed.
        others = sorted(getattr(value, "__dict__", {}).keys() - declared_fields(kind).keys())
        return {"instance": [_name_of(kind), encode_state(state), *others]}
    return _encode(value, encode_state)


def encode_exactly(value: Any) -> Any:
    """Like `encode_state`, but raises ValueError if a replay would get another value."""
    encoded = encode_state(value)
    restored = decode(encoded)
    if restored != value and repr(restored) != repr(value):  # NaN differs from itself
        raise ValueError(
            f"a replay could not restore this {type(value).__name__}. Use JSON data, or dataclasses and Pydantic "
            "models that are defined at the top level of a module"
        )
    return encoded


def attributes_of(value: Any) -> dict[str, Any]:
    """Returns the attributes of an object, including the slots of a dataclass and the private ones of a model."""
    found = dict(getattr(value, "__dict__", {}))
    if isinstance(value, BaseModel):
        return found | (value.__pydantic_extra__ or {}) | (value.__pydantic_private__ or {})
    names = [field.name for field in fields(value)] if is_dataclass(value) else []
    return found | {name: it for name in names if (it := stored_field(value, name, MISSING)) is not MISSING}


def _encode(value: Any, encode: Callable[[Any], Any]) -> Any:
    """`encode` converts the parts of the value."""
    kind = type(value)
    if value is None or kind in (str, int, float, bool):
        return value
    if kind is list:
        return [encode(item) for item in value]
    if kind is dict:
        return {"dict": [[encode(key), encode(item)] for key, item in value.items()]}
    if kind in _COLLECTIONS.values():
        return {kind.__name__: [encode(item) for item in value]}
    if kind is bytes:
        return {"bytes": value.hex()}
    if isinstance(value, _class_named(_TOOL_RETURN) or ()):
        return {"tool_return": {field.name: encode(getattr(value, field.name)) for field in fields(value)}}
    if isinstance(value, BaseException):
        return {"exception": _encode_exception(value)}
    return {"object": [_name_of(kind), _plain(value)]}


def decode(encoded: Any) -> Any:
    """Returns the value that `encode` or `encode_state` has converted."""
    if isinstance(encoded, list):
        return [decode(item) for item in encoded]
    if not isinstance(encoded, dict):
        return encoded
    ((kind, content),) = encoded.items()
    match kind:
        case "dict":
            return {decode(key): decode(item) for key, item in content}
        case "bytes":
            return bytes.fromhex(content)
        case "tool_return":
            return (_class_named(_TOOL_RETURN) or dict)(**{name: decode(item) for name, item in content.items()})
        case "exception":
            return _decode_exception(content)
        case "object":
            return _decode_object(*content)
        case "call":
            return _decode_call(content[0], decode(content[1]))
        case "defaultdict":
            return defaultdict(_class_named(content[0]), decode(content[1]))
        case "instance":
            return _decode_instance(content[0], decode(content[1]))
    return _COLLECTIONS[kind](decode(content))


def _plain(value: Any) -> Any:
    return to_jsonable_python(value, by_alias=True, bytes_mode="base64")


def _name_of(kind: type[Any]) -> str:
    return f"{kind.__module__}:{kind.__qualname__}"


def _class_named(name: str) -> type[Any] | None:
    module, _, path = name.partition(":")
    found: Any = sys.modules.get(present_module(module))
    for attribute in path.split("."):
        found = getattr(found, attribute, None)
    return found if isinstance(found, type) else None


@lru_cache(maxsize=256)
def _adapter(kind: Any) -> TypeAdapter[Any]:
    return TypeAdapter(kind)


def _decode_object(name: str, plain: Any) -> Any:
    """Returns an object of the class if it has exactly this JSON form, which is what the model reads."""
    kind: Any = _class_named(name)
    if kind is None:
        return plain
    try:
        value = _adapter(kind).validate_json(to_json(plain))
    except ValidationError, PydanticUserError:
        return plain
    return value if _plain(value) == plain else plain


def _decode_call(name: str, arguments: list[Any]) -> Any:
    kind = _class_named(name)
    is_known = kind is not None and issubclass(kind, (*SECRETS, Counter, OrderedDict, deque))
    return kind(*arguments) if kind and is_known else arguments[0]


def _decode_instance(name: str, state: dict[str, Any]) -> Any:
    """Creates a model or a dataclass without its validators. Fields that a release has added get their defaults."""
    kind = _class_named(name)
    if kind is not None and issubclass(kind, BaseModel) and "__dict__" in state:
        state = state | {"__dict__": _renamed(kind, state["__dict__"])}
        model = kind.__new__(kind)
        added = {
            key: field.get_default(call_default_factory=True, validated_data=state["__dict__"])
            for key, field in kind.model_fields.items()
            if key not in state["__dict__"] and not field.is_required()
        }
        model.__setstate__(state | {"__dict__": state["__dict__"] | added})
        return model
    if kind is None or not is_dataclass(kind):
        return state.get("__dict__", state)
    value, state = object.__new__(kind), _renamed(kind, state)
    for field in fields(kind):
        if field.name in state or hasattr(value, field.name):
            continue
        if field.default_factory is not MISSING:
            state[field.name] = field.default_factory()
        elif field.default is not MISSING:
            state[field.name] = field.default
    for key, item in state.items():
        if hasattr(value, "__dict__") or hasattr(kind, key):  # a release may have removed a slot
            object.__setattr__(value, key, item)
    return value


def _renamed(kind: type, attributes: dict[str, Any]) -> dict[str, Any]:
    present = former_names(kind)
    return {present.get(name, name): value for name, value in attributes.items()}


def require_whole_instances(encoded: object, is_checked: Callable[[type], bool] = lambda _: True) -> None:
    """Raises Renamed if `decode` would replace a field of a model or a dataclass with the default of another."""
    match encoded:
        case {"instance": [name, {"dict": pairs}, *others]} if (kind := _class_named(name)) and is_checked(kind):
            state = dict(pairs)
            names = dict(state["__dict__"]["dict"]) if "__dict__" in state else state
            require_same_fields(kind, names.keys() - set(others), names)
    for part in encoded.values() if isinstance(encoded, dict) else encoded if isinstance(encoded, list) else ():
        require_whole_instances(part, is_checked)


def _encode_or_describe(value: Any) -> Any:
    """Converts a part of an exception. Objects such as the request of an HTTP error become text."""
    try:
        return encode(value)
    except PydanticSerializationError, ValueError, RecursionError:
        return repr(value)


def _encode_exception(error: BaseException) -> dict[str, Any]:
    if isinstance(error, ValidationError):
        details = error.errors(include_url=False, include_context=False)
        problems = [[each["type"], each["loc"], each["msg"], _encode_or_describe(each["input"])] for each in details]
        return {"title": error.title, "problems": problems}
    return {
        "classes": [_name_of(kind) for kind in type(error).__mro__ if issubclass(kind, BaseException)],
        "args": [_encode_or_describe(argument) for argument in error.args],
        "attributes": {name: _encode_or_describe(value) for name, value in vars(error).items()},
    }


def _decode_exception(content: dict[str, Any]) -> BaseException:
    """Creates an exception without its `__init__`, whose parameters often differ from its `args`."""
    if "problems" in content:
        problems: list[Any] = [
            {"type": PydanticCustomError(kind, "{text}", {"text": text}), "loc": tuple(place), "input": decode(given)}
            for kind, place, text, given in content["problems"]
        ]
        return ValidationError.from_exception_data(content["title"], problems)
    found = (_class_named(name) for name in content["classes"])
    kind = next(each for each in found if each is not None and issubclass(each, BaseException))
    if _name_of(kind) != content["classes"][0]:  # a local class, or one that a release has removed
        kind = type(content["classes"][0].replace(":", ".").rpartition(".")[2], (kind,), {})
    arguments = decode(content["args"])
    error: BaseException = kind.__new__(kind, *arguments)
    error.args = tuple(arguments)
    vars(error).update({name: decode(value) for name, value in content["attributes"].items()})
    return error
