"""Finds the context variables that a project keeps inside its classes and objects, so that runs can store their values.

    class Request:
        tenant = ContextVar("tenant")

The compiler sees only `Request`. If its entry is `u:3`, rows call the variable `inner:u:3.tenant`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextvars import ContextVar
from itertools import islice
from types import SimpleNamespace
from typing import cast

from littlehorse.text.class_names import is_installed

INNER = "inner:"

_OBJECTS_MAX = 200
"""Number of the objects under one entry whose members are looked at, and of the members of each."""


def inner_variables(entry: str, root: object) -> Iterator[tuple[str, ContextVar[object]]]:
    """Yields the context variables inside the object of an entry, with their names in rows."""
    seen = {id(root)}
    pending = [(INNER + entry, root)]
    for path, owner in islice(pending, _OBJECTS_MAX):
        for key, member in list(islice(_members(owner).items(), _OBJECTS_MAX)):
            if not isinstance(key, str) or key.startswith("__") or id(member) in seen:
                continue
            seen.add(id(member))
            if type(member) is ContextVar:
                yield f"{path}.{key}", member
            else:
                pending.append((f"{path}.{key}", member))


def _members(owner: object) -> dict[object, object]:
    """Returns the items of a dict, or the attributes of a class or an instance. A library keeps its own to itself."""
    if type(owner) is dict:
        return owner
    # `isinstance` would set up a lazy object.
    cls = cast(type, owner) if issubclass(type(owner), type) else type(owner)
    if not (_is_of_project(cls) or cls is SimpleNamespace):
        return {}
    members: dict[object, object] = {}
    for base in reversed(cls.__mro__):
        if _is_of_project(base):
            members.update(vars(base).items())
    members.update(getattr(owner, "__dict__", {}))
    return members


def _is_of_project(cls: type) -> bool:
    return type(cls.__module__) is str and not is_installed(cls)  # the class of a proxy has a property there
