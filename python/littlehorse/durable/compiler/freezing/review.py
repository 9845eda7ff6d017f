"""Finds what must stay the worker's own, as far as only all units together show that."""

from __future__ import annotations

import ast
import sys
from types import ModuleType
from typing import TYPE_CHECKING

from littlehorse.definitions.spec_extensions import stable_module_name
from littlehorse.durable.compiler.freezing.live import Reach, changed_by
from littlehorse.durable.compiler.freezing.origins import Global
from littlehorse.durable.compiler.freezing.sources import attribute, globals_of
from littlehorse.durable.compiler.freezing.units import Unit

if TYPE_CHECKING:
    from littlehorse.durable.compiler.freezing.freezer import Freezer


def review(freezer: Freezer) -> None:
    """Adds the findings that only all units together show, and the packages."""
    project, frozen = freezer.project, [unit for unit in freezer.units if not freezer.is_live(unit.name)]
    modules = {unit.stored["module"]: unit.value for unit in frozen if unit.stored["kind"] == "import"}
    roots = [unit.variable for unit in freezer.units if freezer.is_live(unit.name) and unit.variable]
    roots += [Global({"": each}, "") for each in modules.values() if isinstance(each, ModuleType)]
    reach = Reach(roots, project, freezer.origins)
    namespaces = [globals_of(each.function.__module__) for each in freezer.definitions.values()]
    changed = set(changed_by([*namespaces, *(unit.variables for unit in frozen)], project, freezer.origins))
    for unit in frozen:
        if unit.stored["kind"] == "value" and unit.variable:
            freezer.findings |= changed & {freezer.origins.defining(unit.variable).key}
        elif isinstance(unit.value, type) and not unit.is_library and unit.stored["kind"] != "import":
            _review_class(freezer, unit, id(unit.value) in reach.classes or id(unit.value) in changed)
    for cls in sorted(reach.classes.values(), key=lambda it: (stable_module_name(it.__module__), it.__qualname__)):
        if not freezer.knows(cls):  # a run may get instances from live code
            freezer.live(None, cls)
    packages = {name.partition(".")[0] for name in (*modules, *reach.modules) if not project.has_module(name)}
    freezer.packages = packages - sys.stdlib_module_names - {"littlehorse"}


def _review_class(freezer: Freezer, unit: Unit, is_shared: bool) -> None:
    """Leaves a class to the worker if its program shares or changes it, unless a run awaits its methods."""
    cls, statement = unit.value, unit.statement
    is_registered = statement is not None and statement.is_registered
    has_state = statement is not None and (
        statement.has_state() or (statement.has_empty_containers() and not unit.is_needed)
    )
    if is_shared or is_registered or has_state:
        family = freezer.project.family(cls) if is_registered else [cls]
        if not any(freezer.has_methods(each, lambda it: isinstance(it, ast.AsyncFunctionDef)) for each in family):
            outer = attribute(sys.modules[cls.__module__], cls.__qualname__.partition(".")[0])
            freezer.findings.add(id(outer if unit.stored["kind"] == "member" else cls))
