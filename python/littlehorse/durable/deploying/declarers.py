"""Tells whether a stored schedule or limit stems from the code that is being deployed (02/E-4206).

A deployment ends the schedules and limits that have been removed from its code. It must not end those of an operator or
of another program. So each declared schedule and limit is stored with `declared_by`, the name of the module that
declares it, and later deployments compare that name with their own modules.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from importlib.machinery import PathFinder

from littlehorse._text.class_names import stable_module_name
from littlehorse.durable.definitions import AnyDefinition, TaskDefinition

_OF_CALLER = " (external)"
"""The suffix of `declared_by` if the declaration is on an external task or workflow.

It keeps the program that implements the function from ending a schedule or a limit that a caller has declared.
"""


def kind_of(definition: AnyDefinition) -> str:
    """Returns `task` or `workflow`."""
    return "task" if isinstance(definition, TaskDefinition) else "workflow"


def declarer(definition: AnyDefinition) -> str:
    """Returns the `declared_by` of the schedules and limits of a function."""
    return stable_module_name(definition.__module__) + (_OF_CALLER if definition.is_external else "")


def has_declared(definition: AnyDefinition, declared_by: str, owner: str) -> bool:
    """Returns whether a stored schedule or limit was declared by an earlier release of the function it applies to.

    `owner` is the application that owns the schedule or the limit. If there is no owner, the module in `declared_by`
    decides.
    """
    if not declared_by or definition.is_external != declared_by.endswith(_OF_CALLER):
        return False
    return owner == definition.application if owner else is_own_module(declared_by, [definition])


def is_own_module(declared_by: str, definitions: Iterable[AnyDefinition]) -> bool:
    """Returns whether a module is part of this program, so that this process knows all its current declarations."""
    return declared_by in map(declarer, definitions) or _is_imported_or_deleted(declared_by.removesuffix(_OF_CALLER))


def _is_imported_or_deleted(module: str) -> bool:
    """Returns whether a module is imported, or is missing from an imported package. It imports nothing."""
    if module in sys.modules:
        return True
    package = module.rpartition(".")[0]
    while package and package not in sys.modules:
        module = package
        package = module.rpartition(".")[0]
    return bool(package) and PathFinder.find_spec(module, getattr(sys.modules[package], "__path__", [])) is None
