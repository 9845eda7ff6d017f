"""Finds the stored constants of a frozen workflow that are settings: they may come from the environment or a file."""

from __future__ import annotations

import ast
import inspect
from types import FunctionType
from typing import NamedTuple

from littlehorse.definitions.spec_extensions import stable_module_name
from littlehorse.durable.compiler.freezing.origins import (
    PURE_MODULES,
    Global,
    Origin,
    Origins,
    VariableKey,
    is_settings,
    variable_at,
)
from littlehorse.durable.compiler.freezing.replaced import FURTHER_PURE_MODULES
from littlehorse.durable.compiler.freezing.sources import Namespace, Path
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Cells, Unit
from littlehorse.durable.compiler.syntax.trees import children, path_of
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.policies import RETRY_FACTORIES
from littlehorse.durable.policy_settings import Place

_OPTION_MODULES = frozenset((*RETRY_FACTORIES, "logging", "loguru", "opentelemetry"))
"""These make the options of decorators. They only hold the functions and classes that they are given."""


class Setting(NamedTuple):
    """A variable whose value may differ between machines."""

    key: VariableKey
    name: str


def stored_settings(table: UnitTable) -> tuple[Setting, ...]:
    """Returns the settings whose values, or some of whose fields, the units store."""
    origins = Origins(table.project, PURE_MODULES | FURTHER_PURE_MODULES)
    settings = {}
    for unit in table.units:
        if unit.data is not None and unit.variable is not None:
            variable = origins.defining(_outermost(unit.variable, table))
            is_computed_global = variable.module and origins.of(variable) is not Origin.LITERAL
            if is_computed_global or is_settings(type(variable.value)):
                settings[variable.key] = Setting(variable.key, variable.name)
    return tuple(settings.values())


def _outermost(variable: Global, table: UnitTable) -> Global:
    """Returns the variable whose record has a field, or a variable itself."""
    while id(variable.namespace) in table.computed_records:
        variable = table.computed_records[id(variable.namespace)]
    return variable


class _OptionOrigins(Origins):
    """The origins of decorators and their options."""

    def _is_literal(self, node: ast.AST, namespace: Namespace, is_evaluated: bool) -> bool:
        if isinstance(node, ast.Call) and (path := path_of(node.func)):
            callee, _ = variable_at(namespace, path)
            if self.defining(callee).module.partition(".")[0] in _OPTION_MODULES:
                return all(self._is_literal(child, namespace, False) for child in children(node))
        if path := path_of(node):
            variable, _ = variable_at(namespace, path)
            if variable.name == "__name__" or self.defining(variable).module.startswith("littlehorse."):
                return True
        return super()._is_literal(node, namespace, is_evaluated)


def place_of_options(variable: Global, attributes: Path, table: UnitTable) -> Place | None:
    """Returns where a worker has the options in a variable; None if they follow from the source, or in a closure."""
    origins = _OptionOrigins(table.project, PURE_MODULES | FURTHER_PURE_MODULES | _OPTION_MODULES)
    variable = origins.defining(variable)
    if isinstance(variable.value, type):
        is_literal = origins._is_constant(variable, is_evaluated=True)
    else:
        is_literal = origins.of(variable) is Origin.LITERAL
    if is_literal or not variable.module:
        return None
    return stable_module_name(variable.module), variable.name, *attributes


def place_of_wrapper(unit: Unit, function: FunctionType, table: UnitTable) -> Place | None:
    """Returns the same for a wrapper of a function, which may be below other decorators."""
    for variable in filter(None, (Global(function.__globals__, function.__name__), unit.variable)):
        value = variable.value
        attributes: Path = ()
        while value is not None and value is not unit.value:
            value = inspect.getattr_static(value, "__wrapped__", None)
            attributes += ("__wrapped__",)
        if value is not None:
            return place_of_options(variable, attributes, table)
    return None


def is_configured(unit: Unit, function: FunctionType, table: UnitTable) -> bool:
    """Returns whether a statement of a module has made a closure from a setting, as `@requires(ROLE)` may."""
    variable = unit.variable
    if variable is not None and isinstance(variable.namespace, Cells):
        return variable.namespace.is_configured
    if variable is None:
        namespace = getattr(inspect.unwrap(function), "__globals__", {})
        workflows = {name: value for name, value in namespace.items() if type(value) is WorkflowDefinition}
        variable = next((Global(namespace, name) for name in workflows if workflows[name].function is function), None)
    return variable is not None and place_of_options(variable, (), table) is not None
