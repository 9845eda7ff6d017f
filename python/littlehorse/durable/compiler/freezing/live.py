"""Finds the definitions and constants of a project that must stay the worker's own, although they could be frozen.

A frozen copy of a class is another class. If a live object returned or raised the original, `except`, `isinstance` and
`==` would fail without a word, so each class that live code can reach is live too. Only the source decides this,
because the objects differ between processes.
"""

from __future__ import annotations

import ast
import gc
from collections.abc import Iterable, Iterator
from types import FunctionType, ModuleType
from typing import Any

from littlehorse.durable.compiler.freezing.origins import Global, Origins, imported_globals, variable_at
from littlehorse.durable.compiler.freezing.sources import Namespace, Project, globals_of, path_of
from littlehorse.durable.compiler.syntax.trees import children
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition


def changed_by(namespaces: Iterable[Namespace], project: Project, origins: Origins) -> Iterator[Any]:
    """Yields the keys of the variables and the ids of the classes that functions of some modules visibly change."""
    for namespace in {id(each): each for each in namespaces}.values():
        module = project.source(namespace)
        for path in module.changes if module else ():
            variable, rest = variable_at(namespace, path)
            if not isinstance(variable.value, type):
                yield origins.defining(variable).key
            elif any(rest):
                yield id(variable.value)


class Reach:
    """What some live variables lead to: the project's `classes` by their ids, and the names of other `modules`."""

    def __init__(self, roots: Iterable[Global], project: Project, origins: Origins) -> None:
        self.classes: dict[int, type] = {}
        self.modules: set[str] = set()
        self._project, self._origins = project, origins
        pending: list[Any] = list(roots)
        seen: dict[Any, Any] = {}
        while pending:
            each = pending.pop()
            is_variable = isinstance(each, Global)
            if (key := each.key if is_variable else id(each)) not in seen:
                seen[key] = each
                pending += self._of_variable(origins.defining(each)) if is_variable else self._of_code(each)

    def _of_variable(self, variable: Global) -> Iterator[Any]:
        """Yields the variables and the code that a variable leads to."""
        value, statements = variable.value, self._origins.statements(variable)
        if self._project.is_foreign(variable.namespace):
            self.modules.add(variable.namespace["__name__"])
        elif type(value) is ModuleType and self._project.has_module(value.__name__):
            yield from (Global(vars(value), name) for name in vars(value) if name[:2] != "__")
        elif not isinstance(value, (TaskDefinition, WorkflowDefinition)):
            yield from _mentions([*statements, *self._origins.changers(variable)], variable.namespace)
            items = value.values() if type(value) is dict else value if type(value) is list else ()  # a registry
            yield from filter(_is_code, (value, *items, *([] if statements else [type(value)])))

    def _of_code(self, code: Any) -> Iterator[Any]:
        """Does the same for a class, a function, or a wrapper of a function."""
        project = self._project
        if not isinstance(code, type):
            registry = getattr(code, "registry", {})  # of `singledispatch`
            cells = gc.get_referents(*code.__closure__ or ()) if project.has_function(code) else []
            yield from filter(_is_code, (getattr(code, "__wrapped__", None), *registry, *registry.values(), *cells))
            if project.has_function(code) and (function := project.function_tree(code)):
                yield from _mentions([function[1]], code.__globals__)
        elif project.has_class(code):
            self.classes[id(code)] = code
            yield from (*code.__bases__, *(project.family(code) if "__init_subclass__" in vars(code) else ()))
            if found := project.class_tree(code):
                yield from _mentions([found[1]], globals_of(code.__module__))


def _is_code(value: Any) -> bool:
    return issubclass(type(value), (type, FunctionType)) or type(value).__module__ == "functools"


def _mentions(trees: list[Any], namespace: Namespace) -> Iterator[Global]:
    """Yields the globals that some trees name, also in annotations that are text."""
    while trees:
        node = trees.pop()
        is_text = isinstance(node, ast.Constant) and isinstance(namespace.get(str(node.value)), type)
        if path := (node.value,) if is_text else path_of(node):
            variable = variable_at(namespace, path)[0]
            yield from [variable] if variable.name in variable.namespace else ()
        elif isinstance(node, ast.ImportFrom) and node.col_offset:
            yield from (Global(imported_globals(node, namespace), it.name) for it in node.names)
        else:
            trees += children(node)
