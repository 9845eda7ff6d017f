"""Lets runs meet the members that a later release has added to an enum (03/E-2460).

A version has a frozen copy of each enum. A task of a later release may return a member that this copy lacks, so the
copy gets the further members of the worker's enum. They are hidden: iteration and `len` give what they always gave.
"""

from __future__ import annotations

import enum
import json
import sys
from typing import Any

from littlehorse._text.class_names import stable_module_name
from littlehorse._values.converter.json_schema import UNCHECKED
from littlehorse._values.schemas import schema_of
from littlehorse.durable.activation.worker_supplied import MissingVariable
from littlehorse.worker.compatibility.unknown_members import lacks_member


def add_new_members(frozen: type[enum.Enum], module: str) -> None:
    """Gives the frozen copy of an enum the further members of the enum that this process has under its name."""
    present = _present_class(module, frozen.__qualname__)
    if issubclass(frozen, enum.Flag) or not isinstance(present, enum.EnumType):
        return
    base: Any = vars(frozen)["_member_type_"]
    member: enum.Enum
    for member in present:
        is_new = member.name not in frozen.__members__ and all(known.value != member.value for known in frozen)
        if is_new and type(member.value) in (str, int) and (base is object or base is type(member.value)):
            copy = base.__new__(frozen, *([] if base is object else [member.value]))
            vars(copy).update(vars(member), __objclass__=frozen)
            frozen._member_map_[member.name] = copy
            frozen._value2member_map_[member.value] = copy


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
