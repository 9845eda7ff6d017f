"""Keeps the encoding of each registered type: the two functions that turn its values into simpler ones, and back.

An encoding splits a value into a *simpler value* and optional *details*. The simpler value goes into the JSON, which
every program sees. The details go into the type notes, which only Python programs read. For example, the simpler value
of a `deque` is a list, and its `maxlen` is a detail.
"""

from __future__ import annotations

import functools
import typing
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from littlehorse._text.class_names import class_name, is_frozen
from littlehorse._values.registry.hooks import load_library


@dataclass(frozen=True)
class TypeEncoding:
    """How the values of a class and of its subclasses are passed and stored. Its `name` is in stored data."""

    name: str
    cls: type
    to_data: Callable[[Any], Any]
    """Returns a simpler value, which is what other programs see."""
    from_data: Callable[..., Any] | None
    """Rebuilds a value from the simpler value and any details. If it is None, the simpler value itself arrives."""
    data_annotation: Any = Any
    """The annotation of the simpler value."""
    details_of: Callable[[Any], Any] | None = None
    """Returns the details that Python programs need besides the simpler value, or None for a value without any."""
    is_secret: bool = False
    """Whether clients must not see the details."""
    is_passed: bool = True
    """False if the encoding only serves the state of a run."""
    retained_as: TypeEncoding | None = None
    """The encoding for the state of a run, if that keeps more than is passed."""
    is_working_object: bool = False
    """Whether the class is one that a program works with, such as a response, a row or a buffer, and no plain value.

    Such a member does not decide the type of a union, and the attributes of an exception do not use the encoding,
    because the object may hold more than its owner wants to reveal.
    """
    serves_exceptions: bool = True
    """False if the attributes of a raised exception must not use it."""

    def details(self, value: object) -> Any:
        """Returns the details of a value, or None."""
        return None if self.details_of is None else self.details_of(value)

    def build(self, data: object, details: object = None) -> Any:
        """Reverses `to_data` and `details`. Raises whatever `from_data` raises."""
        if self.from_data is None:
            return data
        return self.from_data(data) if details is None else self.from_data(data, details)


_BY_CLASS: dict[type, TypeEncoding] = {}
_BY_NAME: dict[str, TypeEncoding] = {}


def add_encoding(encoding: TypeEncoding) -> None:
    """Registers an encoding, in place of an earlier one for its class."""
    _BY_CLASS[encoding.cls] = encoding
    _BY_NAME[encoding.name] = encoding
    _nearest_encoding.cache_clear()


def add_state_encoding(name: str, cls: type, to_data: Callable[[Any], Any], from_data: Callable[[Any], Any]) -> None:
    """Registers a class whose instances a run can retain across an `await`, but cannot pass.

    `to_data` may return any value that a run can retain.
    """
    add_encoding(TypeEncoding(name, cls, to_data, from_data, is_passed=False))


def register_type[T](
    cls: type[T], to_data: Callable[[T], Any], from_data: Callable[[Any], T] | None, *, name: str | None = None
) -> None:
    """Lets the instances of a class be arguments, results, attributes of exceptions, and variables of workflows.

        register_type(ObjectId, str, ObjectId)

    Call it when a module is imported, in clients as well as in workers. It also covers subclasses.

    Args:
        cls: The class.
        to_data: Returns a value that can be passed, such as a text, or a dict with `Decimal`s. Other programs see its
            JSON. If the function is a class or has a return annotation, that is the type of the parameters and results
            with this class; otherwise they are objects `{"value": ...}`.
        from_data: Returns the instance for that value. It must treat the value as input from another program. With
            None, the value arrives in place of the instance, as a lazy text should, and a run holds the instance as if
            its class were not registered.
        name: The name in stored data, by default that of the class with its module. Keep it if the class moves.
    """
    if not isinstance(cls, type) or cls.__module__ == "builtins":
        raise TypeError(f"register_type() takes a class that JSON lacks, not {cls!r}")
    if not callable(to_data) or not (from_data is None or callable(from_data)):
        raise TypeError(f"register_type() takes two functions after {cls.__name__}")
    add_encoding(TypeEncoding(name or class_name(cls), cls, to_data, from_data, _result_annotation(to_data)))


def _result_annotation(function: Callable[..., Any]) -> Any:
    if isinstance(function, type):
        return function
    try:
        return typing.get_type_hints(function).get("return", Any)
    except NameError, TypeError:  # it names a later class, or it is a built-in function
        return Any


@functools.lru_cache(maxsize=4096)
def _nearest_encoding(cls: type) -> TypeEncoding | None:
    for base in cls.__mro__:
        if base not in _BY_CLASS:
            load_library(str(base.__module__).partition(".")[0])
        if base in _BY_CLASS:
            return _BY_CLASS[base]
        if is_frozen(base):  # the program has registered the original
            originals = [encoding for encoding in _BY_CLASS.values() if class_name(encoding.cls) == class_name(base)]
            if originals:
                return originals[-1]
    return None


encoding_of: Callable[[type], TypeEncoding | None] = _nearest_encoding
"""Returns the encoding of a class, or else that of its nearest base class."""


def encoding_named(name: str) -> TypeEncoding:
    """Returns the encoding with a name. Raises LookupError."""
    if name not in _BY_NAME:
        try:
            load_library(name.partition(".")[0])
        except ImportError as error:
            raise LookupError(f"this program cannot import {error.name}") from error
    if name not in _BY_NAME:
        raise LookupError(f"this program has not registered the type {name[:200]}")
    return _BY_NAME[name]
