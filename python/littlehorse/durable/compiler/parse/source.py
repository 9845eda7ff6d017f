"""Finds the syntax tree and the text of a function, with the line numbers of its file."""

from __future__ import annotations

import ast
import builtins
import functools
import linecache
import os
import sysconfig
from dataclasses import dataclass
from types import FunctionType
from typing import Any

Definition = ast.FunctionDef | ast.AsyncFunctionDef

_LIBRARIES = tuple({sysconfig.get_path(name) + os.sep for name in ("stdlib", "purelib", "platlib")})


@dataclass(frozen=True, eq=False)
class Source:
    """A function with its definition, and the module that contains it."""

    function: FunctionType
    tree: Definition
    module: ast.Module
    first_line: int
    text: str

    @property
    def file(self) -> str:
        """The path of the file."""
        return self.function.__code__.co_filename

    def lookup(self, name: str) -> Any:
        """Returns the value of a name that is not local. Raises KeyError."""
        code = self.function.__code__
        if name in code.co_freevars:
            try:
                return (self.function.__closure__ or ())[code.co_freevars.index(name)].cell_contents
            except ValueError:
                raise KeyError(name) from None
        namespace = self.function.__globals__
        return namespace[name] if name in namespace else vars(builtins)[name]


@functools.lru_cache(maxsize=64)
def _parse(text: str) -> tuple[ast.Module, dict[tuple[str, int], Definition]]:
    module = ast.parse(text)
    definitions = (node for node in ast.walk(module) if isinstance(node, Definition))
    return module, {
        (node.name, min(each.lineno for each in (node, *node.decorator_list))): node for node in definitions
    }


def source_of(function: Any) -> Source | None:
    """Returns the source of a function that was defined by `def`; None if it cannot be read."""
    if not isinstance(function, FunctionType):
        return None
    code = function.__code__
    linecache.checkcache(code.co_filename)
    lines = linecache.getlines(code.co_filename, function.__globals__)
    try:
        module, definitions = _parse("".join(lines))
    except SyntaxError:  # the file has changed since it was imported
        return None
    tree = definitions.get((code.co_name, code.co_firstlineno))
    if tree is None:
        return None
    return Source(
        function, tree, module, code.co_firstlineno, "".join(lines[code.co_firstlineno - 1 : tree.end_lineno])
    )


def is_from_library(function: FunctionType, workflow: Source) -> bool:
    """Returns whether a function belongs to an installed package other than that of the workflow."""
    packages = ((each.__module__ or "").partition(".")[0] for each in (function, workflow.function))
    return function.__code__.co_filename.startswith(_LIBRARIES) and len(set(packages)) > 1
