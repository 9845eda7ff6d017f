"""Decides whether the variables of a closure are settings, from the statement that has created it (03/E-4505).

    payout = create_workflow(Config(os.environ["MODE"]))        the variables are settings
    double = multiplier(2)                                      the variables follow from the source

If no top-level statement shows where a closure comes from, its variables are stored. Each worker then replaces the
stored values that differ from its own.

A *setting* is a variable whose value may differ between machines. The *holder* of a closure is the global whose
statement has created it, and the closure is *configured* if that statement may depend on the environment.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Iterator
from types import FunctionType, ModuleType

from littlehorse.durable.analysis.names import own_nodes
from littlehorse.durable.analysis.sources import Project
from littlehorse.durable.analysis.trees import path_of
from littlehorse.durable.analysis.variables import Global, variable_at
from littlehorse.durable.compiler.freezing.settings.stored import path_of_options
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Cells, Unit
from littlehorse.durable.definitions import WorkflowDefinition


def trace_closure(closure: Cells, unit: Unit, function: FunctionType, table: UnitTable) -> None:
    """Finds the global whose statement has created a closure, and sets `holder` and `is_configured` from it."""
    variable = unit.variable or _workflow_variable(function)
    if variable is not None and isinstance(variable.namespace, Cells):
        closure.holder = variable.namespace.holder
        closure.is_configured = variable.namespace.is_configured
        return
    holders = [variable] if variable is not None and variable.module else []
    if not holders and table.revisions.supplies_services:
        holders = list(_results_of_factory(function, table.project.copy()))
        holders = [holder for holder in holders if _has_workflow(holder, function)] or holders
    for holder in holders:
        closure.holder = holder
        closure.is_configured = path_of_options(holder, (), table) is not None
        if closure.is_configured:
            return


def _has_workflow(variable: Global, function: FunctionType) -> bool:
    return type(variable.value) is WorkflowDefinition and variable.value.function is function


def _workflow_variable(function: FunctionType) -> Global | None:
    namespace = getattr(inspect.unwrap(function), "__globals__", {})
    variables = (Global(namespace, name) for name in list(namespace))
    return next((variable for variable in variables if _has_workflow(variable, function)), None)


def _results_of_factory(function: FunctionType, project: Project) -> Iterator[Global]:
    """Yields the globals whose statements call the top-level function or class in which `function` is defined."""
    name = function.__code__.co_qualname.partition(".")[0]
    factory = function.__globals__.get(name)
    home = str(function.__globals__.get("__name__"))
    for module in sys.modules.copy().values() if factory is not None else ():
        namespace = vars(module) if type(module) is ModuleType else {}
        may_call = name in namespace or home.partition(".")[0] in namespace or home.rpartition(".")[2] in namespace
        source = project.source(namespace) if may_call else None
        for bound, statements in source.bindings.items() if source is not None else ():
            callees = (path_of(node.func) for node in own_nodes(*statements) if isinstance(node, ast.Call))
            if any(path and variable_at(namespace, path)[0].value is factory for path in callees):
                yield Global(namespace, bound)
