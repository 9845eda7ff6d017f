"""Lets runs meet the members that a later release has added to an enum (03/E-2460).

A version has a frozen copy of each enum. A task of a later release may return a member that this copy lacks, so the
copy gets the further members of the worker's enum. They are hidden: iteration and `len` give what they always gave.

The run can keep such a member and pass it on. But its code was written without that member, and would take the branch
of another. So the run fails as soon as its own code examines the member, and can then be migrated.
"""

from __future__ import annotations

import enum
import json
import sys
from collections.abc import Callable
from typing import Any

from littlehorse._text.class_names import FROZEN_MODULE, stable_module_name
from littlehorse._values.converter.json_schema import UNCHECKED
from littlehorse._values.schemas import schema_of
from littlehorse.durable.activation.worker_supplied import MissingVariable
from littlehorse.durable.machine.corrections import UNKNOWN_MEMBERS, unknown_member_text
from littlehorse.durable.machine.scope import Fault
from littlehorse.worker.compatibility.unknown_members import lacks_member

_EXAMINING = (
    "__getattribute__", "__eq__", "__ne__", "__lt__", "__le__", "__gt__", "__ge__", "__hash__", "__bool__", "__str__",
    "__format__", "__int__", "__float__", "__len__", "__contains__", "__getitem__", "__iter__", "__add__", "__radd__",
    "__sub__", "__rsub__", "__mul__", "__rmul__", "__mod__", "__and__", "__or__", "__neg__",
)  # fmt: skip
"""The methods by which code learns something about a member. `is` has none, so `format/corrections.py` patches it."""


def add_new_members(frozen: type[enum.Enum], module: str) -> None:
    """Gives the frozen copy of an enum the further members of the enum that this process has under its name."""
    present = _present_class(module, frozen.__qualname__)
    if issubclass(frozen, enum.Flag) or not isinstance(present, enum.EnumType):
        return
    base: Any = vars(frozen)["_member_type_"]
    added: dict[int, str] = {}
    member: enum.Enum
    for member in present:
        is_new = member.name not in frozen.__members__ and all(known.value != member.value for known in frozen)
        if is_new and type(member.value) in (str, int) and (base is object or base is type(member.value)):
            copy = base.__new__(frozen, *([] if base is object else [member.value]))
            vars(copy).update(vars(member), __objclass__=frozen)
            frozen._member_map_[member.name] = copy
            frozen._value2member_map_[member.value] = copy
            added[id(copy)] = f"{frozen.__name__}.{member.name}"
    if added:
        _guard(frozen, added)


def _guard(frozen: type[enum.Enum], added: dict[int, str]) -> None:
    """Lets each operation of frozen code on one of the `added` members fail the run."""

    def guarded(operation: Callable[..., object]) -> Callable[..., object]:
        def method(*operands: object, **options: object) -> object:
            name = next((added[id(operand)] for operand in operands if id(operand) in added), None)
            is_introspection = operation is original_lookup and str(operands[1]).startswith("__")
            if name is not None and not is_introspection and FROZEN_MODULE in sys._getframe(1).f_globals:
                raise Fault(unknown_member_text(name))
            return operation(*operands, **options)

        return method

    # Unlike `getattr`, this never finds a method of the metaclass.
    inherited = {name: value for base in reversed(frozen.__mro__) for name, value in vars(base).items()}
    original_lookup = inherited["__getattribute__"]
    for name in _EXAMINING:
        if operation := inherited.get(name, _is_true if name == "__bool__" and "__len__" not in inherited else None):
            setattr(frozen, name, guarded(operation))
    setattr(frozen, UNKNOWN_MEMBERS, added)


def _is_true(_: object) -> bool:
    return True


def _present_class(module: str, qualname: str) -> object:
    """Returns this process's class of that name, or None. A module that runs as a script is named `__main__` here."""
    last_names = (module.rpartition(".")[2], "__main__", "__mp_main__")
    for name in [name for name in list(sys.modules) if name.rpartition(".")[2] in last_names]:
        if module in (name, stable_module_name(name)):
            found: object = sys.modules[name]
            for part in qualname.split("."):
                found = getattr(found, "__dict__", {}).get(part)
            return found
    return None


def leave_to_newer_worker(error: BaseException, what: str, input_type: object = None) -> None:
    """Raises MissingVariable if reading a value has failed because an enum of this worker lacks a member.

    The run then waits for a newer worker instead of failing. Pass `input_type` for a value that a client may have sent.
    If the server does not check that type, as for an enum with `_missing_`, perhaps no release knows the value, so
    nothing is raised.
    """
    if lacks_member(error) and f'"{UNCHECKED}": true' not in json.dumps(schema_of(input_type)):
        raise MissingVariable(f"This worker lacks a member of an enum in {what}: the run needs a newer worker")
