"""Finds the stored constants of a frozen workflow that are settings: they may come from the environment or a file.

A *policy* is the options of a library's decorator, which are stored as a constant (`../decorators.py`). A closure is
*configured* if the statement that has created it may depend on the environment (`closures.py`).
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from types import FunctionType

from littlehorse._text.class_names import stable_module_name
from littlehorse.durable.analysis.origins import IN_DATA, OF_DECORATORS, Origin, Origins
from littlehorse.durable.analysis.sources import Path
from littlehorse.durable.analysis.variables import Global, is_settings
from littlehorse.durable.compiled import Setting
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Cells, Unit
from littlehorse.durable.format.units import Entry
from littlehorse.durable.policy_settings import OptionsPath, apply_with_settings, with_settings


def stored_settings(table: UnitTable) -> tuple[Setting, ...]:
    """Returns the settings whose values, or some of whose fields, the units store."""
    origins = Origins(table.project, IN_DATA)
    settings = {}
    for unit in table.units:
        if unit.data is not None and unit.variable is not None:
            variable = origins.defining(_outermost(unit.variable, table))
            is_computed_global = variable.module and origins.of(variable) is not Origin.LITERAL
            if is_computed_global or is_settings(type(variable.value)):
                settings[variable.key] = Setting(variable.key, variable.name, origins.is_unpacked_constant(variable))
    return tuple(found for found in settings.values() if not (found.is_constant and table.revisions.supplies_services))


def _outermost(variable: Global, table: UnitTable) -> Global:
    """Returns the global that holds the record if `variable` is a frozen field, and otherwise `variable` itself."""
    while id(variable.namespace) in table.computed_records:
        variable = table.computed_records[id(variable.namespace)]
    return variable


def path_of_options(variable: Global, attributes: Path, table: UnitTable) -> OptionsPath | None:
    """Returns the path at which a worker finds the object in a variable, such as the options of a decorator.

    The result is None if the object follows from the source, or if the variable belongs to a closure.
    """
    origins = Origins(table.project, OF_DECORATORS)
    variable = origins.defining(variable)
    if isinstance(variable.value, type):
        is_literal = origins.is_constant(variable, is_evaluated=True)
    else:
        is_literal = origins.of(variable) is Origin.LITERAL
    if is_literal or not variable.module:
        return None
    return stable_module_name(variable.module), variable.name, *attributes


def path_of_wrapper(unit: Unit, function: FunctionType, table: UnitTable) -> OptionsPath | None:
    """Like `path_of_options`, for the wrapper in `unit`. The path leads through the `__wrapped__` of outer wrappers."""
    for variable in filter(None, (Global(function.__globals__, function.__name__), unit.variable)):
        value = variable.value
        attributes: Path = ()
        while value is not None and value is not unit.value:
            value = inspect.getattr_static(value, "__wrapped__", None)
            attributes += ("__wrapped__",)
        if value is not None:
            return path_of_options(variable, attributes, table)
    return None


def varying_data(table: UnitTable) -> Iterator[Entry]:
    """Yields the entries of the computed constants for which a worker may have another value."""
    origins = Origins(table.project, IN_DATA)
    for unit in table.units:
        if unit.data is None or (unit in table.policies and not _is_in_closure(unit, table)):
            continue
        if unit.variable is not None:
            variable = origins.defining(_outermost(unit.variable, table))
            closure = variable.namespace
            if isinstance(closure, Cells) and closure.holder is not None and not closure.is_configured:
                continue
            if variable.module and (origins.of(variable) is Origin.LITERAL or origins.is_unpacked_constant(variable)):
                continue
        yield unit.entry


def _is_in_closure(policy: Unit, table: UnitTable) -> bool:
    """Returns whether a policy belongs to an inner function, so that a worker cannot look up its own options.

    Any other policy either follows from the source, or has a path in the worker's program.
    """
    users = (unit.value for unit in table.units if policy.entry in unit.uses)
    has_place = getattr(policy.value, "func", None) in (apply_with_settings, with_settings)
    return not has_place and any("<locals>" in getattr(user, "__qualname__", "") for user in users)
