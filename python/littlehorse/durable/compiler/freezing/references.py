"""Rewrites the names that a frozen definition finds outside itself, and has what they stand for frozen too."""

from __future__ import annotations

import ast
import contextlib
from functools import partial
from types import ModuleType
from typing import TYPE_CHECKING, Any

from littlehorse.durable.compiler.freezing.checks import (
    ANNOTATIONS,
    CONTEXT_METHODS,
    NOT_A_VARIABLE,
    Checks,
    needs_event_loop,
)
from littlehorse.durable.compiler.freezing.lookup import Found, StaysLive
from littlehorse.durable.compiler.freezing.origins import Global
from littlehorse.durable.compiler.freezing.sources import path_of
from littlehorse.durable.compiler.syntax.names import UNKNOWN
from littlehorse.durable.compiler.syntax.trees import children, walk

if TYPE_CHECKING:
    from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit

_READERS_OF_ANNOTATIONS = ("__annotations__", "annotation", "get_annotations", "get_type_hints", "return_annotation")


class References(Checks):
    """Rewrites the tree of one unit. An expression whose value is known gets it as `static_`."""

    def __init__(self, freezer: Freezer, unit: Unit) -> None:
        super().__init__(freezer, unit)
        self._annotation_depth = 0

    def rewritten(self) -> Any:
        """Returns the tree. Raises StaysLive."""
        tree = self._unit.tree
        is_type = self._unit.stored["kind"] != "function" and not isinstance(tree, ast.Module)
        return self._annotation(tree) if is_type else self.visit(tree)

    def visit_scope(self, node: Any) -> Any:
        """Visits a definition, unless it is a method that the workflow may not need."""
        owner = self.scopes[0][0] if len(self.scopes) == 1 and not self._unit.is_library else None
        if not (isinstance(owner, ast.ClassDef) and isinstance(node, ast.AsyncFunctionDef) and node in owner.body):
            return self._visit_definition(node)
        decorators = (self._static(getattr(each, "func", each)) for each in node.decorator_list)
        is_implicit = node.name.endswith("__") and node.name not in CONTEXT_METHODS
        if is_implicit or any(it is UNKNOWN or self._freezer.project.has_function(it) for it in decorators):
            return self._visit_definition(node)
        later = References(self._freezer, self._unit)
        later.scopes = list(self.scopes)
        self._methods.deferred.append((owner, node, partial(later._visit_method, node)))
        return node

    def _visit_method(self, node: ast.AsyncFunctionDef) -> None:
        try:
            self._visit_definition(node)
        except StaysLive:
            self._freezer.findings.add(id(self._unit.value))

    def _visit_definition(self, node: Any) -> Any:
        """Removes what has no effect on a run: docstrings, and annotations that nothing reads."""
        if isinstance(node.body, list):
            body = [it for it in node.body if not (isinstance(it, ast.Expr) and isinstance(it.value, ast.Constant))]
            node.body = body or [ast.copy_location(ast.Pass(), node)]
            vars(node)["imports_"] = {} if isinstance(node, ast.ClassDef) else self._imports(node)
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            self._decorators += node.decorator_list
            is_read = node.decorator_list or (ANNOTATIONS in self._freezer.findings and not self._unit.is_library)
            for each in (it for it in walk(node.args) if isinstance(it, ast.arg) and not is_read):
                each.annotation = None
            returns, node.returns = node.returns if is_read else None, None
            super().visit_scope(node).returns = returns and self._annotation(returns)
            return node
        for each in getattr(node, "body", ()) if isinstance(node, ast.ClassDef) else ():
            self._methods.named.update(path_of(each.value) if isinstance(each, ast.Assign) else ())  # an alias
        return super().visit_scope(node)

    def visit_Import(self, node: Any) -> Any:
        """Replaces an import that was executed by assignments of the names that are variables."""
        if getattr(node, "found_", None) is None:
            return node
        variables = [it for it in node.found_ if it.name not in vars(self.scopes[-1][0])["imports_"]]
        read = ast.copy_location(ast.Name("", ast.Load()), node)
        assignments: list[ast.stmt] = [
            ast.Assign([ast.Name(it.name, ast.Store())], self._bind(read, it._replace(name=f"{it.name}__imported")))
            for it in variables
        ]
        return [ast.fix_missing_locations(ast.copy_location(each, node)) for each in assignments or [ast.Pass()]]

    visit_ImportFrom = visit_Import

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

    def _annotation(self, node: Any) -> Any:
        """Resolves an annotation, including the names in its strings."""
        pending = [node]
        while pending:
            each = pending.pop()
            name = path_of(each.value)[-1:] if isinstance(each, ast.Subscript) else ()
            if isinstance(each, ast.Constant) and isinstance(each.value, str):
                with contextlib.suppress(SyntaxError):  # it is no type
                    parsed = ast.increment_lineno(ast.parse(each.value, mode="eval").body, each.lineno - 1)
                    each.value = ast.unparse(self._annotation(parsed))
            elif name == ("Annotated",):
                pending += getattr(each.slice, "elts", ())[:1]
            elif name != ("Literal",) and not isinstance(each, ast.Call):
                pending += children(each)
        self._annotation_depth += 1
        node = self.visit(node)
        self._annotation_depth -= 1
        return node

    def visit_Global(self, node: Any) -> Any:
        """Removes the declaration of a variable that belongs to the worker."""
        node.names = [name for name in node.names if isinstance(node, ast.Nonlocal) and self.owner_of(name)]
        return node if node.names else ast.copy_location(ast.Pass(), node)

    visit_Nonlocal = visit_Global

    def visit_Constant(self, node: ast.Constant) -> Any:
        """Notes a text that may be the name of a method."""
        if isinstance(node.value, str) and node.value.isidentifier() and not self._unit.is_library:
            self._methods.named.add(node.value)
        return node

    def visit_Subscript(self, node: ast.Subscript) -> Any:
        """Adds the class that Pydantic makes for `Page[Item]`, so that a run can store its instances."""
        if "__pydantic_generic_metadata__" in getattr(self._static(node.value), "__dict__", ()):
            names = (self._lookup(it.id) for it in walk(node) if isinstance(it, ast.Name))
            made = UNKNOWN
            with contextlib.suppress(NameError, TypeError):  # only a run knows the arguments
                known = {it.name: it.value for it in names if it and it.value is not UNKNOWN}
                made = eval(ast.unparse(node), known)
            if isinstance(made, type):
                self._freezer.entry_of(made, None, self._unit)
        return self.generic_visit(node)

    def visit_Name(self, node: ast.Name) -> Any:
        """Resolves a name."""
        variables, is_read = self._unit.variables, isinstance(node.ctx, ast.Load)
        if is_read and node.id in variables and isinstance(self.owner_of(node.id), ast.ClassDef):  # `date: date = None`
            entry = self._freezer.entry_of(variables[node.id], Global(variables, node.id), self._unit)
            self._freezer.bind(self._unit, node.id, entry)
        found = self._lookup(node.id)
        if found is None or (self._annotation_depth and (found.value is UNKNOWN or not is_read)):
            return node
        if found.value is UNKNOWN and not any(hasattr(scope, "args") for scope, _, _ in self.scopes):
            raise StaysLive  # the statement has read a variable that no longer exists
        if not is_read and self._coroutine:
            self._refuse(NOT_A_VARIABLE.format(node.id), node)
        return self._bind(node, found)

    def visit_Attribute(self, node: ast.Attribute) -> Any:
        """Resolves `module.name`, so that only this name of the module is frozen."""
        if not self._unit.is_library or node.attr in (*CONTEXT_METHODS, "aclose"):
            self._methods.named.add(node.attr)
            self._freezer.findings.update([ANNOTATIONS] if node.attr in _READERS_OF_ANNOTATIONS else [])
        found = self._path(node) if isinstance(node.ctx, ast.Load) else None
        if found is not None and found.is_replaced:
            return self._bind(node, found)
        self.generic_visit(node)
        if found is not None:
            vars(node)["static_"] = found.value
            if found.variable is not None and (callable(found.value) or isinstance(found.value, ModuleType)):
                self._freezer.entry_of(found.value, found.variable, self._unit)  # a run can store it, a worker has it
        return node

    def _bind(self, node: Any, found: Found) -> Any:
        """Returns the expression by which frozen code gets an object."""
        name, value, variable, _ = found
        if needs_event_loop(value):
            self._refuse(f"a workflow has no real event loop for asyncio.{value.__name__}: move this into a task", node)
        if any(value is each for each in (globals, eval, exec)) or (value is locals and self.is_in_lowered):
            self._refuse(f"{name}() cannot see the variables of a run: name them", node)
        if name in _READERS_OF_ANNOTATIONS and callable(value):
            self._freezer.findings.add(ANNOTATIONS)
        if isinstance(node.ctx, ast.Load) and value is not UNKNOWN:
            is_needed = self._coroutine is not None and not name.startswith("__")
            entry = self._freezer.entry_of(value, variable, self._unit, is_needed, node.lineno)
        else:
            entry = self._freezer.live(variable, value).name
        is_variable = self._freezer.is_live(entry) and not (isinstance(value, type) and isinstance(node.ctx, ast.Load))
        if is_variable and not self._annotation_depth:  # the worker's program may assign it at any time
            looked_up = ast.Subscript(ast.Name("_live_", ast.Load()), ast.Constant(entry), node.ctx)
            return ast.fix_missing_locations(ast.copy_location(looked_up, node))
        replaced = ast.copy_location(ast.Name(self._freezer.bind(self._unit, name, entry), ast.Load()), node)
        vars(replaced)["static_"] = value
        return replaced
