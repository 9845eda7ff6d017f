"""Finds the syntax trees of functions and classes, and what their modules do with global variables."""

from __future__ import annotations

import ast
import functools
import linecache
import os
import site
import sys
import sysconfig
from collections.abc import Iterator, Mapping
from types import FunctionType
from typing import Any

Function = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda

LIBRARY = "littlehorse.durable.library."
MUTATORS = frozenset((
    "add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "popitem", "popleft", "remove",
    "reverse", "setdefault", "sort", "update", "put", "put_nowait",
))  # fmt: skip

_PATHS = (
    *map(sysconfig.get_path, ("stdlib", "purelib", "platlib")),
    *site.getsitepackages(),
    site.getusersitepackages(),
)
_INSTALLED = tuple(path + os.sep for path in _PATHS)


def is_own(module: str, file: str | None, package: str) -> bool:
    """Returns whether a module is frozen with a workflow of this top-level package, rather than installed."""
    top = module.partition(".")[0]
    if file is None or top == "littlehorse":
        return module.startswith(LIBRARY)
    is_installed = file.startswith((*_INSTALLED, "<frozen")) or f"{os.sep}site-packages{os.sep}" in file
    return top == package or not is_installed


class Module:
    """The source of a module."""

    def __init__(self, text: str) -> None:
        self.lines, self.tree = text.splitlines(keepends=True), ast.parse(text)
        self.has_lazy_annotations = any(
            isinstance(node, ast.ImportFrom)
            and node.module == "__future__"
            and "annotations" in [it.name for it in node.names]
            for node in self.tree.body
        )

    @functools.cached_property
    def functions(self) -> dict[tuple[str, int], list[Function]]:
        """The functions by the name and the first line of their code."""
        found: dict[tuple[str, int], list[Function]] = {}
        for node in ast.walk(self.tree):
            if isinstance(node, Function):
                found.setdefault((getattr(node, "name", "<lambda>"), first_line(node)), []).append(node)
        return found

    @functools.cached_property
    def classes(self) -> list[tuple[str, ast.ClassDef]]:
        """The classes with their qualified names."""
        return list(_classes(self.tree, ""))

    @functools.cached_property
    def _declarations(self) -> list[ast.Global | ast.Nonlocal]:
        return [node for node in ast.walk(self.tree) if isinstance(node, (ast.Global, ast.Nonlocal))]

    def declared(self, kind: type) -> set[str]:
        """Returns the names of all `global` or `nonlocal` statements."""
        return {name for node in self._declarations if isinstance(node, kind) for name in node.names}

    @functools.cached_property
    def changed(self) -> set[str]:
        """The names that functions assign as globals, or whose objects they visibly change."""
        names = self.declared(ast.Global)
        for function in (each for same in self.functions.values() for each in same):
            nodes = list(ast.walk(function))
            own = {it.arg for it in nodes if isinstance(it, ast.arg)}
            own |= {it.id for it in nodes if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Store)}
            names |= {root.id for node in nodes if (root := changed_root(node)) is not None} - own
        return names

    @functools.cached_property
    def bindings(self) -> dict[str, list[ast.stmt]]:
        """The statements of the module itself that bind each name, or change its object."""
        found: dict[str, list[ast.stmt]] = {}
        for statement in self.tree.body:
            for node in () if isinstance(statement, (Function, ast.ClassDef)) else ast.walk(statement):
                root = node if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store) else changed_root(node)
                name = node.asname or node.name if isinstance(node, ast.alias) else getattr(root, "id", None)
                if name is not None and statement not in found.setdefault(name, []):
                    found[name].append(statement)
        return found


def changed_root(node: ast.AST) -> ast.Name | None:
    """Returns `x` for `x[k] = v`, `x.a = v` and `x.a.append(v)`."""
    is_store = isinstance(node, (ast.Attribute, ast.Subscript)) and not isinstance(node.ctx, ast.Load)
    is_mutator = isinstance(node, ast.Call) and getattr(node.func, "attr", "") in MUTATORS
    owner: Any = node.func if is_mutator and isinstance(node, ast.Call) else node if is_store else None
    while isinstance(owner, (ast.Attribute, ast.Subscript)):
        owner = owner.value
    return owner if isinstance(owner, ast.Name) else None


def first_line(node: Any) -> int:
    """Returns the first line of a definition with its decorators."""
    return int(min(each.lineno for each in (node, *getattr(node, "decorator_list", ()))))


def _classes(parent: ast.AST, prefix: str) -> Iterator[tuple[str, ast.ClassDef]]:
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.ClassDef):
            yield prefix + node.name, node
            yield from _classes(node, f"{prefix}{node.name}.")
        elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield from _classes(node, f"{prefix}{node.name}.<locals>.")
        elif not isinstance(node, ast.expr):
            yield from _classes(node, prefix)


_parsed = functools.lru_cache(maxsize=256)(Module)


def module_of(namespace: Mapping[str, Any], file: str | None = None) -> Module | None:
    """Returns the source of the module with these globals; None if it cannot be read."""
    text = "".join(linecache.getlines(file or namespace.get("__file__") or "", dict(namespace)))
    try:
        return _parsed(text) if text else None
    except SyntaxError:  # the file has changed since it was imported
        return None


def function_tree(function: FunctionType) -> tuple[Module, Function] | None:
    """Returns the definition of a function; None if it cannot be read."""
    code = function.__code__
    module = module_of(function.__globals__, code.co_filename)
    found = module.functions.get((code.co_name, code.co_firstlineno), []) if module else []
    if len(found) > 1:  # lambdas in one line: the innermost one that has all instructions
        starts = [(line, column) for line, _, column, end in code.co_positions() if line and end and column is not None]
        spans = [
            (it, (it.body.lineno, it.body.col_offset), (it.end_lineno, it.end_col_offset))
            for it in found
            if isinstance(it, ast.Lambda)
        ]
        inside = [span for span in spans if all(span[1] <= start < span[2] for start in starts)]  # type: ignore[operator]
        found = [max(inside, key=lambda span: span[1])[0]] if inside and starts else []
    return (module, found[0]) if module and found else None


def class_tree(cls: type) -> tuple[Module, ast.ClassDef] | None:
    """Returns the definition of a class; None if it has none, or if it is unclear which one."""
    module = module_of(getattr(sys.modules.get(cls.__module__), "__dict__", {}))
    found = [node for name, node in module.classes if name == cls.__qualname__] if module else []
    return (module, found[0]) if module and len(found) == 1 else None
