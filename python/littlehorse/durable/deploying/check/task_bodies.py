"""Finds the lines at which a task does what only a workflow can do, and which would fail its attempt (09/E-6441).

A task's code is not frozen, and such a line may never be executed. So these findings are only notes.
"""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterable, Iterator
from types import FunctionType

from littlehorse._definitions.workflow_source import shown_path
from littlehorse.durable.analysis.names import names_in_code
from littlehorse.durable.analysis.sources import Project
from littlehorse.durable.analysis.trees import path_of, walk
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyTask
from littlehorse.durable.direct import INLINE_ADVICE, WAITING_ADVICE
from littlehorse.durable.primitives import ask, ask_signed, receive

_WAITS = (receive, ask, ask_signed)
_TELLING_NAMES = frozenset(("with_options", *(wait.__name__ for wait in _WAITS)))
"""The source of a function is parsed only if its code has one of these names."""


def misplaced_calls(tasks: Iterable[AnyTask]) -> Iterator[str]:
    """Yields a note for each such line in the tasks, and in the functions of the project that they name."""
    projects: dict[str, Project] = {}
    seen: set[FunctionType] = set()
    for task in (task for task in tasks if not task.is_external):
        package = str(task.__module__).partition(".")[0]
        project = projects.get(package) or projects.setdefault(package, Project(package))
        pending: list[object] = [getattr(task.function, "__func__", task.function)]
        for value in pending:
            function = inspect.unwrap(value) if type(value) is FunctionType else None
            if type(function) is not FunctionType or function in seen or not project.has_function(function):
                continue
            seen.add(function)
            names = set(names_in_code(function.__code__))
            pending += (function.__globals__.get(name) for name in sorted(names))
            source = None if names.isdisjoint(_TELLING_NAMES) else project.function_source(function)
            for line, problem in _problems(source.tree, function) if source else ():
                yield f"{shown_path(function.__code__.co_filename)}:{line}: the task {task.name} {problem}"


def _problems(tree: ast.AST, function: FunctionType) -> Iterator[tuple[int, str]]:
    def value_of(node: ast.expr) -> object:
        first, *rest = path_of(node) or ("",)
        value = None if first in function.__code__.co_varnames else function.__globals__.get(first)
        for name in rest:  # `getattr` would load lazy objects
            value = inspect.getattr_static(value, name, None)
        return value

    assigned = {
        target.id: node.value
        for node in walk(tree)
        if isinstance(node, ast.Assign)
        for target in node.targets
        if isinstance(target, ast.Name)
    }
    for call in (node for node in walk(tree) if isinstance(node, ast.Call)):
        callee = call.func.value if isinstance(call.func, ast.Attribute) and call.func.attr == "start" else call.func
        match assigned.get(callee.id, callee) if isinstance(callee, ast.Name) else callee:
            case ast.Call(ast.Attribute(owner, "with_options"), _, [_, *_]):
                if issubclass(type(value_of(owner)), DEFINITION_CLASSES):
                    problem = f"calls {ast.unparse(owner)} as a plain function, which fails with options"
                    yield call.lineno, f"{problem}. {INLINE_ADVICE}"
            case _ if any(value_of(callee) is wait for wait in _WAITS):
                yield call.lineno, f"cannot wait with {ast.unparse(callee)}(). {WAITING_ADVICE}"
