"""Finds the class that a type note names.

Any client can write notes, so a name in a note must not make a worker import or instantiate arbitrary classes. It can
only choose among the records, enums and simple subclasses that the program itself imports.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum
from typing import Any

from littlehorse._text.class_names import class_name, is_frozen, loaded_class
from littlehorse._values.classes import is_named_tuple, origin_of
from littlehorse._values.notes.lazy_imports import import_class
from littlehorse._values.notes.records import is_record_class
from littlehorse._values.notes.stand_ins import can_rebuild
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding

class_sources: list[Callable[[], Mapping[str, type]]] = []
"""Functions that return classes by name. These classes take precedence over those in the imported modules.

During an activation, they are the frozen classes of the version that is being executed.
"""

_written: weakref.WeakValueDictionary[str, type] = weakref.WeakValueDictionary()
"""The classes that this process has named in notes. A class that a function defines can be found only here."""


def name_of_class(cls: type) -> str:
    """Returns the name of a class for a note."""
    name = class_name(origin := origin_of(cls))
    if not is_frozen(origin):
        _written[name] = origin
    return name


def _family(cls: type) -> Iterator[type]:
    yield cls
    subclasses: list[type] = type.__subclasses__(cls)
    for subclass in subclasses:
        yield from _family(subclass)


def _may_be_named(cls: type) -> bool:
    """Returns whether a note may name a class. A class with `__del__` is refused, because that code would run."""
    has_finalizer = any("__del__" in vars(base) for base in cls.__mro__)
    return (
        is_record_class(cls) or issubclass(cls, Enum) or is_named_tuple(cls) or can_rebuild(cls)
    ) and not has_finalizer


def is_kind_of(cls: type, annotated: Sequence[type]) -> bool:
    """Returns whether a class derives from one of the `annotated` classes.

    A frozen copy of a class counts as that class, so frozen classes are compared by name.
    """
    bases = [origin_of(base) for base in cls.__mro__[:-1]]
    origins = [origin_of(base) for base in annotated]
    if any(base in bases for base in origins):
        return True
    copies = {class_name(base) for base in origins if is_frozen(base) or is_frozen(cls)}
    return bool(copies) and not copies.isdisjoint(map(class_name, bases))


def find_class(name: str, annotated: Sequence[type]) -> type:
    """Returns the class with a name, preferably one that derives from an annotated class. Raises LookupError."""
    for base in filter(_may_be_named, annotated):
        if class_name(origin_of(base)) == name:
            return base
    preferred = [classes[name] for classes in (source() for source in class_sources) if name in classes]
    found = preferred[0] if preferred else loaded_class(name) or _written.get(name)
    last = name.rpartition(".")[2]
    for base in map(origin_of, filter(_may_be_named, annotated)):
        # `dataclass` with slots leaves an earlier class of the same name behind, so the last subclass is the right one.
        same_named = [cls for cls in _family(base) if cls.__name__ == last and class_name(cls) == name]
        if same_named and found not in same_named:
            found = same_named[-1]
    found = found or import_class(name)
    if found is None or not _may_be_named(found):
        raise LookupError(f"this program has no class {name[:200]} that can be passed: import its module")
    return found


def _checked_name(cls: type) -> str:
    if not _may_be_named(cls):
        raise ValueError("only the class of a record or an enum can be passed")
    return name_of_class(cls)


def class_encoding(bound: Any = object) -> TypeEncoding:
    """Returns the encoding for classes that are passed as values, under the annotation `type[bound]`."""
    bases = [bound] if isinstance(bound, type) and bound not in (object, Any) else []

    def find(name: str) -> type:
        cls = find_class(name, bases)
        if bases and not is_kind_of(cls, bases):
            raise ValueError(f"{cls.__qualname__} is no {bound.__qualname__}")
        return cls

    return TypeEncoding("littlehorse.class", type, _checked_name, find, str)


add_encoding(class_encoding())
