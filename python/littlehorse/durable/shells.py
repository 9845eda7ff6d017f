"""Divides a setting that holds a workflow's code into its shell and its parts (03/E-3314).

    bank = Bank(os.environ["KEY"])              # a run waits inside `bank.pay()`
    pay = partial(charge, key=os.environ["KEY"])

A run can await only frozen code, so such a global cannot simply stay live. Its *shell* is frozen: the code, and the
objects that lead to it. Each other member is a *part*, which is a live variable with a name such as `bank.key`.
"""

from __future__ import annotations

import copy
import enum
import inspect
from collections.abc import Callable, Container, Mapping
from functools import partial
from types import FunctionType, MemberDescriptorType

from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.values.classes import is_installed

_DEPTH_MAX = 6
"""Number of the levels of members in which code is looked for."""


def has_shell(value: object) -> bool:
    """Returns whether a value has members, and code in which a run may wait."""
    return bool(_members(value)) and _holds_code(value, _DEPTH_MAX)


def shell_of(value: object, name: str, replace: Callable[[str, object], object], kept: Container[int] = ()) -> object:
    """Returns a copy with `replace(name, part)` for each part. Members whose ids are `kept` are not divided."""
    shells: dict[int, object] = {}

    def divided(member: object, path: str) -> object:
        if not _holds_code(member, _DEPTH_MAX):
            return replace(path, member)
        members = _members(member)
        if not members or (id(member) in kept and member is not value):
            return member
        if id(member) not in shells:
            shells[id(member)] = copy.copy(member)  # a member may refer back to it
            replaced = {key: divided(inner, f"{path}.{key}") for key, inner in members.items()}
            shells[id(member)] = _filled(shells[id(member)], replaced)
        return shells[id(member)]

    return divided(value, name)


def namespace_with(name: str, variables: Mapping[str, object]) -> Mapping[str, object]:
    """Returns where a live name is looked up: in the variables of its module, or among the parts of a variable."""
    owner, is_part, _ = name.partition(".")
    if not is_part or owner not in variables:
        return variables
    parts: dict[str, object] = {}
    shell_of(variables[owner], owner, parts.setdefault)
    return parts


def _is_own_instance(value: object) -> bool:
    return not issubclass(type(value), type | enum.Enum) and not is_installed(type(value))


def _class_members(value: object) -> dict[str, object]:
    return {name: member for base in reversed(type(value).__mro__) for name, member in vars(base).items()}


def _holds_code(value: object, depth: int) -> bool:
    if issubclass(type(value), (type, FunctionType, *DEFINITION_CLASSES)):
        return True
    if _is_own_instance(value) and any(map(_is_async_method, _class_members(value).values())):
        return True
    return depth > 0 and any(_holds_code(member, depth - 1) for member in _members(value).values())


def _is_async_method(member: object) -> bool:
    function = inspect.unwrap(member) if type(member) in (FunctionType, classmethod, staticmethod) else None  # type: ignore[arg-type]
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)


def _members(value: object) -> dict[object, object]:
    if type(value) is partial:
        return dict([*enumerate((value.func, *value.args)), *value.keywords.items()])
    if type(value) is dict:
        return value
    if type(value) is list or type(value) is tuple:
        return dict(enumerate(value))
    if not _is_own_instance(value) or isinstance(value, DEFINITION_CLASSES):
        return {}
    slots = [name for name, member in _class_members(value).items() if type(member) is MemberDescriptorType]
    attributes = {name: getattr(value, name) for name in slots if not name.startswith("__") and hasattr(value, name)}
    return dict([*attributes.items(), *getattr(value, "__dict__", {}).items()])


def _filled(shell: object, members: dict[object, object]) -> object:
    """Reverses `_members`, in place unless the shell is immutable."""
    if type(shell) is partial:
        args = [member for key, member in members.items() if isinstance(key, int)]
        keywords = {key: member for key, member in members.items() if isinstance(key, str)}
        return partial(args[0] if callable(args[0]) else shell.func, *args[1:], **keywords)
    if type(shell) is tuple:
        return tuple(members.values())
    if type(shell) is list:
        shell[:] = members.values()
    elif type(shell) is dict:
        shell.update(members)
    else:
        for name, member in members.items():
            object.__setattr__(shell, str(name), member)
    return shell
