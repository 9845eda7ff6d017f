"""Lets a constant instance arrive as itself, like the member of an enum (03/E-5130).

    CLEAR, FRAUD = Verdict("clear"), Verdict("fraud")

If `Verdict` has no `__eq__`, a copy of `FRAUD` is unequal to `FRAUD`, so `await screen(order) == FRAUD` would always be
false. The note of such an instance therefore lists the variables that hold it, and the receiver replaces the copy by
its own constant of that name.

The receiver does so only if the copy and the constant have the same fields. A name therefore never changes any data,
and a forged note cannot reach an object whose content its author does not know.
"""

from __future__ import annotations

import ast
import functools
import itertools
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from littlehorse._text.class_names import class_name, is_frozen, loaded_class
from littlehorse._values.classes import is_installed, is_row_class
from littlehorse._values.notes.messages import JsonWriter, Unpassable
from littlehorse._values.notes.program_source import (
    changed_names,
    functions_in,
    program_modules,
    read_source,
    syntax_tree,
)

_MEMBERS_MAX = 10_000
"""Number of the members of one table that are searched for constants."""

_CONSTRUCTORS = ("__init__", "__new__", "__post_init__", "__attrs_post_init__")

Namespace = Mapping[str, object]


class Constant(NamedTuple):
    """An instance, with the names under which modules hold it.

    A name is that of a variable (`FRAUD`) or of a class attribute (`Verdict.FRAUD`). A member of a list, a tuple or a
    dict has two names, with and without its position: `VERDICTS#1` and `VERDICTS`.
    """

    value: object
    names: list[str]


class _Index:
    """The constants of one class."""

    def __init__(self, named: Iterable[tuple[str, object]] = ()) -> None:
        self.by_id: dict[int, Constant] = {}
        self._by_name: dict[str, list[Constant]] = {}
        for name, value in named:
            constant = self.by_id.setdefault(id(value), Constant(value, []))
            if name not in constant.names:
                constant.names.append(name)
                self._by_name.setdefault(name, []).append(constant)

    def find(self, copy: object, names: Sequence[str]) -> Constant | None:
        """Returns the constant that has one of the names and the same fields as `copy`; None unless it is unique."""
        fields = _fields_of(copy)
        for name in dict.fromkeys(names) if fields is not None else ():
            equal = [constant for constant in self._by_name.get(name, ()) if _fields_of(constant.value) == fields]
            if len(equal) == 1:
                return equal[0]
        return None


class VersionConstants:
    """The constants as the frozen code of one version sees them. That code has its own copies of some classes."""

    def __init__(self, namespaces: Sequence[Namespace]) -> None:
        self._namespaces = namespaces
        self._indexes: dict[type, _Index] = {}
        self._counterparts: dict[int, Constant] = {}
        """The instances of frozen classes that stand for constants of the worker's program, by the constants' ids."""
        self.received: dict[int, Constant] = {}
        """The constants that the version's runs have received, by their ids."""

    def index(self, cls: type) -> _Index:
        """Returns the version's own constants of a class. Stored code spells `module.NAME` as `module__NAME`."""
        if cls not in self._indexes:
            named = (item for namespace in self._namespaces for item in _instances_in(namespace, cls))
            self._indexes.setdefault(cls, _Index((name.rpartition("__")[2], value) for name, value in named))
        return self._indexes[cls]

    def resolve(self, copy: object, names: Sequence[str]) -> object:
        """Returns the constant for which a copy stands, or else the copy."""
        cls = type(copy)
        constant = self.index(cls).find(copy, names)
        if constant is None and (original := loaded_class(class_name(cls)) if is_frozen(cls) else cls):
            constant = _program_index(original).find(copy, names)
        if constant is None:
            return copy
        # The version has frozen the class, but not this constant. The first copy that arrives becomes the constant.
        if type(constant.value) is not cls:
            constant = self._counterparts.setdefault(id(constant.value), Constant(copy, constant.names))
        self.received[id(constant.value)] = constant
        return constant.value


version_sources: list[Callable[[], VersionConstants | None]] = []
"""Functions that return the constants of the version that is being executed, if any."""


def names_of_constant(record: object) -> list[str]:
    """Returns the names for the note of a record; none unless it is a constant that equals only itself."""
    cls = type(record)
    if not may_have_constants(cls):
        return []
    version = _current_version()
    constant = None if version is None else version.received.get(id(record)) or version.index(cls).by_id.get(id(record))
    if constant is None and not is_frozen(cls):
        constant = _program_index(cls).by_id.get(id(record))
    return [] if constant is None else constant.names


def resolve_constant(copy: object, names: Sequence[str]) -> object:
    """Returns the constant for which a copy stands, or else the copy."""
    if not may_have_constants(type(copy)):
        return copy
    if (version := _current_version()) is not None:
        return version.resolve(copy, names)
    constant = _program_index(type(copy)).find(copy, names)
    return copy if constant is None else constant.value


def _current_version() -> VersionConstants | None:
    return next(filter(None, (source() for source in version_sources)), None)


def may_have_constants(cls: type[object]) -> bool:
    """Returns whether a record class is the program's own, and its instances equal only themselves."""
    return cls.__eq__ is object.__eq__ and not is_row_class(cls) and not is_installed(cls)


def _fields_of(record: object) -> object:
    """Returns the JSON data of a record, which is the same for all copies of its class; None if it has none."""
    try:
        return JsonWriter(shows_secrets=True).data(record)
    except Unpassable:
        return None


def _program_index(cls: type) -> _Index:
    variables = getattr(sys.modules.get(cls.__module__), "__dict__", ())
    return _search_program(cls, len(sys.modules), len(variables))


@functools.lru_cache(maxsize=256)
def _search_program(cls: type, _module_count: int, _variable_count: int) -> _Index:
    """Finds the instances of a class that modules hold, and that no function visibly changes.

    The two counts are only a part of the cache key, so that the search is repeated after an import.
    """
    named: list[tuple[str, object]] = []
    changing = set()
    for module in program_modules():
        for name, value in _instances_in(vars(module), cls):
            variable = name.partition("#")[0].rpartition(".")[2]
            named.append((name, value))
            if variable in _changes_in(str(module.__file__)).variables:
                changing.add((name, id(value)))  # also in the modules that have imported it
    if named and _has_changing_methods(cls):
        return _Index()
    return _Index((name, value) for name, value in named if (name, id(value)) not in changing)


def _instances_in(namespace: Namespace, cls: type) -> Iterator[tuple[str, object]]:
    """Yields the instances of a class in the variables of a module, in its tables and in its classes."""
    for name, value in list(namespace.items()):
        members: Iterable[object] = ()
        if type(value) is cls:
            yield name, value
        elif issubclass(type(value), type):
            yield from ((f"{name}.{key}", member) for key, member in list(vars(value).items()) if type(member) is cls)
        elif type(value) is dict or type(value) is MappingProxyType:
            members = value.values()
        elif type(value) is list or type(value) is tuple:
            members = value
        for position, member in enumerate(list(itertools.islice(members, _MEMBERS_MAX))):
            if type(member) is cls:
                yield f"{name}#{position}", member
                yield name, member


class _Changes(NamedTuple):
    """What the functions of a module visibly change."""

    variables: set[str]
    classes: set[str]
    """The classes with a method other than a constructor that changes `self`."""


@functools.lru_cache(maxsize=256)
def _changes_in(file: str) -> _Changes:
    tree = syntax_tree(read_source(file))
    changes = _Changes({name for function in functions_in(tree) for name in changed_names(function)}, set())
    for node in ast.walk(tree):
        if isinstance(node, ast.ClassDef):
            methods = (method for method in functions_in(node) if method.name not in _CONSTRUCTORS)
            if any("self" in changed_names(method) for method in methods):
                changes.classes.add(node.name)
    return changes


def _has_changing_methods(cls: type) -> bool:
    for base in cls.__mro__:
        file = getattr(sys.modules.get(base.__module__), "__file__", None)
        if file and not is_installed(base) and base.__name__ in _changes_in(file).classes:
            return True
    return False
