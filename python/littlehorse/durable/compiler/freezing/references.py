"""Rewrites the names that a frozen definition finds outside itself, and has what they stand for frozen too."""

from __future__ import annotations

import ast
import asyncio
import builtins
import contextlib
import importlib
import inspect
from collections.abc import Callable
from functools import partial
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

from littlehorse.durable import primitives
from littlehorse.durable.compiler.classes import is_async_function
from littlehorse.durable.compiler.names import UNKNOWN, Scoped, bound_names, is_lowered, own_nodes, parameter_names
from littlehorse.durable.compiler.origins import Global, Origin, is_record_class
from littlehorse.durable.compiler.sources import changed_path, path_of
from littlehorse.durable.definitions import TaskDefinition, TaskMethod, WorkflowDefinition
from littlehorse.durable.library.substitutes import substitute
from littlehorse.durable.machine.statements import affects_process

if TYPE_CHECKING:
    from littlehorse.durable.compiler.freezing import Freezer, Unit

ANNOTATIONS = "annotations"
"""The finding that the code reads the annotations of functions, which are otherwise left out."""

_READERS_OF_ANNOTATIONS = ("__annotations__", "annotation", "get_annotations", "get_type_hints", "return_annotation")
_REPLACED_MODULES = ("asyncio", "contextlib", "datetime", "decimal", "itertools", "littlehorse", "random", "time")
_OWN_VARIABLES = ("_rt_", "_live_", "__class__", "__module__", "__qualname__")
_CONTEXT_METHODS = ("__aenter__", "__aexit__")
_ANY_METHOD = "*"
_NOT_A_VARIABLE = "{} is not a variable of the workflow, so a run cannot change it: use a task"


class StaysLive(Exception):
    """A definition works only in the worker's own program, for example because it uses a real event loop."""


class Methods:
    """Leaves out the `async` methods that no frozen code names. Only tasks call them, so they may do anything."""

    def __init__(self) -> None:
        self.named: set[str] = set()
        self.awaited: set[str] = set()
        self.deferred: list[tuple[ast.ClassDef, ast.AsyncFunctionDef, Callable[[], Any]]] = []
        """Methods with their classes, and with functions that freeze them."""
        self.refusals: list[tuple[str, Callable[[], None]]] = []
        """What counts only if a method of that name is visibly awaited, since another object may have been meant."""

    def freeze_named(self) -> bool:
        """Freezes the deferred methods that have been named since. Returns whether there were any."""
        due = [each for each in self.deferred if self.named & {each[1].name, _ANY_METHOD}]
        for each in due:
            self.deferred.remove(each)
            each[2]()
        return bool(due)

    def finish(self) -> None:
        """Removes the other ones."""
        for owner, method, _ in self.deferred:
            owner.body = [each for each in owner.body if each is not method] or [ast.copy_location(ast.Pass(), owner)]
        for name, refuse in self.refusals:
            if name in self.awaited:
                refuse()


class _Found(NamedTuple):
    """What a name or a path stands for. `is_replaced` says that a path must become the name."""

    name: str
    value: Any
    variable: Global | None
    is_replaced: bool = False


class References(Scoped):
    """Rewrites the tree of one unit. An expression whose value is known gets it as `static_`."""

    def __init__(self, freezer: Freezer, unit: Unit) -> None:
        super().__init__()
        self._freezer, self._unit, self._methods = freezer, unit, freezer.methods
        self._annotation_depth = 0
        self._decorators: list[ast.expr] = []

    def rewritten(self) -> Any:
        """Returns the tree. Raises StaysLive."""
        tree = self._unit.tree
        is_type = self._unit.stored["kind"] != "function" and not isinstance(tree, ast.Module)
        return self._annotation(tree) if is_type else self.visit(tree)

    @property
    def _coroutine(self) -> ast.AsyncFunctionDef | None:
        """The outermost `async def` around the current node."""
        return next((it for it, _, _ in self.scopes if isinstance(it, ast.AsyncFunctionDef)), None)

    def _refuse(self, reason: str, node: Any) -> None:
        """Refuses a node in a coroutine. Anywhere else, it raises StaysLive."""
        if (coroutine := self._coroutine) is None:
            raise StaysLive
        refuse = partial(self._freezer.refuse, reason, self._unit, node.lineno)
        if self._unit.stored["kind"] == "class":
            self._methods.refusals.append((coroutine.name, refuse))
        else:
            refuse()

    def visit_scope(self, node: Any) -> Any:
        """Visits a definition, unless it is a method that the workflow may not need."""
        owner = self.scopes[0][0] if len(self.scopes) == 1 and not self._unit.is_library else None
        if not (isinstance(owner, ast.ClassDef) and isinstance(node, ast.AsyncFunctionDef) and node in owner.body):
            return self._visit_definition(node)
        decorators = (self._static(getattr(each, "func", each)) for each in node.decorator_list)
        is_implicit = node.name.endswith("__") and node.name not in _CONTEXT_METHODS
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
            for each in (it for it in ast.walk(node.args) if isinstance(it, ast.arg) and not is_read):
                each.annotation = None
            returns, node.returns = node.returns if is_read else None, None
            super().visit_scope(node).returns = returns and self._annotation(returns)
            return node
        for each in getattr(node, "body", ()) if isinstance(node, ast.ClassDef) else ():
            self._methods.named.update(path_of(each.value) if isinstance(each, ast.Assign) else ())  # an alias
        return super().visit_scope(node)

    def _imports(self, function: Any) -> dict[str, _Found]:
        """Executes the imports of a function now if they bring something that is frozen, or that a run would store.

        Returns the names that nothing else binds, which are then treated as globals.
        """
        imported: dict[str, _Found] = {}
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

    def _import(self, statement: Any, module: str, function: Any) -> list[_Found] | None:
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
        return [_Found(name, names[name], Global(source, it) if is_from else None) for name, it in aliases.items()]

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
                pending += ast.iter_child_nodes(each)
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
            names = (self._lookup(it.id) for it in ast.walk(node) if isinstance(it, ast.Name))
            made = UNKNOWN
            with contextlib.suppress(NameError, TypeError):  # only a run knows the arguments
                known = {it.name: it.value for it in names if it and it.value is not UNKNOWN}
                made = eval(ast.unparse(node), known)
            if isinstance(made, type):
                self._freezer.entry_of(made, None, self._unit)
        return self.generic_visit(node)

    def generic_visit(self, node: Any) -> Any:
        """Refuses what a coroutine cannot do in a run: changing a global, and awaiting code that is not frozen."""
        if isinstance(node, ast.Call) and not self._unit.is_library:
            self._note_call(node)
        for item in node.items if isinstance(node, ast.With) and self._coroutine and _awaits(node) else ():
            value = self._static(maker := getattr(item.context_expr, "func", item.context_expr))
            if affects_process(type(value) if maker is item.context_expr else value):
                self._refuse(f"{ast.unparse(maker)} affects the whole worker: leave it before the `await`", node)
        for item in node.items if isinstance(node, ast.AsyncWith) else ():
            self._check_awaited(item.context_expr, is_context=True)
        if isinstance(node, (ast.Await, ast.AsyncFor)) and not self._unit.is_library:
            self._check_awaited(node.value if isinstance(node, ast.Await) else node.iter, is_context=False)
        if (path := changed_path(node)) and self._coroutine and (found := self._lookup(path[0])):
            is_container = isinstance(found.value, (list, dict, set)) or type(found.value).__name__ == "deque"
            if path[-1] or is_container:
                self._refuse(_NOT_A_VARIABLE.format(path[0]), node)
        return super().generic_visit(node)

    def _note_call(self, call: ast.Call) -> None:
        name = path_of(call.func)[-1:]
        is_computed = name == ("getattr",) and not any(isinstance(each, ast.Constant) for each in call.args[1:2])
        if is_computed or name == ("getmembers",):
            self._methods.named.add(_ANY_METHOD)
        callee = self._static(call.func)
        if (callee is primitives.on or callee is primitives.on_request) and call not in self._decorators:
            self._freezer.findings.add(ANNOTATIONS)
        if self._coroutine and type(callee) is FunctionType and inspect.iscoroutinefunction(callee):
            self._check_awaited(call, is_context=False)

    def _check_awaited(self, operand: ast.expr, is_context: bool) -> None:
        """Refuses the operand of an `await`, `async for` or `async with` that visibly leads to a native coroutine."""
        callee = operand.func if isinstance(operand, ast.Call) else operand
        value, project = substitute(self._static(callee)), self._freezer.project
        self._methods.awaited.add(getattr(callee, "attr", ""))
        if self._coroutine and isinstance(callee, ast.Call) and self._static(callee.func) is getattr and callee.args:
            module = self._static(callee.args[0])
            if type(module) is ModuleType and project.has_module(module.__name__):
                self._refuse("getattr() hides which functions to deploy: choose from a dict that names them", operand)
        function = getattr(value, "__func__", value)
        if is_context and not is_async_function(function) and value is not UNKNOWN:
            function = inspect.getattr_static(value, "__aenter__", None)
        if is_context and not str(getattr(value, "__module__", "")).startswith("littlehorse"):
            self._methods.named.update(_CONTEXT_METHODS)
            self._methods.awaited.update(_CONTEXT_METHODS)
        if not (self._coroutine and is_async_function(function)) or _needs_event_loop(value):
            return
        owner: Any = callee
        while (found := self._path(owner)) is None or (found.variable is None and isinstance(owner, ast.Attribute)):
            owner = owner.value
        entry = self._freezer.entry_of(found.value, found.variable, self._unit, True, operand.lineno)
        is_frozen = project.has_function(inspect.unwrap(function)) and not self._freezer.is_live(entry)
        if is_frozen or entry in self._freezer.definitions:
            return
        is_decorated = function is value and project.has_function(inspect.unwrap(function))
        why = "has a decorator from a package" if is_decorated else "is not deployed with the workflow"
        self._refuse(f"{ast.unparse(callee)} {why}, so a run cannot wait for it: use it in a task", operand)

    def _static(self, node: Any) -> Any:
        """Returns what a path stands for, without executing any property; UNKNOWN if only a run knows it."""
        path = path_of(node)
        found = self._lookup(path[0]) if path else None
        value = UNKNOWN if found is None else found.value
        for name in path[1:]:
            get = getattr if type(value) is ModuleType else inspect.getattr_static
            value = value if value is UNKNOWN else get(value, name, UNKNOWN)
        return value

    def _lookup(self, name: str) -> _Found | None:
        """Returns what a name stands for; None if it is bound inside."""
        if (owner := self.owner_of(name)) is not None or name in _OWN_VARIABLES:
            found: _Found | None = getattr(owner, "imports_", {}).get(name)
            return found
        for namespace in (self._unit.closure, self._unit.variables, vars(builtins)):
            if name in namespace:
                return _Found(name, namespace[name], Global(namespace, name))
        return _Found(name, UNKNOWN, Global(self._unit.variables, name))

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
            self._refuse(_NOT_A_VARIABLE.format(node.id), node)
        return self._bind(node, found)

    def visit_Attribute(self, node: ast.Attribute) -> Any:
        """Resolves `module.name`, so that only this name of the module is frozen."""
        if not self._unit.is_library or node.attr in (*_CONTEXT_METHODS, "aclose"):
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

    def _path(self, node: ast.expr) -> _Found | None:
        """Returns what a path through modules, classes and computed records stands for."""
        if isinstance(node, ast.Name):
            found = self._lookup(node.id)
            return None if found is None or found.value is UNKNOWN else found
        if not isinstance(node, ast.Attribute) or (outer := self._path(node.value)) is None:
            return None
        name, owner = f"{outer.name}__{node.attr}", outer.value
        if type(inspect.getattr_static(owner, node.attr, None)) is TaskMethod:  # its instance is not frozen
            return _Found(name, getattr(owner, node.attr), None, True)
        if issubclass(type(owner), (ModuleType, type)) and hasattr(owner, node.attr):
            value = getattr(owner, node.attr)
            if isinstance(owner, type):
                is_definition = isinstance(value, (TaskDefinition, WorkflowDefinition))
                return _Found(name, value, None, is_definition or substitute(value) is not value)
            is_own = self._freezer.project.has_module(owner.__name__) or owner.__name__.startswith("asyncio")
            return _Found(name, value, Global(vars(owner), node.attr), is_own or substitute(value) is not value)
        is_record = is_record_class(type(owner)) or hasattr(type(owner), "model_fields")
        is_field = is_record and node.attr in getattr(owner, "__dict__", ()) and self._coroutine
        if is_field and outer.variable and self._freezer.origins.of(outer.variable) is Origin.COMPUTED:
            return _Found(name, vars(owner)[node.attr], Global(vars(owner), node.attr), True)  # others may be secrets
        return None

    def _bind(self, node: Any, found: _Found) -> Any:
        """Returns the expression by which frozen code gets an object."""
        name, value, variable, _ = found
        if _needs_event_loop(value):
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


def _awaits(statement: ast.With) -> bool:
    return any(isinstance(it, (ast.Await, ast.AsyncFor, ast.AsyncWith)) for it in own_nodes(*statement.body))


def _needs_event_loop(value: Any) -> bool:
    """Returns whether a value is a function or a class of asyncio that `library/` does not replace."""
    if (
        not (issubclass(type(value), (type, FunctionType)) or inspect.isbuiltin(value))
        or substitute(value) is not value
    ):
        return False
    is_plain = value is asyncio.AbstractEventLoop or (isinstance(value, type) and issubclass(value, BaseException))
    return not is_plain and str(value.__module__).startswith(("asyncio", "_asyncio"))
