"""Finds the context variables that a project keeps inside its classes and objects, so that runs can store their values.

    class Request:
        tenant = ContextVar("tenant")

The compiler sees only `Request`. If its entry is `u:3`, rows call the variable `inner:u:3.tenant`. Nor does the
compiler see the globals that the methods of a worker-supplied object use. Rows name these by their modules:
`inner:shop.tenant`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from itertools import islice
from types import BuiltinMethodType, FunctionType, MemberDescriptorType, MethodType, SimpleNamespace
from typing import Any

from littlehorse._text.class_names import FROZEN_MODULE, stable_module_name
from littlehorse._values.classes import is_installed

INNER = "inner:"

_OBJECTS_MAX = 1_000
"""Number of the objects under one entry that are looked at."""

_LINKS: dict[type, tuple[str, ...]] = {
    BuiltinMethodType: ("__self__",),
    MethodType: ("__self__",),
    classmethod: ("__func__",),
    staticmethod: ("__func__",),
    property: ("fget", "fset"),
}
"""The attributes through which Python's own wrappers lead to the objects of a project."""


def inner_variables(entry: str, root: object) -> Iterator[tuple[str, ContextVar[object]]]:
    """Yields the context variables that the object of an entry leads to, with their names in rows."""
    seen = {id(root)}
    pending = [(entry, root)]
    for owner_path, owner in pending:
        for path, member in _neighbours(owner_path, owner):
            if type(member) is ContextVar:
                yield INNER + path, member
            elif id(member) not in seen and len(pending) < _OBJECTS_MAX:
                seen.add(id(member))
                pending.append((path, member))


def _neighbours(path: str, owner: object) -> list[tuple[str, object]]:
    """Returns the objects that an object leads to directly, with their paths."""
    if type(owner) is FunctionType:
        return _used_globals(getattr(owner, "__wrapped__", owner))
    members = list(islice(_members(owner).items(), _OBJECTS_MAX))  # in one call, because tasks may change a dict
    return [(f"{path}.{key}", member) for key, member in members if isinstance(key, str)]


def _used_globals(function: object) -> list[tuple[str, object]]:
    """Returns the globals that a function of the project names, with their paths; nothing for frozen code."""
    if type(function) is not FunctionType or FROZEN_MODULE in function.__globals__ or not _is_of_project(function):
        return []
    module = stable_module_name(function.__module__)
    return [(f"{module}.{name}", function.__globals__.get(name)) for name in function.__code__.co_names]


def _members(owner: Any) -> dict[str, object]:
    """Returns the items of a dict, or the attributes of a class or an instance. Libraries are not entered."""
    if type(owner) is dict:
        return owner
    if type(owner) in _LINKS:
        return {name: getattr(owner, name) for name in _LINKS[type(owner)]}
    cls = owner if issubclass(type(owner), type) else type(owner)  # `isinstance` would set up a lazy object
    if not (_is_of_project(cls) or cls is SimpleNamespace):
        return {}
    members: dict[str, object] = {}
    for base in filter(_is_of_project, reversed(cls.__mro__)):
        members.update(vars(base))
    if owner is not cls:
        for name, slot in list(members.items()):
            if type(slot) is MemberDescriptorType:
                with contextlib.suppress(AttributeError):  # the slot has no value
                    members[name] = slot.__get__(owner)
        with contextlib.suppress(AttributeError):  # it has only slots
            members.update(object.__getattribute__(owner, "__dict__"))
    return members


def _is_of_project(definition: Any) -> bool:
    module = definition.__module__  # for the class of a proxy, this is a property and not a string
    return type(module) is str and not is_installed(definition)
