"""Finds the syntax trees of a project's functions and classes, and what its modules do with global variables."""

from __future__ import annotations

import ast
import functools
import importlib.util
import linecache
import os
import site
import sys
import sysconfig
from collections.abc import Iterator, Mapping
from types import FunctionType
from typing import Any

from littlehorse.durable.compiler.syntax.trees import children, walk

Function = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda
Namespace = Mapping[str, Any]

LIBRARY = "littlehorse.durable.library."

_MUTATORS = frozenset((
    "add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "popitem", "popleft", "remove",
    "reverse", "setdefault", "sort", "update", "put", "put_nowait",
))  # fmt: skip
_FOLDERS = (os.path.dirname(os.__file__), sysconfig.get_path("stdlib"), *site.getsitepackages())
_INSTALLED = ("<frozen", *(folder + os.sep for folder in _FOLDERS))


class Module:
    """The source of a module."""

    def __init__(self, text: str) -> None:
        self.lines, self.tree = text.splitlines(keepends=True), ast.parse(text)
        self.has_lazy_annotations = any(
            isinstance(node, ast.ImportFrom) and "annotations" in [it.name for it in node.names]
            for node in self.tree.body
            if getattr(node, "module", "") == "__future__"
        )
        self.functions: dict[tuple[str, int], list[Function]] = {}
        """The functions by the name and the first line of their code."""
        self.classes: dict[str, list[ast.ClassDef]] = {}
        """The classes by their qualified names."""
        self.bindings: dict[str, list[ast.stmt]] = {}
        """The statements of the module itself that bind each name, or change its object."""
        self.changes: dict[tuple[str, ...], list[ast.AST]] = {}
        """The functions that assign a global or visibly change its object, by what `changed_path` returns."""
        self.declared: dict[type, set[str]] = {ast.Global: set(), ast.Nonlocal: set()}
        """The names in all statements of these kinds."""
        self.literals: set[tuple[str, str]] = set()
        """The names and the representations of the values in all statements such as `x = 1`."""
        for statement in self.tree.body:
            for name in dict.fromkeys(path[0] for path in self._index(statement, "")):
                self.bindings.setdefault(name, []).append(statement)

    def _index(self, node: Any, prefix: str) -> list[tuple[str, ...]]:
        """Lists the definitions in a node, and returns what it binds or changes in its own scope."""
        name = getattr(node, "name", "<lambda>")
        if isinstance(node, ast.Name):
            return [] if isinstance(node.ctx, ast.Load) else [(node.id,)]
        if isinstance(node, ast.alias):
            return [(node.asname or name.partition(".")[0],)]
        if isinstance(node, (ast.Global, ast.Nonlocal)):
            self.declared[type(node)].update(node.names)
        if isinstance(node, (ast.Assign, ast.AnnAssign)) and isinstance(node.value, ast.Constant):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            self.literals.add((getattr(target, "id", ""), repr(node.value.value)))
        is_class, is_function = isinstance(node, ast.ClassDef), isinstance(node, Function)
        inner = f"{prefix}{name}." if is_class else f"{prefix}{name}.<locals>." if is_function else prefix
        paths = [path for child in children(node) for path in self._index(child, inner)]
        if is_class:
            self.classes.setdefault(prefix + name, []).append(node)
        elif is_function:
            self.functions.setdefault((name, first_line(node)), []).append(node)
            own = {it[0] for it in paths if len(it) == 1} | {it.arg for it in walk(node.args) if hasattr(it, "arg")}
            for path in (it for it in paths if it[0] not in own - self.declared[ast.Global]):
                self.changes.setdefault(path, []).append(node)
        else:
            return [*paths, changed] if (changed := changed_path(node)) else paths
        return [(name,)]


def path_of(node: ast.AST) -> tuple[str, ...]:
    """Returns the names of `a.b.c`; none for any other expression."""
    if isinstance(node, ast.Attribute):
        return (*outer, node.attr) if (outer := path_of(node.value)) else ()
    return (node.id,) if isinstance(node, ast.Name) else ()


def changed_path(node: Any) -> tuple[str, ...]:
    """Returns `x, a` for `x.a = v`, and `x, a, ""` for `x.a[k] = v` and `x.a.append(v)`; nothing for other nodes."""
    if isinstance(node, ast.Call) and getattr(node.func, "attr", "") in _MUTATORS:
        node = ast.Subscript(node.func.value, node, ast.Store())  # type: ignore[attr-defined]
    if not isinstance(node, (ast.Attribute, ast.Subscript)) or isinstance(node.ctx, ast.Load):
        return ()
    owner = node
    while not (path := path_of(owner)) and isinstance(owner, (ast.Attribute, ast.Subscript)):
        owner = owner.value  # type: ignore[assignment]
    return (*path, "") if path and owner is not node else path


def first_line(node: Any) -> int:
    """Returns the first line of a definition with its decorators."""
    return int(min(each.lineno for each in (node, *getattr(node, "decorator_list", ()))))


def globals_of(module: str) -> dict[str, Any]:
    """Returns the globals of a module; none unless it is imported."""
    return getattr(sys.modules.get(module), "__dict__", {})


def attribute(owner: Any, *path: str) -> Any:
    """Returns `owner.a.b`; None if there is none."""
    return functools.reduce(lambda outer, name: getattr(outer, name, None), path, owner)


_parsed = functools.lru_cache(maxsize=256)(Module)


class Project:
    """The modules that are frozen with a workflow: those of its top-level package, and all that are not installed."""

    def __init__(self, package: str) -> None:
        self._package = package
        self._modules: dict[str, Module | None] = {}

    def _has(self, module: str, file: str | None) -> bool:
        top = module.partition(".")[0]
        if file is None or top == "littlehorse":
            return module.startswith(LIBRARY)
        return top == self._package or not (file.startswith(_INSTALLED) or f"-packages{os.sep}" in file)

    def has_module(self, name: str) -> bool:
        """Returns whether a module is one of these. It need not have been imported."""
        top, variables = name.partition(".")[0], globals_of(name)
        if variables:
            return self._has(name, variables.get("__file__") or next(iter(variables.get("__path__", ())), None))
        if top in sys.modules:
            return top != name and self.has_module(top)
        found = importlib.util.find_spec(top) if top.isidentifier() else None
        return found is not None and self._has(top, found.origin if found.has_location else None)

    def has_function(self, value: Any) -> bool:
        """Returns whether a value is a function of these modules."""
        is_function = type(value) is FunctionType
        return is_function and self._has(str(value.__globals__.get("__name__")), value.__code__.co_filename)

    def has_class(self, cls: type) -> bool:
        """Returns whether a class is from one of these modules."""
        return cls.__module__ in sys.modules and self.has_module(cls.__module__)

    def is_foreign(self, namespace: Namespace) -> bool:
        """Returns whether these are the globals of any other module."""
        name = namespace.get("__name__")
        return isinstance(name, str) and globals_of(name) is namespace and not self.has_module(name)

    def source(self, namespace: Namespace, file: str | None = None) -> Module | None:
        """Returns the source of the module with these globals; None if it is foreign or cannot be read."""
        file = file or namespace.get("__file__") or ""
        if file not in self._modules:
            linecache.checkcache(file)
            text = "" if self.is_foreign(namespace) else "".join(linecache.getlines(file, dict(namespace)))
            try:
                self._modules[file] = _parsed(text) if text else None
            except SyntaxError:  # the file has changed since it was imported
                self._modules[file] = None
        return self._modules[file]

    def function_tree(self, function: FunctionType) -> tuple[Module, Function] | None:
        """Returns the definition of a function; None if it cannot be read."""
        code = function.__code__
        module = self.source(function.__globals__, code.co_filename)
        found = module.functions.get((code.co_name, code.co_firstlineno), []) if module else []
        if len(found) > 1:  # lambdas in one line: the innermost one that has all instructions
            starts = [(line, column) for line, _, column, end in code.co_positions() if line and end]
            found = [each for each in found if starts and _contains(each.body, starts)][:1]
        return (module, found[0]) if module and found else None

    def class_tree(self, cls: type) -> tuple[Module, ast.ClassDef] | None:
        """Returns the definition of a class; None if it has none, or if it is unclear which one."""
        module, name = self.source(globals_of(cls.__module__)), cls.__qualname__
        found = module.classes.get(name, []) if module else []
        is_current = "<locals>" in name or attribute(sys.modules.get(cls.__module__), *name.split(".")) is cls
        return (module, found[0]) if module and len(found) == 1 and is_current else None

    def family(self, cls: type) -> Iterator[type]:
        """Yields a class, and the project's classes that derive from it."""
        yield cls
        subclasses: list[type] = type.__subclasses__(cls)
        for each in filter(self.has_class, subclasses):
            yield from self.family(each)


def _contains(node: Any, positions: list[Any]) -> bool:
    return all((node.lineno, node.col_offset) <= each < (node.end_lineno, node.end_col_offset) for each in positions)
