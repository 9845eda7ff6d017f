"""Gives an object of the worker's program the frozen code of a version (03/E-3314).

    bank = RealBank(KEY) if IS_LIVE else FakeBank()     # a run waits inside `bank.pay()`
    pay = partial(charge, key=KEY)

Such a global is a *service*. It depends on the environment, so it must be the worker's object, but a run can await only
frozen code. The version therefore stores the code alone.

A worker copies those objects of its own service that lead to this code, and puts the frozen classes, functions and
tasks in place of the originals. All other members remain the worker's objects.
"""

from __future__ import annotations

import contextlib
import enum
import gc
import operator
import sys
from collections.abc import Callable, Mapping
from functools import partial
from types import FunctionType, MemberDescriptorType, MethodType, SimpleNamespace
from typing import cast

from littlehorse._text.class_names import class_name, stable_module_name
from littlehorse._values.classes import is_installed
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyDefinition

_SCALARS = (type(None), bool, int, float, str, bytes)
_CODE = (type, FunctionType, *DEFINITION_CLASSES)


def code_of(value: object) -> object:
    """Returns a class, a function or a task itself, and the class of anything else."""
    return value if issubclass(type(value), _CODE) else type(value)


def name_of_code(code: object) -> str | None:
    """Returns a name that identifies a class, a function or a task in every release; None for a closure or a lambda."""
    if isinstance(code, type):
        return class_name(code)
    if isinstance(code, FunctionType):
        name = f"{stable_module_name(code.__module__)}.{code.__qualname__}"
        if getattr(sys.modules.get(code.__module__), code.__qualname__, None) is code:
            return name
        # The module has no such global, or a decorator has replaced it. The suffix tells the function from its wrapper.
        return None if code.__closure__ or "<" in name else f"{name} as defined"
    definition = cast(AnyDefinition, code)
    return f"{definition!r} {sorted(definition.overrides.items())}"


def objects_in(service: object) -> list[object]:
    """Returns a service and all objects in it, except scalars. It does not look inside the objects of libraries."""
    found = [service]
    seen = {id(service)}
    for owner in found:
        for member in members_of(owner).values():
            if type(member) not in _SCALARS and id(member) not in seen:
                seen.add(id(member))
                found.append(member)
    return found


def attributes_in(service: object) -> dict[str, set[str]]:
    """Returns the attributes of the program's own objects in a service, by the names of their classes."""
    attributes: dict[str, set[str]] = {}
    for value in filter(_has_attributes, objects_in(service)):
        attributes.setdefault(class_name(type(value)), set()).update(map(str, members_of(value)))
    return attributes


def _has_attributes(value: object) -> bool:
    cls = type(value)
    if issubclass(cls, (*_CODE, *_SCALARS, enum.Enum, dict, list, tuple, set, BaseException)):
        return False
    return cls is SimpleNamespace or not is_installed(cls)


def members_of(value: object) -> dict[object, object]:
    """Returns what a container, a partial, a method or an object of the program holds."""
    if type(value) is partial:
        return dict([*enumerate((value.func, *value.args)), *value.keywords.items()])
    if type(value) is MethodType:
        return {"self": value.__self__}
    if type(value) is dict:
        return dict(value)
    if type(value) is list or issubclass(type(value), tuple):
        return dict(enumerate(cast("list[object]", value)))
    if not _has_attributes(value):
        return {}
    members: dict[object, object] = dict(getattr(value, "__dict__", {}))
    for base in type(value).__mro__:
        for name, slot in vars(base).items():
            if type(slot) is MemberDescriptorType and name != "__dict__":
                with contextlib.suppress(AttributeError):  # the slot is empty
                    members[name] = slot.__get__(value)
    return members


class ServiceCopies:
    """The copies for one loaded version. An object that two services share has one copy."""

    def __init__(self) -> None:
        self.by_original: dict[int, object] = {}
        """The copies by the ids of the worker's objects."""
        self.containers: list[tuple[object, list[object]]] = []
        """The worker's lists and dicts in the copied services, each with the objects that it contained at that time."""

    def is_outdated(self) -> bool:
        """Returns whether the program has changed a container since it was copied, as a late registration does."""
        for container, before in self.containers:
            present = gc.get_referents(container)
            if len(present) != len(before) or not all(map(operator.is_, present, before)):
                return True
        return False

    def copy(self, service: object, entry: str, frozen: Mapping[str | None, object]) -> dict[str, object]:
        """Copies the objects of a service that lead to frozen code, and puts that code in place of the worker's.

        `frozen` has the version's code by `name_of_code`. The result has the copy of the service under `entry`, and the
        copies inside it under their paths.
        """
        holders = _holders(service, lambda value: name_of_code(code_of(value)) in frozen)
        by_path = {}
        watched = [value for value in objects_in(service) if value is service or id(value) in holders]
        self.containers += [(value, gc.get_referents(value)) for value in watched if type(value) in (dict, list)]

        def copied(value: object, path: str) -> object:
            if id(value) not in holders:
                return value
            code = frozen.get(name_of_code(code_of(value)), code_of(value))
            if code_of(value) is value:
                return code
            if isinstance(value, enum.Enum):
                return getattr(code, value.name)
            if id(value) not in self.by_original:
                self._copy(value, cast(type, code), lambda key, member: copied(member, f"{path}.{key}"))
            by_path[path] = self.by_original[id(value)]
            return by_path[path]

        root = copied(service, entry)
        return by_path | {entry: root}

    def _copy(self, value: object, cls: type, copy_member: Callable[[object, object], object]) -> None:
        copy = value
        if cls in (dict, list, SimpleNamespace):
            copy = cls()
        elif _has_attributes(value):
            copy = object.__new__(cls)
        if copy is not value:
            self.by_original[id(value)] = copy  # a member may refer back to it
        members = {key: copy_member(key, member) for key, member in members_of(value).items()}
        self.by_original[id(value)] = _rebuilt(value, cls, members) if copy is value else _filled(copy, members)


def _holders(service: object, is_frozen: Callable[[object], bool]) -> set[int]:
    """Returns the ids of the objects that have frozen code, or lead to some."""
    objects = objects_in(service)
    owners: dict[int, list[int]] = {id(value): [] for value in objects}
    for owner in objects:
        for member in members_of(owner).values():
            owners.get(id(member), []).append(id(owner))
    found = [id(value) for value in objects if is_frozen(value)]
    for holder in found:
        found += owners.pop(holder, ())
    return set(found)


def _filled(copy: object, members: dict[object, object]) -> object:
    if type(copy) is list:
        copy += members.values()
    elif type(copy) is dict:
        copy |= members
    else:
        for name, member in members.items():
            object.__setattr__(copy, str(name), member)
    return copy


def _rebuilt(original: object, cls: type, members: dict[object, object]) -> object:
    """Returns an immutable object with other members. An object of any other kind stays the worker's."""
    if type(original) is MethodType:
        return getattr(members["self"], original.__name__, original)
    if cls is partial:
        args = [member for key, member in members.items() if isinstance(key, int)]
        keywords = {key: member for key, member in members.items() if isinstance(key, str)}
        return partial(cast("Callable[..., object]", args[0]), *args[1:], **keywords)
    return tuple.__new__(cls, members.values()) if issubclass(cls, tuple) else original
