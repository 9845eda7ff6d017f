"""Finds the tasks that a workflow may reach through a variable that holds their class or its instance (03/E-6408).

    activities = Invoices
    await activities.post(number)

Such a class stays in the worker's program, so the attribute is the worker's own task, which a run cannot await. The
source does not show what a variable holds. So each attribute with the name of such a task is tested during the run, and
replaced by the task's stand-in.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from typing import cast

from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_callee
from littlehorse.durable.definitions import AnyTask, TaskMethod


def indirect_tasks(table: UnitTable) -> tuple[AnyTask, ...]:
    """Returns the tasks that the code may read from a variable. Call it before lowering."""
    by_name: dict[str, AnyTask] = {}
    for task in _tasks_of_units(table):
        if task.name not in by_name or type(by_name[task.name]) is TaskMethod:  # a worker needs the task's object
            by_name[task.name] = task
    tasks = list(by_name.values())
    nodes = (node for tree in table.own_trees().values() for node in walk(tree)) if tasks else ()
    reached = {task.name for node in nodes for task in tasks_behind(node, tasks)}
    return tuple(by_name[name] for name in sorted(reached))


def _tasks_of_units(table: UnitTable) -> Iterator[AnyTask]:
    """Yields the tasks among the methods of the classes and objects that the code reaches."""
    for unit in table.units:
        cls = cast(type, unit.value) if issubclass(type(unit.value), type) else type(unit.value)
        members = {name: member for base in reversed(cls.__mro__) for name, member in vars(base).items()}
        yield from (getattr(unit.value, name) for name, member in members.items() if type(member) is TaskMethod)


def tasks_behind(node: ast.AST, tasks: Sequence[AnyTask]) -> list[AnyTask]:
    """Returns those of the `tasks` that an expression of frozen code may give."""
    match node:
        case ast.Attribute(value=ast.Subscript(value=ast.Name(id="_live_"))):  # the compiler has looked at that object
            return []
        case ast.Attribute(attr=name, ctx=ast.Load()) if not is_resolved(node):
            return [task for task in tasks if task.__name__ == name]
        case ast.Call(args=[_, given, *_]) if static_callee(node) is getattr:
            return [task for task in tasks if not isinstance(given, ast.Constant) or given.value == task.__name__]
    return []
