"""Finds the constants and classes that must stay worker-supplied, where only all units together show it.

A constant can be frozen until a function in a later module turns out to change it. A class can be frozen until a
worker-supplied object turns out to use it (`worker_supplied.py`). The review records such findings as *revisions*, and
freezing then starts again.
"""

from __future__ import annotations

import ast
import sys
from types import ModuleType

from littlehorse._text.class_names import stable_module_name
from littlehorse.durable.analysis.sources import attribute, globals_of
from littlehorse.durable.analysis.variables import Global
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.freezing.worker_supplied import Reach, changed_by


def review(table: UnitTable) -> set[str]:
    """Records revisions, and returns the installed packages that the workflow uses.

    It also adds a unit for each class whose instances worker-supplied code may give to a run.
    """
    frozen = [unit for unit in table.units if unit.kind != "live"]
    imports = {unit.stored["module"]: unit.value for unit in frozen if unit.stored["kind"] == "import"}
    roots = [unit.variable for unit in table.units if unit.kind == "live" and unit.variable]
    # `Reach` starts from variables, so each imported module is put into a variable without a name.
    roots += [Global({"": value}, "") for value in imports.values() if isinstance(value, ModuleType)]
    reach = Reach(roots, table.project, table.origins)
    namespaces = [globals_of(definition.function.__module__) for definition in table.definitions.values()]
    namespaces += [unit.variables for unit in frozen]
    changes = changed_by(namespaces, table.project, table.origins)
    for unit in frozen:
        if unit.kind == "value" and unit.variable:
            key = table.origins.defining(unit.variable).key
            if key in changes.variables:
                table.revisions.changing_variables.add(key)
        elif isinstance(unit.value, type) and not unit.is_library and unit.kind != "import":
            is_shared = id(unit.value) in reach.classes or id(unit.value) in changes.class_ids
            _review_class(table, unit, unit.value, is_shared)
    for cls in sorted(reach.classes.values(), key=lambda cls: (stable_module_name(cls.__module__), cls.__qualname__)):
        if not table.knows(cls):
            table.worker_supplied(None, cls)
    installed = [name for name in (*imports, *reach.modules) if not table.project.has_module(name)]
    return {name.partition(".")[0] for name in installed} - sys.stdlib_module_names - {"littlehorse"}


def _review_class(table: UnitTable, unit: Unit, cls: type, is_shared: bool) -> None:
    """Leaves a class to the worker if its program shares or changes it, unless a run awaits its methods."""
    statement = unit.statement
    is_registered = statement is not None and statement.is_registered
    has_state = statement is not None and (
        statement.has_state() or (statement.has_empty_containers() and not unit.is_needed)
    )
    if not (is_shared or is_registered or has_state):
        return
    family = table.project.family(cls) if is_registered else [cls]
    if any(table.has_methods(member, _is_coroutine) for member in family):
        return
    if unit.kind == "member":  # it is frozen as a part of the outermost class
        table.revisions.worker_supplied_ids.add(
            id(attribute(sys.modules[cls.__module__], cls.__qualname__.partition(".")[0]))
        )
    else:
        table.revisions.worker_supplied_ids.add(id(cls))


def _is_coroutine(node: ast.AST) -> bool:
    return isinstance(node, ast.AsyncFunctionDef)
