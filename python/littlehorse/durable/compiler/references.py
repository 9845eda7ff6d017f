"""Rewrites the names that a frozen definition finds outside itself, and has what they stand for frozen too."""

from __future__ import annotations

import ast
import asyncio
import builtins
import dataclasses
import importlib
import inspect
import sys
from types import ModuleType
from typing import TYPE_CHECKING, Any

from littlehorse.durable.compiler.names import UNKNOWN, Scoped, bound_names, is_lowered, own_nodes
from littlehorse.durable.compiler.origins import Global, Origin, origin_of
from littlehorse.durable.compiler.sources import changed_root
from littlehorse.durable.definitions import TaskMethod
from littlehorse.durable.library.substitutes import substitute

if TYPE_CHECKING:
    from littlehorse.durable.compiler.freezing import Freezer, Unit

_REPLACED_MODULES = ("asyncio", "contextlib", "datetime", "decimal", "itertools", "littlehorse", "random", "time")
_OWN_VARIABLES = ("_rt_", "_live_", "__class__", "__module__", "__qualname__")


class NeedsEventLoop(Exception):
    """A plain function uses a real event loop, so it cannot be frozen."""


class References(Scoped):
    """Rewrites the tree of one unit. An expression whose value is known gets it as `static_`."""

    def __init__(self, freezer: Freezer, unit: Unit) -> None:
        super().__init__()
        self._freezer, self._unit = freezer, unit
        self._imported: dict[str, tuple[Any, Global | None]] = {}
        self._imports_are_stored = False

    def _refuse(self, reason: str, node: Any) -> None:
        self._freezer.refuse(reason, self._unit, node.lineno)

    def visit_scope(self, node: Any) -> Any:
        """Removes what has no effect on a run: docstrings, and annotations that nothing reads."""
        if isinstance(node.body, list):
            node.body = node.body[ast.get_docstring(node) is not None :] or [ast.copy_location(ast.Pass(), node)]
            self._imports_are_stored = is_lowered(node)
            self._hoist_imports(node)
        if not isinstance(node, ast.ClassDef) and not getattr(node, "decorator_list", None):
            is_handler = self.is_in_lowered and self._freezer.has_handlers
            for each in ast.walk(node.args):
                if isinstance(each, ast.arg) and not is_handler:
                    each.annotation = None
            if hasattr(node, "returns"):
                node.returns = None
        return super().visit_scope(node)

    def _hoist_imports(self, scope: Any) -> None:
        """Executes the imports of a function now, if they bring something that is frozen or replaced."""
        for parent in [scope, *(it for it in own_nodes(*scope.body) if not hasattr(it, "name"))]:
            for block in (it for it in vars(parent).values() if isinstance(it, list)):
                for index, statement in enumerate(block):
                    if isinstance(statement, (ast.Import, ast.ImportFrom)) and self._import(statement):
                        block[index] = ast.copy_location(ast.Pass(), statement)
        self._imported = {name: it for name, it in self._imported.items() if name not in bound_names(scope.body)}

    def _import(self, statement: ast.Import | ast.ImportFrom) -> bool:
        level = getattr(statement, "level", 0)
        names = [it.name for it in statement.names] if isinstance(statement, ast.Import) else [statement.module or ""]
        if not (level or self._imports_are_stored) and not all(
            self._freezer.is_own_package(it) or it.partition(".")[0] in _REPLACED_MODULES for it in names
        ):
            return False
        found = {"__package__": self._unit.variables.get("__package__"), "__name__": self._unit.module}
        try:
            exec(compile(ast.Module([statement], []), self._unit.file, "exec"), found)
            source = importlib.import_module("." * level + names[0], found["__package__"])
        except ImportError:  # the function gets the error
            return False
        for alias in statement.names:
            name = alias.asname or alias.name.partition(".")[0]
            variable = Global(vars(source), alias.name) if isinstance(statement, ast.ImportFrom) else None
            self._imported[name] = found[name], variable
        return True

    def visit_AnnAssign(self, node: ast.AnnAssign) -> Any:
        """Keeps the annotation of a field. That of a variable only gives the type of its corrections."""
        if self.scopes and not isinstance(self.scopes[-1][0], ast.ClassDef):
            annotation, node.annotation = node.annotation, ast.copy_location(ast.Constant(None), node)
            vars(node.target)["annotation_"] = annotation
        else:
            node.annotation = self._annotation(node.annotation)
        node.target, node.value = self.visit(node.target), node.value and self.visit(node.value)
        return node

    def visit_arg(self, node: ast.arg) -> Any:
        """Resolves the annotation of a parameter."""
        node.annotation = node.annotation and self._annotation(node.annotation)
        return node

    def _annotation(self, node: ast.expr) -> Any:
        """Resolves an annotation, including the names in its strings."""
        literals = [it for it in ast.walk(node) if isinstance(it, ast.Subscript) and "Literal" in ast.unparse(it.value)]
        calls = [it for it in ast.walk(node) if isinstance(it, ast.Call)]
        is_literal = {id(it) for part in (*literals, *calls) for it in ast.walk(part)}
        for text in (it for it in ast.walk(node) if isinstance(it, ast.Constant) and id(it) not in is_literal):
            try:
                parsed = ast.parse(text.value, mode="eval").body if isinstance(text.value, str) else None
            except SyntaxError:  # metadata
                continue
            if parsed is not None:
                text.value = ast.unparse(self._annotation(ast.increment_lineno(parsed, text.lineno - 1)))
        self._unit.annotation_depth += 1
        node = self.visit(node)
        self._unit.annotation_depth -= 1
        return node

    def visit_Global(self, node: Any) -> Any:
        """Removes the declaration of a variable that belongs to the worker."""
        node.names = [name for name in node.names if isinstance(node, ast.Nonlocal) and self.owner_of(name)]
        return node if node.names else ast.copy_location(ast.Pass(), node)

    visit_Nonlocal = visit_Global  # noqa: N815

    def generic_visit(self, node: Any) -> Any:
        """Refuses a change of a global object by code that is executed again after a failure."""
        root = changed_root(node)
        if root is not None and self.is_in_lowered and (found := self._lookup(root)) is not None:
            value = found[0]
            is_attribute = isinstance(node, ast.Attribute) and not isinstance(node.ctx, ast.Load)
            if is_attribute or isinstance(value, (list, dict, set)) or type(value).__name__ == "deque":
                self._refuse(
                    f"{root.id} is not a variable of the workflow, so a run cannot change it: use a task", node
                )
        return super().generic_visit(node)

    def _lookup(self, node: ast.Name) -> tuple[Any, Global | None] | None:
        """Returns the value of a name that is bound outside, with its variable."""
        name = node.id
        if name in _OWN_VARIABLES or self.owner_of(name) is not None:
            return None
        if name in self._imported:
            return self._imported[name]
        for namespace in (self._unit.closure, self._unit.variables):
            if name in namespace:
                return namespace[name], Global(namespace, name)
        if name in vars(builtins):
            return vars(builtins)[name], None
        if self._unit.annotation_depth == 0 and not any(hasattr(it[0], "args") for it in self.scopes):
            self._unit.has_unknown_names = True
        return UNKNOWN, Global(self._unit.variables, name)

    def visit_Name(self, node: ast.Name) -> Any:
        """Resolves a name."""
        owner = self.owner_of(node.id)
        if isinstance(owner, ast.ClassDef) and isinstance(node.ctx, ast.Load) and node.id in self._unit.variables:
            self._bind(node, node.id, self._unit.variables[node.id], None)  # as in `date: date = None`
            return node
        found = self._lookup(node)
        if found is None or (found[0] is UNKNOWN and self._unit.annotation_depth):
            return node
        if node.id == "__name__":
            return ast.copy_location(
                ast.Subscript(
                    ast.Name("_live_", ast.Load()), ast.Constant(self._freezer.live(found[1], found[0])), ast.Load()
                ),
                node,
            )
        if not isinstance(node.ctx, ast.Load) and self.is_in_lowered:
            self._refuse(f"{node.id} is not a variable of the workflow, so a run cannot change it: use a task", node)
        return self._bind(node, node.id, *found)

    def visit_Attribute(self, node: ast.Attribute) -> Any:
        """Resolves `module.name`, so that only this name of the module is frozen."""
        found = self._path(node) if isinstance(node.ctx, ast.Load) else None
        if found is not None and found[3]:
            return self._bind(node, *found[:3])
        self.generic_visit(node)
        if found is not None:
            vars(node)["static_"] = found[1]
            if callable(found[1]) and isinstance(getattr(node.value, "static_", None), ModuleType):
                self._freezer.entry_of(found[1], found[2], self._unit)  # so that a run can store it
        return node

    def _path(self, node: ast.expr) -> tuple[str, Any, Global | None, bool] | None:
        """Returns a name for a path, its value and its variable, and whether the name must replace the path."""
        if isinstance(node, ast.Name):
            found = self._lookup(node)
            return None if found is None or found[0] is UNKNOWN else (node.id, *found, False)
        outer = self._path(node.value) if isinstance(node, ast.Attribute) else None
        if outer is None or not isinstance(node, ast.Attribute):
            return None
        name, owner, variable = f"{outer[0]}__{node.attr}", outer[1], outer[2]
        if isinstance(inspect.getattr_static(owner, node.attr, None), TaskMethod):
            return name, getattr(owner, node.attr), None, True  # neither the class nor the instance is frozen
        if isinstance(owner, (ModuleType, type)) and hasattr(owner, node.attr):
            value = getattr(owner, node.attr)
            is_module = isinstance(owner, ModuleType)
            is_replaced = is_module and (self._freezer.is_own_module(owner) or owner.__name__.startswith("asyncio"))
            return (
                name,
                value,
                Global(vars(owner), node.attr) if is_module else None,
                is_replaced or substitute(value) is not value,
            )
        is_record = dataclasses.is_dataclass(owner) or hasattr(type(owner), "model_fields")
        is_computed = is_record and variable is not None and origin_of(variable) is Origin.COMPUTED
        if is_computed and self.is_in_lowered and node.attr in getattr(owner, "__dict__", ()):
            return (
                name,
                getattr(owner, node.attr),
                Global(vars(owner), node.attr),
                True,
            )  # its other fields may be secrets
        return None

    def _bind(self, node: Any, name: str, value: Any, variable: Global | None) -> Any:
        is_foreign = getattr(value, "__module__", "") or ""
        if (
            is_foreign.startswith(("asyncio", "_asyncio"))
            and substitute(value) is value
            and not _is_plain_asyncio(value)
        ):
            if not self.is_in_lowered:
                raise NeedsEventLoop
            self._refuse(f"a workflow has no real event loop for asyncio.{value.__name__}: move this into a task", node)
        if self.is_in_lowered and any(value is each for each in (locals, eval, exec)):
            self._refuse(f"{name}() cannot see the variables of a run: name them", node)
        is_read = isinstance(node.ctx, ast.Load) and value is not UNKNOWN
        entry = (
            self._freezer.entry_of(value, variable, self._unit, self.is_in_lowered, node.lineno) if is_read else None
        )
        if entry is None or self._freezer.is_variable(entry):
            key = ast.Constant(entry or self._freezer.live(variable, value))
            replaced: Any = ast.Subscript(ast.Name("_live_", ast.Load()), key, node.ctx)
            if not self._unit.annotation_depth:
                return ast.fix_missing_locations(ast.copy_location(replaced, node))
        replaced = ast.copy_location(ast.Name(self._freezer.bind(self._unit, name, entry or ""), ast.Load()), node)
        vars(replaced)["static_"] = value
        return replaced


def _is_plain_asyncio(value: Any) -> bool:
    is_error = isinstance(value, type) and issubclass(value, BaseException)
    return is_error or not (inspect.isroutine(value) or isinstance(value, type)) or value is asyncio.AbstractEventLoop


def module_variables(name: str) -> dict[str, Any]:
    """Returns the globals of an imported module."""
    return getattr(sys.modules.get(name), "__dict__", {})
