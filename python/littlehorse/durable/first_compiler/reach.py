"""Searches a workflow and its `async` helpers for the classes and functions that its steps may name.

A *step* is a task of the first compiler that evaluates one Python operation (see `__init__.py`). It names the user's
classes and functions, here called *things*, as follows:

| Thing | Name |
|---|---|
| a class, a function, a class method of its own class | its qualified name |
| any other callable | the text of the call, such as `logger.info`; its `__name__` if a variable holds it |
| the check of the content of an event or a form | `the event paid`, `the form approval` |

The first compiler numbered different things with the same name in the order in which it met them: `fee`, `fee#2`. That
compiler no longer exists, so this search visits the source in the same order to find what each name means.

The order is *uncertain* for code that the compiler may have left out as unreachable, for code that it compiled where it
is used, and for classes that only annotations mention. Such names go into `Reach.unordered`, and a step then chooses
among their things by its arguments and data.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import inspect
import linecache
import sysconfig
from collections.abc import Iterator, Sequence
from typing import Any, get_args

from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.passing.annotations import known_fields, type_of
from littlehorse._values.passing.contents import form_name
from littlehorse._values.passing.types import JSON, Kind, Type
from littlehorse.durable import primitives
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.first_compiler.encoding import ContentReader
from littlehorse.durable.first_compiler.scopes import Scope
from littlehorse.worker.task_definition import resolved_signature

_LIBRARIES = tuple(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib"))
_JUMPS = (ast.Return, ast.Raise, ast.Break, ast.Continue)


@functools.lru_cache(maxsize=16)
def _bodies(source: str) -> dict[tuple[str, int], list[ast.stmt]]:
    """Returns the body of each `async def` of a module, by its name and its first line."""
    trees = (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.AsyncFunctionDef))
    return {
        (tree.name, min([tree.lineno, *(node.lineno for node in tree.decorator_list)])): tree.body for tree in trees
    }


def _arguments(parameters: list[str], call: ast.Call) -> dict[str, ast.expr]:
    return dict(zip(parameters, call.args, strict=False)) | {str(given.arg): given.value for given in call.keywords}


class Reach:
    """The classes and functions that a workflow reaches. `things` lists them by name, in the order of first use."""

    def __init__(self, function: Any) -> None:
        self.things: dict[str, list[Any]] = {}
        self.unordered: set[str] = set()
        """The names whose things may have had another order, or may not all have been used."""
        self._classes: list[type] = []
        self._entered: list[object] = []
        """The functions that this pass has searched, each with the constants that it got as arguments."""
        self._callers: list[object] = []
        """The functions that are being searched, the workflow first. A recursive call is not followed."""
        self._is_certain = True
        """Whether the first compiler has certainly reached the code that is being visited, and in this order."""
        self._doubts = 0
        """The number of uncertain pieces of code so far."""
        if function is None:
            return
        self._package = function.__module__.partition(".")[0]
        for _ in range(2):  # a loop may call a method of a class that appears further down
            self._entered.clear()
            self._enter(function, {}, set(inspect.signature(function).parameters))
            self._is_certain = False

    def add(self, name: str, thing: object, is_certain: bool = False) -> list[Any]:
        """Records a use of a thing, and returns all things with its name."""
        things = self.things.setdefault(name, [])
        if thing not in things:
            things.append(thing)
            if not (is_certain and self._is_certain):
                self.unordered.add(name)
        return things

    @contextlib.contextmanager
    def _certain_if(self, condition: bool) -> Iterator[None]:
        """Marks the code that is visited in the block as uncertain, unless the condition holds."""
        before = self._is_certain
        if not condition:
            self._is_certain = False
            self._doubts += 1
        yield
        self._is_certain = before

    # ---- objects

    def _use(self, thing: object, text: str | None = None) -> None:
        """Notes an object in the source. `text` is the expression by which it is called."""
        if isinstance(thing, (TaskDefinition, WorkflowDefinition)):
            self._use_signature(thing.function)
        elif isinstance(thing, type):
            self.add(thing.__qualname__, thing, text is not None)
            self._use_annotation(thing)
        elif inspect.iscoroutinefunction(thing):
            if text is None:
                with self._certain_if(False):
                    self._enter(thing, {}, set())
        elif callable(thing) and not get_args(thing):
            owner = getattr(thing.__self__, "__qualname__", None) if inspect.ismethod(thing) else None
            if inspect.isfunction(thing) or (owner and owner == thing.__qualname__.rpartition(".")[0]):
                self.add(thing.__qualname__, thing, text is not None)
            else:
                self.add(text or str(getattr(thing, "__name__", "it")), thing, text is not None)
            self._use_signature(thing)
        else:
            self._use_data(thing, set())

    def _use_data(self, value: object, seen: set[int]) -> None:
        if id(value) in seen:
            return
        seen.add(id(value))
        if isinstance(value, type):
            self._use(value)
            return
        self._use_annotation(value if get_args(value) else type(value))
        if isinstance(value, (dict, list, tuple, set, frozenset)):
            for part in (*value, *(value.values() if isinstance(value, dict) else ())):
                self._use_data(part, seen)

    def _use_signature(self, function: Any) -> None:
        try:
            signature = resolved_signature(function)
        except TypeError, ValueError, NameError:  # it is written in C, or no step can have used its annotations
            return
        for parameter in signature.parameters.values():
            self._use_annotation(parameter.annotation)
        self._use_annotation(signature.return_annotation)

    def _use_annotation(self, annotation: object) -> None:
        try:
            self._use_type(type_of(annotation))
        except UnsupportedAnnotation, TypeError, NameError:  # a run stores no such value, but perhaps its parts
            for part in annotation if isinstance(annotation, list) else get_args(annotation):
                self._use_annotation(part)

    def _use_type(self, type: Type) -> None:
        if type.cls is not None and type.kind is not Kind.TEXT and type.cls not in self._classes:
            self._classes.append(type.cls)
            self.add(type.cls.__qualname__, type.cls)
            if type.kind is Kind.RECORD:
                for field in known_fields(type.cls).values():
                    self._use_type(field)
        for part in type.args:
            self._use_type(part)

    def _members(self, name: str) -> list[object]:
        """Returns the static, class and `async` methods with this name in all classes that were found so far.

        A call of an attribute of an unknown value may call any of them without passing the value to a step. For other
        members with the name, only their types are recorded.
        """
        found = []
        for cls in list(self._classes):
            member = inspect.getattr_static(cls, name, None)
            if isinstance(member, (staticmethod, classmethod)) or inspect.iscoroutinefunction(member):
                found.append(getattr(cls, name))
            elif function := getattr(member, "fget", None) or getattr(member, "func", None):  # a property
                self._use_signature(function)
            elif inspect.isfunction(member):
                self._use_signature(member)
            elif not callable(member):
                self._use_data(member, set())
        return found

    # ---- source

    def _enter(self, function: object, constants: dict[str, list[object]], varying: set[str]) -> None:
        """Searches the body of an `async def` of the program."""
        function = getattr(function, "__func__", function)
        key = (function, {name: list(map(id, objects)) for name, objects in constants.items()})
        if not inspect.isfunction(function) or function in self._callers or key in self._entered:
            return
        code = function.__code__
        package = function.__module__.partition(".")[0]
        is_library = package == "littlehorse" or code.co_filename.startswith(_LIBRARIES)
        if is_library and package != self._package:
            return
        is_workflow = not self._callers
        self._entered.append(key)
        self._use_signature(function)
        source = "".join(linecache.getlines(code.co_filename, function.__globals__))
        scope = Scope(function, constants, varying)
        for name, parameter in inspect.signature(function).parameters.items():
            if parameter.default is not parameter.empty and name not in constants:
                self._use(parameter.default)
                scope.constants[name] = [] if is_workflow else [parameter.default]
        self._callers.append(function)
        self._block(_bodies(source).get((code.co_name, code.co_firstlineno), ()), scope, is_workflow)
        self._callers.pop()

    def _block(self, statements: Sequence[ast.stmt], scope: Scope, is_outermost: bool = False) -> None:
        """Visits statements up to the first jump.

        After `if DEBUG: return`, the first compiler may have dropped the rest of the block as unreachable. So a
        statement with both uncertain code and a jump makes the following statements uncertain.
        """
        with self._certain_if(True):  # only restores `_is_certain` after the block
            for statement in statements:
                doubts = self._doubts
                self._visit(statement, scope)
                if isinstance(statement, _JUMPS):
                    break
                may_leave = self._doubts > doubts and any(isinstance(node, _JUMPS) for node in ast.walk(statement))
                if may_leave and not is_outermost:  # if the workflow ends here, the earlier numbers are the same
                    self._is_certain = False

    def _visit(self, node: Any, scope: Scope) -> None:
        match node:
            case [ast.stmt(), *_]:
                self._block(node, scope)
            case list():
                for part in node:
                    self._visit(part, scope)
            case ast.Await(value=ast.Call() as call):
                self._call(call, scope, is_awaited=True)
            case ast.Call():
                self._call(node, scope, is_awaited=False)
            case ast.Name(ctx=ast.Load()) | ast.Attribute():
                found = scope.objects(node)
                if isinstance(node, ast.Attribute) and not found:
                    self._visit(node.value, scope)
                    self._members(node.attr)
                for thing in found:
                    self._use(thing)
            case ast.AugAssign():
                self._visit([node.target, node.value], scope)
            case ast.Assign() | ast.AnnAssign() | ast.NamedExpr():
                self._assign(getattr(node, "targets", None) or [node.target], node.value, scope)  # type: ignore[union-attr]
                self._visit(getattr(node, "annotation", None), scope)
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.Lambda():
                self._define(node, scope)
            case ast.Dict():
                self._visit([part for pair in zip(node.keys, node.values, strict=True) for part in pair], scope)
            case ast.AST():
                self._branch(node, scope)

    def _branch(self, node: ast.AST, scope: Scope) -> None:
        """Visits the parts of a node, some of which may be unreachable."""
        parts: list[Any] = [part for _, part in ast.iter_fields(node)]
        is_certain = not isinstance(node, (ast.ExceptHandler, ast.match_case))
        if isinstance(node, ast.Assert):
            self._use(AssertionError)
        match node:
            case ast.If() | ast.IfExp() | ast.While() | ast.Assert():
                self._visit(parts.pop(0), scope)
                is_endless = isinstance(node, ast.While) and getattr(node.test, "value", None) is True
                is_certain = is_endless or scope.is_open(node.test)
            case ast.BoolOp(values=[first, *parts]):
                self._visit(first, scope)
                is_certain = all(map(scope.is_open, node.values[:-1]))
            case ast.For():
                self._assign([node.target], node.iter, scope)
                parts = [node.body, node.orelse]
                is_certain = scope.varies(node.iter) or isinstance(node.iter, ast.Call)
            case ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                for loop in parts.pop():
                    self._assign([loop.target], loop.iter, scope)
                    is_certain = is_certain and scope.varies(loop.iter)
                    with self._certain_if(is_certain):
                        self._visit(loop.ifs, scope)
                    is_certain = is_certain and all(map(scope.is_open, loop.ifs))
            case ast.Try() | ast.TryStar():
                with self._certain_if(False):  # they are not compiled in the order of the source
                    self._visit([node.finalbody, node.orelse], scope)
        with self._certain_if(is_certain):
            self._visit(parts, scope)

    def _assign(self, targets: list[ast.expr], value: ast.expr | None, scope: Scope) -> None:
        self._visit([value, targets], scope)
        for target in targets:
            if isinstance(target, ast.Name) and isinstance(value, ast.Lambda):
                scope.inner[target.id] = value
            elif isinstance(target, ast.Name):
                scope.constants[target.id] = [*scope.constants.get(target.id, ()), *scope.objects(value)]
            if value is not None and scope.varies(value):
                scope.varying.update(node.id for node in ast.walk(target) if isinstance(node, ast.Name))

    def _define(self, node: ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda, scope: Scope) -> None:
        parameters = [*node.args.posonlyargs, *node.args.args]
        for decorator in getattr(node, "decorator_list", ()):
            if isinstance(decorator, ast.Call) and primitives.on in scope.objects(decorator.func) and parameters:
                self._receive(decorator.args[0], parameters[0].annotation, scope)
        if not isinstance(node, ast.Lambda):
            scope.inner[node.name] = node
        with self._certain_if(False):
            self._visit([node.args, node.body], scope)

    def _call(self, node: ast.Call, scope: Scope, is_awaited: bool) -> None:
        callees = scope.objects(node.func)
        text = ast.unparse(node.func)
        if not callees:
            self._visit(node.func, scope)
            if isinstance(node.func, ast.Attribute):
                text = node.func.attr
                callees = self._members(text)
                for member in callees:
                    self._use(member)
        elif isinstance(node.func, ast.Attribute):
            for owner in scope.objects(node.func.value):
                if not inspect.ismodule(owner):
                    self._use_data(owner, set())
        for callee in callees:
            with self._certain_if(len(callees) == 1):
                self._use(callee, text)
        self._visit([node.args, node.keywords], scope)
        if inner := scope.inner.pop(text, None):  # removed during the visit, so that recursion ends
            given = _arguments([parameter.arg for parameter in (*inner.args.posonlyargs, *inner.args.args)], node)
            with self._certain_if(False):
                before = scope.constants
                scope.constants = before | {name: scope.objects(argument) for name, argument in given.items()}
                self._visit(inner.body, scope)
            scope.constants = before
            scope.inner[text] = inner
        for callee in filter(inspect.iscoroutinefunction, callees):
            names = list(inspect.signature(callee).parameters)
            if inspect.isfunction(callee) and "." in callee.__qualname__ and names[:1] == ["self"]:
                names = names[1:]
            with self._certain_if(is_awaited and bool(scope.objects(node.func))):
                self._call_async(callee, _arguments(names, node), scope)

    def _call_async(self, callee: object, given: dict[str, ast.expr], scope: Scope) -> None:
        if callee is primitives.receive:
            self._receive(given.get("name"), given.get("annotation"), scope)
        elif callee is primitives.ask:
            for form in filter(inspect.isclass, scope.objects(given.get("form"))):
                self._read(f"the form {form_name(form)}", form)
        else:
            constants = {name: scope.objects(argument) for name, argument in given.items()}
            if inspect.ismethod(callee):
                constants[callee.__code__.co_varnames[0]] = [callee.__self__]
            self._enter(callee, constants, {name for name, argument in given.items() if scope.varies(argument)})

    def _receive(self, event: ast.expr | None, content: ast.expr | None, scope: Scope) -> None:
        for name in scope.objects(event):
            for annotation in scope.annotations(content):
                self._read(f"the event {name}", annotation)

    def _read(self, what: str, annotation: object) -> None:
        with contextlib.suppress(UnsupportedAnnotation):  # no WfSpec has a step for it
            if annotation is not None and type_of(annotation) != JSON:
                self.add(what, ContentReader(annotation, what.capitalize()), is_certain=True)
        self._use_annotation(annotation)
