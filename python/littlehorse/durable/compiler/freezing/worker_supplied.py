"""Finds the definitions and constants of a project that must stay the worker's own, although they could be frozen.

A frozen copy of a class is another class. If a worker-supplied object returned or raised the original, `except`,
`isinstance` and `==` would silently fail to match:

    client = Client()           # worker-supplied, and its methods raise Declined
    ...
    except Declined:            # so this must be the worker's own class, too

So each class that worker-supplied code can reach is worker-supplied. Only the source decides this, because the objects
differ between processes.
"""

from __future__ import annotations

import ast
import gc
from collections.abc import Iterable, Iterator
from types import FunctionType, ModuleType
from typing import NamedTuple

from littlehorse.durable.analysis.origins import Origins
from littlehorse.durable.analysis.sources import Namespace, Project, globals_of
from littlehorse.durable.analysis.trees import children, path_of
from littlehorse.durable.analysis.variables import Global, VariableKey, imported_globals, variable_at
from littlehorse.durable.definitions import DEFINITION_CLASSES


class Changes(NamedTuple):
    """What the functions of some modules visibly change."""

    variables: set[VariableKey]
    class_ids: set[int]


def changed_by(namespaces: Iterable[Namespace], project: Project, origins: Origins) -> Changes:
    """Returns what the functions of the modules with these globals change."""
    changes = Changes(set(), set())
    for namespace in {id(namespace): namespace for namespace in namespaces}.values():
        module = project.source(namespace)
        if module is None:
            continue
        for path in module.changes:
            variable, rest = variable_at(namespace, path)
            if not isinstance(variable.value, type):
                changes.variables.add(origins.defining(variable).key)
            elif any(rest):
                changes.class_ids.add(id(variable.value))
    return changes


class Reach:
    """The classes and modules that the source shows to be reachable from some globals, functions and classes."""

    def __init__(self, roots: Iterable[object], project: Project, origins: Origins) -> None:
        self.classes: dict[int, type] = {}
        """The classes of the project, by their ids."""
        self.modules: set[str] = set()
        """The names of the modules outside the project."""
        self._project = project
        self._origins = origins
        pending = list(roots)
        seen: dict[VariableKey | int, object] = {}  # it keeps the objects alive, so that their ids stay unique
        while pending:
            item = pending.pop()
            key = item.key if isinstance(item, Global) else id(item)
            if key in seen:
                continue
            seen[key] = item
            if isinstance(item, Global):
                pending += self._of_variable(origins.defining(item))
            elif isinstance(item, type):
                pending += self._of_class(item)
            else:
                pending += self._of_function(item)

    def _of_variable(self, variable: Global) -> Iterator[object]:
        """Yields the variables and the code that a variable leads to."""
        value = variable.value
        if self._project.is_foreign(variable.namespace):
            self.modules.add(variable.module)
        elif type(value) is ModuleType and self._project.has_module(value.__name__):
            yield from (Global(vars(value), name) for name in vars(value) if not name.startswith("__"))
        elif not isinstance(value, DEFINITION_CLASSES):
            statements = self._origins.statements(variable)
            yield from _mentions([*statements, *self._origins.changers(variable)], variable.namespace)
            held = [value, *_registered_in(value)]
            if not statements:
                held.append(type(value))
            yield from filter(_is_code, held)

    def _of_function(self, function: object) -> Iterator[object]:
        """Yields the variables and the code that a function, or a wrapper of a function, leads to."""
        registry = getattr(function, "registry", {})  # of `singledispatch`
        yield from filter(_is_code, (getattr(function, "__wrapped__", None), *registry, *registry.values()))
        if not self._project.has_function(function):
            return
        yield from filter(_is_code, gc.get_referents(*function.__closure__ or ()))
        source = self._project.function_source(function)
        if source is not None:
            yield from _mentions([source.tree], function.__globals__)

    def _of_class(self, cls: type) -> Iterator[object]:
        """Records a class of the project, and yields the variables and the code that it leads to."""
        if not self._project.has_class(cls):
            return
        self.classes[id(cls)] = cls
        yield from cls.__bases__
        if "__init_subclass__" in vars(cls):
            yield from self._project.family(cls)
        source = self._project.class_source(cls)
        if source is not None:
            yield from _mentions([source.tree], globals_of(cls.__module__))


def _registered_in(value: object) -> Iterable[object]:
    """Returns the items of a value that may be a registry."""
    if type(value) is dict:
        return value.values()
    return value if type(value) is list else ()


def _is_code(value: object) -> bool:
    return issubclass(type(value), (type, FunctionType)) or type(value).__module__ == "functools"


def _mentions(pending: list[ast.AST], namespace: Namespace) -> Iterator[Global]:
    """Yields the globals that the trees in `pending` name, also in string annotations. It empties the list."""
    while pending:
        node = pending.pop()
        path = path_of(node)
        if (
            isinstance(node, ast.Constant)
            and isinstance(node.value, str)
            and isinstance(namespace.get(node.value), type)
        ):
            path = (node.value,)
        if path:
            variable, _ = variable_at(namespace, path)
            if variable.name in variable.namespace:
                yield variable
        elif isinstance(node, ast.ImportFrom) and node.col_offset:  # inside a function
            yield from (Global(imported_globals(node, namespace), alias.name) for alias in node.names)
        else:
            pending += children(node)
