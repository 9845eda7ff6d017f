"""Rewrites the global names in a frozen definition, and freezes the objects that they stand for.

    def total(items: list[Item]):                   def total(items):
        '''Adds the prices.'''
        log.info("adding")                              _live_["u:3"].info("adding")
        return prices.net(items) * RATE                 return prices__net(items) * RATE

`prices__net` and `RATE` become globals of the frozen function, and the rest of the module `prices` is not frozen. The
logger is worker-supplied, so the code looks it up in `_live_`. Docstrings and unused annotations are left out, so that
editing them makes no new version.

An `async` method is usually *deferred*: it is frozen only if the code names it somewhere. So the visitor also collects
all attribute names, and all strings that may be names, in `Methods.named`.
"""

from __future__ import annotations

import ast
import contextlib
import os
from functools import partial
from types import ModuleType

from littlehorse.durable.analysis.names import Definition, Function, NamedFunction, is_lowered
from littlehorse.durable.analysis.trees import NodeT, Replacement, children, path_of, walk, without_call
from littlehorse.durable.analysis.variables import Global, is_unbound_proxy
from littlehorse.durable.compiler.freezing.checks import CONTEXT_METHODS, NOT_A_VARIABLE, needs_event_loop
from littlehorse.durable.compiler.freezing.decorator_uses import DecoratorUses
from littlehorse.durable.compiler.freezing.lookup import Binding, CannotFreeze, Import
from littlehorse.durable.compiler.freezing.methods import DeferredMethod
from littlehorse.durable.compiler.freezing.task_methods import tasks_behind
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, keep_annotation, resolve
from littlehorse.durable.compiler.syntax.substitutes import substitute_with_keywords
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.format.units import Entry
from littlehorse.durable.library._task_methods import is_task

_READERS_OF_ANNOTATIONS = ("__annotations__", "annotation", "get_annotations", "get_type_hints", "return_annotation")


class References(DecoratorUses):
    """Rewrites the tree of one unit, and resolves each name and path whose value is known."""

    _annotation_depth = 0

    def rewritten(self, tree: ast.AST) -> ast.AST:
        """Returns the rewritten tree of the unit. Raises CannotFreeze."""
        is_type = self._unit.kind != "function" and not isinstance(tree, ast.Module)
        return self._annotation(tree) if is_type else self.rewrite(tree)

    def visit_definition(self, node: Definition) -> None:
        """Visits a definition, unless it is a method that the workflow may not need."""
        owner = self.scopes[0].node if len(self.scopes) == 1 else None
        if isinstance(owner, ast.ClassDef) and isinstance(node, ast.AsyncFunctionDef) and self._may_defer(owner, node):
            later = References(self._table, self._unit, self._methods)
            later.scopes = list(self.scopes)
            self._methods.deferred.append(DeferredMethod(owner, node, partial(later._visit_deferred, node)))
        else:
            self._visit_now(node)

    def _may_defer(self, owner: ast.ClassDef, method: ast.AsyncFunctionDef) -> bool:
        """Returns whether a method can only be called by its name, and not by Python itself or by a decorator."""
        is_implicit = method.name.endswith("__") and method.name not in CONTEXT_METHODS
        if self._unit.is_library or is_implicit or method not in owner.body:
            return False
        decorators = [self._static(without_call(decorator)) for decorator in method.decorator_list]
        return not any(value is UNKNOWN or self._table.project.has_function(value) for value in decorators)

    def _visit_deferred(self, method: ast.AsyncFunctionDef) -> None:
        try:
            self._visit_now(method)
        except CannotFreeze:
            self._table.revisions.worker_supplied_ids.add(id(self._unit.value))

    def _visit_now(self, node: Definition) -> None:
        if not isinstance(node, ast.Lambda):
            _remove_docstrings(node)
        if isinstance(node, NamedFunction):
            self._visit_function(node)
            return
        if isinstance(node, ast.ClassDef):
            for statement in node.body:
                if isinstance(statement, ast.Assign):  # it may give a method a second name
                    self._methods.named.update(path_of(statement.value))
        super().visit_definition(node)

    def _visit_function(self, function: NamedFunction) -> None:
        """Visits a function, and removes its annotations unless something may read them."""
        self._execute_imports(function)
        self._note_decorators(function)
        may_be_read = function.decorator_list or (self._table.revisions.reads_annotations and not self._unit.is_library)
        if not may_be_read:
            function.returns = None
            for node in walk(function.args):
                if isinstance(node, ast.arg):
                    node.annotation = None
        # Units are numbered in the order of their first use, and the annotation of the result comes first.
        result = function.returns and self._annotation(function.returns)
        function.returns = None
        super().visit_definition(function)
        function.returns = result

    def visit_Import(self, node: Import) -> Replacement:
        """Replaces an import that was executed at compile time by assignments of the local variables that it binds."""
        if node not in self._executed_imports:
            return node
        as_globals = self._imported_names.get(self.scopes[-1].node, {})
        position = ast.copy_location(ast.Name("", ast.Load()), node)
        assignments: list[ast.stmt] = []
        for binding in self._executed_imports[node]:
            if binding.name not in as_globals:
                value = self._reference(position, binding._replace(name=f"{binding.name}__imported"))
                assignments.append(ast.Assign([ast.Name(binding.name, ast.Store())], value))
        replacement = assignments or [ast.Pass()]
        return [ast.fix_missing_locations(ast.copy_location(statement, node)) for statement in replacement]

    visit_ImportFrom = visit_Import

    def visit_AnnAssign(self, node: ast.AnnAssign) -> ast.stmt:
        """Keeps the annotation of a field. Moves that of a local variable out of the code, for the compiler only."""
        if self.scopes and not isinstance(self.scopes[-1].node, ast.ClassDef):
            keep_annotation(node.target, node.annotation)
            node.annotation = ast.copy_location(ast.Constant(None), node)
        else:
            node.annotation = self._annotation(node.annotation)
        self.visit_fields(node, ("target", "value"))
        return node

    def visit_arg(self, node: ast.arg) -> ast.arg:
        """Resolves the annotation of a parameter."""
        if node.annotation is not None:
            node.annotation = self._annotation(node.annotation)
        return node

    def _annotation(self, annotation: NodeT) -> NodeT:
        """Resolves an annotation, including the names in its strings."""
        pending: list[ast.AST] = [annotation]
        while pending:
            node = pending.pop()
            form = path_of(node.value)[-1:] if isinstance(node, ast.Subscript) else ()
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                with contextlib.suppress(SyntaxError):  # it is no type
                    parsed = ast.increment_lineno(ast.parse(node.value, mode="eval").body, node.lineno - 1)
                    node.value = ast.unparse(self._annotation(parsed))
            elif isinstance(node, ast.Subscript) and form == ("Annotated",):  # the texts in its metadata are no types
                if isinstance(node.slice, (ast.Tuple, ast.List)):
                    pending += node.slice.elts[:1]
            elif form != ("Literal",) and not isinstance(node, ast.Call):
                pending += children(node)
        self._annotation_depth += 1
        resolved = self.rewrite(annotation)
        self._annotation_depth -= 1
        return resolved

    def visit_Global(self, node: ast.Global) -> ast.stmt:
        """Removes the declaration, because the variable belongs to the worker."""
        return ast.copy_location(ast.Pass(), node)

    def visit_Nonlocal(self, node: ast.Nonlocal) -> ast.stmt:
        """Removes the declarations of variables that belong to an outer function which is not frozen."""
        node.names = [name for name in node.names if self.owner_of(name)]
        return node if node.names else ast.copy_location(ast.Pass(), node)

    def visit_Constant(self, node: ast.Constant) -> ast.expr:
        """Records a string that may be the name of a method."""
        if isinstance(node.value, str) and node.value.isidentifier() and not self._unit.is_library:
            self._methods.named.add(node.value)
        return node

    def visit_Call(self, node: ast.Call) -> Replacement:
        """Chooses the function of `library/` for a wait with further options. Later passes see the original."""
        keywords = {keyword.arg for keyword in node.keywords} & {"timeout", "broadcast"}
        callee = self._static(node.func) if keywords else None
        self.generic_visit(node)
        if (timed := substitute_with_keywords(callee, keywords)) is not None:
            node.func = self._library_name(timed, node.func)
            resolve(node.func, callee)
        return self._maybe_task(node)

    def _maybe_task(self, node: ast.Attribute | ast.Call) -> ast.expr:
        """Lets an expression that only the run resolves give the stand-in of a task's method (03/E-6408)."""
        tasks = self._table.revisions.task_methods
        if not tasks or self._unit.is_library or self._annotation_depth:
            return node
        choice = expression("_member_", node)
        for task in (candidates := tasks_behind(node, tasks)):
            stand_in = self._name(f"_task_{task.__name__}_", self._entry_of(task, None, True, node.lineno), node)
            test = self._library_name(is_task, node)
            choice = expression(f"T if F(_member_, {task.name!r}) else C", node, T=stand_in, F=test, C=choice)
        return expression("(lambda _member_: C)(V)", node, C=choice, V=node) if candidates else node

    def visit_Subscript(self, node: ast.Subscript) -> Replacement:
        """Adds the class that Pydantic makes for `Page[Item]`, so that a run can store its instances."""
        if "__pydantic_generic_metadata__" in getattr(self._static(node.value), "__dict__", ()):
            bindings = [self._lookup(inner.id) for inner in walk(node) if isinstance(inner, ast.Name)]
            known = {binding.name: binding.value for binding in bindings if binding and binding.value is not UNKNOWN}
            made = UNKNOWN
            with contextlib.suppress(NameError, TypeError):  # only a run knows the arguments
                made = eval(ast.unparse(node), known)
            if isinstance(made, type):
                self._entry_of(made, None)
        return self.generic_visit(node)

    def visit_Name(self, node: ast.Name) -> ast.expr:
        """Resolves a name."""
        variables = self._unit.variables
        is_read = isinstance(node.ctx, ast.Load)
        # In a class body, a name may be both a field and a global, as in `date: date = None`.
        if is_read and node.id in variables and isinstance(self.owner_of(node.id), ast.ClassDef):
            self._global_name(node.id, self._entry_of(variables[node.id], Global(variables, node.id)))
        binding = self._lookup(node.id)
        if binding is not None and binding.is_choice and is_read:
            return self._reference(node, binding)
        if binding is None or (self._annotation_depth and (binding.value is UNKNOWN or not is_read)):
            return node
        if binding.value is UNKNOWN and not any(isinstance(scope.node, Function) for scope in self.scopes):
            raise CannotFreeze  # the statement has read a variable that no longer exists
        if not is_read and self._coroutine:
            self._refuse(NOT_A_VARIABLE.format(node.id), node)
        return self._reference(node, binding)

    def visit_Attribute(self, node: ast.Attribute) -> ast.expr:
        """Resolves `module.name`, so that only this name of the module is frozen."""
        if not self._unit.is_library or node.attr in (*CONTEXT_METHODS, "aclose"):
            self._methods.named.add(node.attr)
            if node.attr in _READERS_OF_ANNOTATIONS:
                self._table.revisions.reads_annotations = True
        binding = self._follow_path(node) if isinstance(node.ctx, ast.Load) else None
        if binding is not None and binding.replaces_path:
            return self._reference(node, binding)
        self.generic_visit(node)
        if binding is not None:
            resolve(node, binding.value)
            if binding.variable is not None and (callable(binding.value) or isinstance(binding.value, ModuleType)):
                self._entry_of(binding.value, binding.variable)  # so that a run can store it
        return self._maybe_task(node)

    def _reference(self, node: ast.Name | ast.Attribute, binding: Binding) -> ast.expr:
        """Returns the expression by which frozen code gets an object: a global name, or a lookup in `_live_`."""
        self._check_reference(node, binding)
        value = binding.value
        is_read = isinstance(node.ctx, ast.Load)
        if is_read and value is not UNKNOWN:
            is_needed = self._coroutine is not None and not binding.name.startswith("__")
            entry = self._entry_of(value, binding.variable, is_needed, node.lineno)
        else:
            entry = self._table.worker_supplied(binding.variable, value).entry
        if binding.variable is not None and not self._unit.is_library:
            self._record_read(binding.name, binding.variable, entry, node.lineno)
        # A worker-supplied class that is only read gets a global name like any frozen object.
        is_variable = self._table.is_worker_supplied(entry) and not (isinstance(value, type) and is_read)
        if is_variable and not self._annotation_depth:  # the worker's program may assign it at any time
            looked_up = ast.Subscript(ast.Name("_live_", ast.Load()), ast.Constant(entry), node.ctx)
            return ast.fix_missing_locations(ast.copy_location(looked_up, node))
        name = ast.copy_location(ast.Name(self._global_name(binding.name, entry), ast.Load()), node)
        resolve(name, value)
        return name

    def _record_read(self, name: str, variable: Global, entry: Entry, line: int) -> None:
        """Records that the user's code reads a variable, for the analysis of settings and for messages."""
        table = self._table
        module = table.namespaces[self._unit.namespace]["module"]
        table.reading_lines.setdefault(
            f"{module}.{name.replace('__', '.')}", f"{os.path.basename(self._unit.file)}:{line}"
        )
        table.read_variables[variable.key] = variable, entry
        if variable.module and not name.startswith("__") and not table.project.is_foreign(variable.namespace):
            table.global_names.setdefault((module, name), variable)

    def _check_reference(self, node: ast.expr, binding: Binding) -> None:
        value = binding.value
        if binding.is_choice and binding.variable is not None and is_unbound_proxy(binding.variable.value):
            advice = "use the object itself, as in `app.config[...]`, or move this into a task"
            self._refuse(f"a run is outside the context that {binding.variable.name} needs: {advice}", node)
        if needs_event_loop(value):
            name = getattr(value, "__name__", binding.name)
            self._refuse(f"a workflow has no real event loop for asyncio.{name}: move this into a task", node)
        sees_frame = value is locals and any(is_lowered(scope.node) for scope in self.scopes)
        if sees_frame or value is globals or value is eval or value is exec:
            self._refuse(f"{binding.name}() cannot see the variables of a run: name them", node)
        if binding.name in _READERS_OF_ANNOTATIONS and callable(value):
            self._table.revisions.reads_annotations = True


def _remove_docstrings(definition: NamedFunction | ast.ClassDef) -> None:
    body = [
        node for node in definition.body if not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant))
    ]
    definition.body = body or [ast.copy_location(ast.Pass(), definition)]
