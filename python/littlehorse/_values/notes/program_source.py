"""Lists the program's own modules, as opposed to those of libraries, and parses their source."""

from __future__ import annotations

import ast
import logging
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

from littlehorse._values.classes import is_library_module

MUTATING_METHODS = frozenset((
    "add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "popitem", "popleft", "remove",
    "reverse", "setdefault", "sort", "update", "put", "put_nowait",
))  # fmt: skip

_log = logging.getLogger("littlehorse.workflow")


def program_modules() -> Iterator[ModuleType]:
    """Yields the loaded modules of the program that have a file."""
    for name, module in sys.modules.copy().items():
        file = vars(module).get("__file__") if type(module) is ModuleType else None
        if isinstance(file, str) and not is_library_module(name, file):
            yield module


def read_source(file: str) -> bytes:
    """Returns the source of a module; nothing if there is none, as for a compiled extension."""
    try:
        return Path(file).read_bytes() if file.endswith(".py") else b""
    except OSError as error:
        _log.debug("The source of %s cannot be read: %s", file, error)
        return b""


def syntax_tree(source: bytes) -> ast.Module:
    """Parses a source. Returns an empty tree for a file that is being edited, or is meant for another Python."""
    try:
        return ast.parse(source)
    except (SyntaxError, ValueError) as error:
        _log.debug("The source of a module cannot be parsed: %s", error)
        return ast.Module([], [])


def functions_in(tree: ast.AST) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    """Yields the functions and methods in a tree that are not inside another function."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield node
        elif not isinstance(node, ast.expr):
            yield from functions_in(node)


def changed_names(function: ast.AST) -> Iterator[str]:
    """Yields the globals that a function assigns, and each name in a path such as `a.b[0].c` that it changes."""
    for node in ast.walk(function):
        match node:
            case ast.Global(names):
                yield from names
            case ast.Attribute(ctx=ast.Store() | ast.Del()) | ast.Subscript(ctx=ast.Store() | ast.Del()):
                yield from _names_in_path(node)
            case ast.Call(ast.Attribute(owner, method)) if method in MUTATING_METHODS:
                yield from _names_in_path(owner)


def _names_in_path(path: ast.expr) -> Iterator[str]:
    while isinstance(path, (ast.Attribute, ast.Subscript)):
        if isinstance(path, ast.Attribute):
            yield path.attr
        path = path.value
    if isinstance(path, ast.Name):
        yield path.id
