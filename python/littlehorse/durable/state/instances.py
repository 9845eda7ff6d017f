"""Describes how exceptions, instances and local classes are stored: by their attributes, without their code.

`Line(sku="tea", count=2)` has the parts `[Line, "sku", "tea", "count", 2]`. Loading makes a blank instance and sets its
slots and its `__dict__` directly. No `__init__`, `__setattr__` or `__reduce__` runs, so a row cannot call a function,
and an object can be made before the objects that it refers to, which cycles need.

A *shape* (`shapes/registry.py`) is the set of functions that take an object apart, make a blank object, and fill it.
The *native base* of a class decides on its shape: `object` for a plain instance, `dict` or `list` for a container with
attributes, `tuple` or `str` for an immutable value with attributes.
"""

from __future__ import annotations

import abc
import contextlib
import decimal
import enum
import importlib
import json
import operator
import sys
import types
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.message import Message

from littlehorse._text.class_names import FROZEN_MODULE, cached_by_class
from littlehorse._values.classes import (
    is_declarative_class,
    is_row_class,
)
from littlehorse._values.errors import new_exception
from littlehorse._values.notes import records
from littlehorse._values.registry.hooks import is_collection_class, orm
from littlehorse.durable.machine.copies import Copy
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state import tracebacks
from littlehorse.durable.state.shapes import BY_CLASS, BY_TAG, NotStorable, Shape, flat, pairs
from littlehorse.durable.state.shapes.registered import REGISTERED, retained_encoding

LOCAL = "__lh_local__"
"""Attribute of a class that was loaded from a row."""


# Bits of `type.__flags__`.
_IMMUTABLE_TYPE = 1 << 8
_HEAP_TYPE = 1 << 9

_SPECIAL_FIELDS: dict[type, tuple[str, ...]] = {
    OSError: ("errno", "strerror", "filename", "filename2"),
    StopIteration: ("value",),
    SystemExit: ("code",),
    ImportError: ("msg", "name", "path"),
    NameError: ("name",),
    AttributeError: ("name",),
    SyntaxError: ("msg", "filename", "lineno", "offset", "text"),
    **dict.fromkeys((UnicodeEncodeError, UnicodeDecodeError), ("encoding", "object", "start", "end", "reason")),
}
"""Attributes that built-in exceptions keep outside their `__dict__`."""

_DERIVED_MEMBERS = frozenset((
    LOCAL, "__module__", "__dict__", "__weakref__", "__slots__", "_abc_impl", "__annotations__", "__annotate_func__",
    "__annotations_cache__", "__firstlineno__", "__static_attributes__", "__orig_bases__", "__parameters__",
))  # fmt: skip
"""Members of a class that Python creates, or that only describe it."""


def _is_written_in_python(cls: type) -> bool:
    return bool(cls.__flags__ & _HEAP_TYPE and not cls.__flags__ & _IMMUTABLE_TYPE)


@cached_by_class
def _native_base(cls: type) -> type:
    """Returns the class of the interpreter or of an extension that determines the layout of the instances."""
    base: Any = cls
    while _is_written_in_python(base) and not isinstance(vars(base).get("__new__"), types.BuiltinFunctionType):
        base = base.__base__
    found: type = base
    return found


@cached_by_class
def _slots(cls: type) -> dict[str, types.MemberDescriptorType]:
    members = (item for base in reversed(cls.__mro__) if _is_written_in_python(base) for item in vars(base).items())
    return {
        name: member for name, member in sorted(dict(members).items()) if type(member) is types.MemberDescriptorType
    }


class Layout(NamedTuple):
    """Reads instances without the code of their class: their `__dict__`, if they have one, and their slots."""

    read_dict: Callable[[object, str], Mapping[str, object]] | None
    names: tuple[str, ...]
    getters: tuple[Callable[[object], object], ...]
    read_slots: Callable[[object], tuple[object, ...]] | None
    """Reads all slots at once. Only the machine's own classes have it."""


@cached_by_class
def layout_of(cls: type) -> Layout:
    """Returns the layout of the instances of a class."""
    slots = _slots(cls)
    is_own = issubclass(cls, Tracked) and not cls.__dictoffset__ and len(slots) > 1
    return Layout(
        read_dict=object.__getattribute__ if cls.__dictoffset__ else None,
        names=tuple(slots),
        getters=tuple(slot.__get__ for slot in slots.values()),
        read_slots=operator.attrgetter(*slots) if is_own else None,
    )


def _attributes(value: object) -> list[object]:
    return _class_and_attributes(value)[1:]


def _class_and_attributes(value: object) -> list[object]:
    """Returns the class of an instance, followed by the names and values of its attributes."""
    cls = type(value)
    parts: list[object] = [cls]
    read_dict, names, getters, read_slots = layout_of(cls)
    if read_slots is not None:
        try:
            parts *= 1 + 2 * len(names)  # the slices below replace all but the first
            parts[1::2] = names
            parts[2::2] = read_slots(value)
            return parts
        except AttributeError:  # a slot has no value
            parts = [cls]
    if read_dict is not None:
        for item in read_dict(value, "__dict__").items():
            parts += item
    for name, get in zip(names, getters, strict=True):
        try:
            parts += name, get(value)
        except AttributeError:  # it has no value
            continue
    return parts


def _set_attributes(value: object, parts: list[Any], start: int) -> None:
    cls = type(value)
    attributes = dict(pairs(parts, start))
    for name, slot in _slots(cls).items():
        is_empty = name not in attributes
        slot.__set__(value, attributes.pop(name, None))
        if is_empty:  # it was set to None first, because deleting an empty slot would raise
            slot.__delete__(value)
    if attributes or cls.__dictoffset__:
        own = object.__getattribute__(value, "__dict__")
        own.clear()
        own.update((sys.intern(name), attribute) for name, attribute in attributes.items())


def _blank(cls: type) -> object:
    if issubclass(cls, enum.Enum):
        raise ValueError(f"{cls.__name__} has only its members")
    return object.__new__(cls)


def _container_parts(value: object) -> list[object]:
    """Returns the class, the number of the base container's parts, those parts, and then the attributes."""
    items = BY_CLASS[_native_base(type(value))].parts(value)
    return [type(value), len(items), *items, *_attributes(value)]


def _fill_container(value: object, parts: list[Any]) -> None:
    fill = BY_CLASS[_native_base(type(value))].fill
    assert fill is not None
    item_count = parts[1]  # follows the class, and precedes the items and then the attributes
    end_of_items = 2 + item_count
    fill(value, parts[2:end_of_items])
    _set_attributes(value, parts, end_of_items)


def _native_new(cls: type, *arguments: object) -> object:
    if any(type(argument) is not _native_base(cls) for argument in arguments):
        raise ValueError(f"a {cls.__name__} cannot have this content")
    return _native_base(cls).__new__(cls, *arguments)


def _immutable_parts(value: Any) -> list[object]:
    """Returns the class, the value as an instance of its native base, and then the attributes."""
    base: Any = _native_base(type(value))
    if base is decimal.Decimal:
        return [type(value), base(value), *_attributes(value)]
    plain = base(base.__iter__(value)) if base in (tuple, frozenset) else base.__getnewargs__(value)[0]
    return [type(value), plain, *_attributes(value)]


class _ExceptionParts(NamedTuple):
    """The first parts of an exception, in their stored order. The names and values of its attributes follow."""

    cls: type
    group: tuple[str, object] | None
    """The message and the exceptions of an exception group."""
    args: tuple[object, ...]
    cause: BaseException | None
    context: BaseException | None
    suppresses_context: bool
    traceback_json: str
    special_fields: tuple[tuple[str, object], ...]


def _exception_parts(error: BaseException) -> list[object]:
    special = [
        (name, getattr(error, name))
        for cls, names in _SPECIAL_FIELDS.items()
        if isinstance(error, cls)
        for name in names
    ]
    fixed = _ExceptionParts(
        cls=type(error),
        group=(error.message, error.exceptions) if isinstance(error, BaseExceptionGroup) else None,
        args=error.args,
        cause=error.__cause__,
        context=error.__context__,
        suppresses_context=error.__suppress_context__,
        traceback_json=json.dumps(tracebacks.entries_of(error.__traceback__)),
        special_fields=tuple((name, value) for name, value in special if value is not None),
    )
    return [*fixed, *_attributes(error)]


def _fill_exception(error: BaseException, parts: list[Any]) -> None:
    first_attribute = len(_ExceptionParts._fields)
    fixed = _ExceptionParts(*parts[:first_attribute])
    error.args = fixed.args
    object.__setattr__(error, "__cause__", fixed.cause)
    object.__setattr__(error, "__context__", fixed.context)
    object.__setattr__(error, "__suppress_context__", fixed.suppresses_context)
    BaseException.with_traceback(error, tracebacks.built(map(tuple, json.loads(fixed.traceback_json))))
    for name, value in fixed.special_fields:
        if any(isinstance(error, cls) and name in names for cls, names in _SPECIAL_FIELDS.items()):
            object.__setattr__(error, name, value)
    _set_attributes(error, parts, first_attribute)


def is_local_class(cls: type) -> bool:
    """Returns whether a function of the frozen code has defined a plain class, which is therefore stored by value."""
    is_own = "<locals>" in cls.__qualname__ and hasattr(sys.modules.get(cls.__module__), FROZEN_MODULE)
    is_plain = (
        type(cls) in (type, abc.ABCMeta) and not hasattr(cls, "__dataclass_fields__") and not hasattr(cls, "_fields")
    )
    return LOCAL in vars(cls) or (is_own and is_plain)


class _ClassHead(NamedTuple):
    """The first parts of a class, which are the arguments of `_class`. The names and values of its members follow."""

    module: str
    qualname: str
    is_abstract: bool
    slots: object
    bases: tuple[type, ...]


def _stored_members(cls: type) -> dict[str, object]:
    return {
        name: member
        for name, member in sorted(vars(cls).items())
        if name not in _DERIVED_MEMBERS and type(member) is not types.MemberDescriptorType
    }


def _class_parts(cls: type) -> list[Any]:
    head = _ClassHead(
        module=getattr(sys.modules.get(cls.__module__), FROZEN_MODULE, cls.__module__),
        qualname=cls.__qualname__,
        is_abstract=type(cls) is abc.ABCMeta,
        slots=vars(cls).get("__slots__"),
        bases=cls.__bases__,
    )
    return [*head, *flat(_stored_members(cls))]


def _class(module: str, qualname: str, is_abstract: bool, slots: object, bases: tuple[type, ...]) -> type:
    members: dict[str, object] = {"__module__": module, "__qualname__": qualname, LOCAL: True}
    if slots is not None:
        members["__slots__"] = slots
    metaclass = abc.ABCMeta if is_abstract else type
    return metaclass(qualname.rpartition(".")[2], bases, members)


def _fill_class(cls: type, parts: list[Any]) -> None:
    members = dict(pairs(parts, len(_ClassHead._fields)))
    for name in _stored_members(cls).keys() - members.keys():
        delattr(cls, name)
    for name, member in members.items():
        setattr(cls, name, member)


def _member(cls: type, key: object) -> enum.Enum:
    if not issubclass(cls, enum.Enum):
        raise ValueError(f"{cls.__name__} is no enumeration")
    return cls.__members__[key] if isinstance(key, str) else cls(key)


def _validation_error_parts(error: Any) -> list[object]:
    found = [(line["type"], line["msg"], line["loc"], line["input"], line.get("ctx")) for line in error.errors()]
    return [error.title, *found]


def _validation_error(title: str, *found: tuple[Any, ...]) -> object:
    core = importlib.import_module("pydantic_core")
    return core.ValidationError.from_exception_data(title, [_line_error(core, *details) for details in found])


def _line_error(
    core: types.ModuleType, kind: str, text: str, place: object, given: object, context: object
) -> dict[str, object]:
    """Returns the details from which Pydantic rebuilds one error of a ValidationError.

    A custom error may have the name of a built-in kind, as the error of `EmailStr` has. So the built-in kind is used
    only if it gives the same message.
    """
    details = {"type": kind, "loc": place, "input": given}
    if type(context) is dict and not any(type(part) is Copy for part in context.values()):  # all of it has arrived
        details["ctx"] = context
    with contextlib.suppress(KeyError, TypeError, ValueError):  # the kind is unknown, or needs another context
        if core.ValidationError.from_exception_data("", [details]).errors()[0]["msg"] == text:
            return details
    return details | {"type": core.PydanticCustomError(kind, text, details.get("ctx"))}


def _message(name: str, serialized: bytes) -> Message:
    descriptor = descriptor_pool.Default().FindMessageTypeByName(name)
    return message_factory.GetMessageClass(descriptor).FromString(serialized)


def _mapped_parts(model: Any) -> list[object]:
    """Returns the loaded attributes and unsaved changes of an ORM object. It is stored without its session."""
    fields = orm().retained_attributes(model)
    return [type(model), tuple(sorted(getattr(model, "__pydantic_fields_set__", ()))), *flat(fields)]


def _mapped_model(cls: type) -> object:
    if shape_of_class(cls) is not MAPPED_MODEL:
        raise ValueError(f"{cls.__name__} has no table")
    return records.blank_record(cls)


def _fill_mapped(model: object, parts: list[Any]) -> None:
    orm().fill_retained(model, dict(pairs(parts, 2)))
    if not is_declarative_class(type(model)):
        set_fields = parts[1]
        object.__setattr__(model, "__pydantic_fields_set__", set(set_fields))


def _blank_related(row: object, name: str | None, is_default: bool) -> object:
    return orm().blank_collection(row, name, is_default)


def _related_parts(collection: object) -> list[object]:
    return orm().collection_parts(collection)


def _fill_related(collection: object, parts: list[object]) -> None:
    orm().fill_collection(collection, parts[RELATED_MODELS.head :])


def _fill_instance(value: object, parts: list[object]) -> None:
    _set_attributes(value, parts, start=1)  # after the class


def _fill_immutable(value: object, parts: list[object]) -> None:
    _set_attributes(value, parts, start=2)  # after the class and the plain value


def _member_parts(member: enum.Enum) -> list[object]:
    """Returns the class and the name of an enum member. Flags use their value, since a combination has no name."""
    return [type(member), member.value if isinstance(member, enum.Flag) else member.name]


def _message_parts(message: Message) -> list[object]:
    return [message.DESCRIPTOR.full_name, message.SerializeToString(deterministic=True)]


MAPPED_MODEL = Shape("mapped-model", _mapped_parts, _mapped_model, _fill_mapped, head=1)
RELATED_MODELS = Shape("related-models", _related_parts, _blank_related, _fill_related, head=3)
INSTANCE = Shape("instance", _class_and_attributes, _blank, _fill_instance, head=1)
CONTAINER = Shape("container", _container_parts, _native_new, _fill_container, head=1, is_hashing=True)
IMMUTABLE = Shape("immutable", _immutable_parts, _native_new, _fill_immutable, head=2)
EXCEPTION = Shape("exception", _exception_parts, new_exception, _fill_exception, head=2)
MEMBER = Shape("member", _member_parts, _member)
MESSAGE = Shape("message", _message_parts, _message)
CLASS = Shape("class", _class_parts, _class, _fill_class, head=len(_ClassHead._fields))
_PYDANTIC = {
    "ValidationError": Shape("validation-error", _validation_error_parts, _validation_error),
    "TzInfo": Shape("timezone", lambda zone: [zone.utcoffset(None)], BY_TAG["timezone"].make),
    "Url": Shape("url", lambda url: [str(url)], lambda text: sys.modules["pydantic_core"].Url(text)),
}
BY_TAG.update((shape.tag, shape) for shape in (INSTANCE, CONTAINER, IMMUTABLE, EXCEPTION, MEMBER, MESSAGE, CLASS))
BY_TAG.update((shape.tag, shape) for shape in (MAPPED_MODEL, RELATED_MODELS, *_PYDANTIC.values()))


def shape_of_class(cls: type) -> Shape:
    """Returns the shape for a class that `BY_CLASS` lacks. Raises NotStorable."""
    if is_row_class(cls):
        return MAPPED_MODEL
    if is_collection_class(cls):
        return RELATED_MODELS
    encoding = None if issubclass(cls, (type, enum.Enum, BaseException)) else retained_encoding(cls)
    if encoding is None:
        return built_in_shape(cls)
    # The classes of Python, whose encodings have no dot in their names, and of Pydantic keep their built-in shapes,
    # because workers of earlier releases can load those.
    if "." not in encoding.name or encoding.name.startswith("pydantic"):
        with contextlib.suppress(NotStorable):
            return built_in_shape(cls)
    return REGISTERED


def built_in_shape(cls: type) -> Shape:
    """Returns the shape for a class that `BY_CLASS` lacks, ignoring registered encodings. Raises NotStorable."""
    base = _native_base(cls)
    if cls.__name__ in _PYDANTIC and getattr(sys.modules.get("pydantic_core"), cls.__name__, None) is cls:
        return _PYDANTIC[cls.__name__]
    for owner, shape in ((type, CLASS), (enum.Enum, MEMBER), (Message, MESSAGE), (BaseException, EXCEPTION)):
        if issubclass(cls, owner):
            return shape
    if base is object:
        return INSTANCE
    if base is not cls and base in (tuple, frozenset, str, bytes, int, float, decimal.Decimal):
        return IMMUTABLE
    if base is not cls and base in BY_CLASS and BY_CLASS[base].fill:
        return CONTAINER
    raise NotStorable(described(cls))


def is_plain_instance(value: object) -> bool:
    """Returns whether an object has nothing but its attributes."""
    return _native_base(type(value)) is object


def described(cls: type) -> str:
    """Returns the phrase for an instance of a class in messages, such as "a socket.socket"."""
    module = getattr(sys.modules.get(cls.__module__), FROZEN_MODULE, cls.__module__)
    return f"a {cls.__qualname__}" if module == "builtins" else f"a {module}.{cls.__qualname__}"
