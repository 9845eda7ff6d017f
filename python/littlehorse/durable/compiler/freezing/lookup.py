"""Finds what the names and paths in a frozen definition stand for, including those that it imports itself."""

from __future__ import annotations

import ast
import builtins
import importlib
import inspect
from types import ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

from littlehorse.durable.compiler.freezing.origins import Global, Origin, is_record_class
from littlehorse.durable.compiler.freezing.sources import path_of
from littlehorse.durable.compiler.syntax.names import (
    UNKNOWN,
    Scoped,
    bound_names,
    is_lowered,
    own_nodes,
    parameter_names,
)
from littlehorse.durable.definitions import TaskDefinition, TaskMethod, WorkflowDefinition
from littlehorse.durable.library.substitutes import substitute

if TYPE_CHECKING:
    from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit


_REPLACED_MODULES = ("asyncio", "contextlib", "datetime", "decimal", "itertools", "littlehorse", "random", "time")
_OWN_VARIABLES = ("_rt_", "_live_", "__class__", "__module__", "__qualname__")


class StaysLive(Exception):
    """A definition works only in the worker's own program, for example because it uses a real event loop."""


class Found(NamedTuple):
    """What a name or a path stands for. `is_replaced` says that a path must become the name."""

    name: str
    value: Any
    variable: Global | None
    is_replaced: bool = False


class Lookup(Scoped):
    """Visits the tree of one unit."""

    def __init__(self, freezer: Freezer, unit: Unit) -> None:
        super().__init__()
        self._freezer, self._unit, self._methods = freezer, unit, freezer.methods
        self._decorators: list[ast.expr] = []

    @property
    def _coroutine(self) -> ast.AsyncFunctionDef | None:
        """The outermost `async def` around the current node."""
        return next((it for it, _, _ in self.scopes if isinstance(it, ast.AsyncFunctionDef)), None)

    def _static(self, node: Any) -> Any:
        """Returns what a path stands for, without executing any property; UNKNOWN if only a run knows it."""
        path = path_of(node)
        found = self._lookup(path[0]) if path else None
        value = UNKNOWN if found is None else found.value
        for name in path[1:]:
            get = getattr if type(value) is ModuleType else inspect.getattr_static
            value = value if value is UNKNOWN else get(value, name, UNKNOWN)
        return value

    def _lookup(self, name: str) -> Found | None:
        """Returns what a name stands for; None if it is bound inside."""
        if (owner := self.owner_of(name)) is not None or name in _OWN_VARIABLES:
            found: Found | None = getattr(owner, "imports_", {}).get(name)
            return found
        for namespace in (self._unit.closure, self._unit.variables, vars(builtins)):
            if name in namespace:
                return Found(name, namespace[name], Global(namespace, name))
        return Found(name, UNKNOWN, Global(self._unit.variables, name))

    def _path(self, node: ast.expr) -> Found | None:
        """Returns what a path through modules, classes and computed records stands for."""
        if isinstance(node, ast.Name):
            found = self._lookup(node.id)
            return None if found is None or found.value is UNKNOWN else found
        if not isinstance(node, ast.Attribute) or (outer := self._path(node.value)) is None:
            return None
        name, owner = f"{outer.name}__{node.attr}", outer.value
        if type(inspect.getattr_static(owner, node.attr, None)) is TaskMethod:  # its instance is not frozen
            return Found(name, getattr(owner, node.attr), None, True)
        if issubclass(type(owner), (ModuleType, type)) and hasattr(owner, node.attr):
            value = getattr(owner, node.attr)
            if isinstance(owner, type):
                is_definition = isinstance(value, (TaskDefinition, WorkflowDefinition))
                return Found(name, value, None, is_definition or substitute(value) is not value)
            is_own = self._freezer.project.has_module(owner.__name__) or owner.__name__.startswith("asyncio")
            return Found(name, value, Global(vars(owner), node.attr), is_own or substitute(value) is not value)
        is_record = is_record_class(type(owner)) or hasattr(type(owner), "model_fields")
        is_field = is_record and node.attr in getattr(owner, "__dict__", ()) and self._coroutine
        if is_field and outer.variable and self._freezer.origins.of(outer.variable) is Origin.COMPUTED:
            return Found(name, vars(owner)[node.attr], Global(vars(owner), node.attr), True)  # others may be secrets
        return None

    def _imports(self, function: Any) -> dict[str, Found]:
        """Executes the imports of a function now if they bring something that is frozen, or that a run would store.

        Returns the names that nothing else binds, which are then treated as globals.
        """
        imported: dict[str, Found] = {}
        statements = [it for it in own_nodes(*function.body) if isinstance(it, (ast.Import, ast.ImportFrom))]
        for statement in statements:
            modules = [it.name for it in statement.names] if isinstance(statement, ast.Import) else [statement.module]
            modules = ["." * getattr(statement, "level", 0) + (each or "") for each in modules]
            if is_lowered(function) or self._coroutine or any(map(self._is_frozen_module, modules)):
                vars(statement)["found_"] = found = self._import(statement, str(modules[0]), function)
                imported |= {each.name: each for each in found or ()}
        others = {*bound_names(function.body, has_imports=False), *parameter_names(function.args)} if imported else ()
        every = [each for statement in statements for each in getattr(statement, "found_", None) or ()]
        ambiguous = {each.name for each in every if imported[each.name].value is not each.value}
        return {name: found for name, found in imported.items() if name not in others and name not in ambiguous}

    def _is_frozen_module(self, name: Any) -> bool:
        top = name.partition(".")[0]
        return not top or top in _REPLACED_MODULES or self._freezer.project.has_module(name)

    def _import(self, statement: Any, module: str, function: Any) -> list[Found] | None:
        package = self._unit.variables.get("__package__")
        names = {"__package__": package, "__name__": self._unit.module}
        try:
            exec(compile(ast.Module([statement], []), self._unit.file, "exec"), names)
            source = vars(importlib.import_module(module, package))
        except Exception as error:
            if not (isinstance(function, ast.AsyncFunctionDef) or self._coroutine):
                raise StaysLive from error
            if not isinstance(error, ImportError) or statement.col_offset == function.body[0].col_offset:
                self._freezer.refuse(
                    f"this import fails with {error!r}: move it into a task", self._unit, statement.lineno
                )
            return None  # the code around it may expect that
        aliases = {it.asname or it.name.partition(".")[0]: it.name for it in statement.names}
        is_from = isinstance(statement, ast.ImportFrom)
        return [Found(name, names[name], Global(source, it) if is_from else None) for name, it in aliases.items()]
