"""Imports the module of a stored class, if the program itself imports that module inside a function (03/E-5131).

    @task
    def scan(path):
        from reader import read     # slow, so only this task imports it
        return read(path)           # contains a reader.Box

After a restart, a worker may get a `Box` before it has executed `scan`. It then executes the import of `scan` early.
The candidates come only from the program's source, so data cannot have any other module imported.
"""

from __future__ import annotations

import ast
import functools
import importlib
import importlib.util
import sys
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, PathFinder
from typing import NamedTuple

from littlehorse._text.class_names import loaded_class, module_name_of_file
from littlehorse._values.classes import is_library_module
from littlehorse._values.notes.program_source import functions_in, program_modules, read_source, syntax_tree

_is_worker = False


class _LazyImport(NamedTuple):
    """A module that the program may import later."""

    prefix: str
    """The start of the names of its classes. A library may define them in any module of its package."""
    modules: tuple[str, ...]
    """The imports that lead to it, in the program's own order, on which circular imports depend."""


def allow_lazy_imports() -> None:
    """Declares this process a worker. A client does not import what only tasks need, and reads such data as JSON."""
    global _is_worker
    _is_worker = True


def import_class(name: str) -> type | None:
    """Returns a class that is not loaded yet; None if the program never imports it. Raises LookupError."""
    for prefix, modules in _lazy_imports(len(sys.modules)) if _is_worker else ():
        if not name.startswith(prefix):
            continue
        for module in modules:
            try:
                importlib.import_module(module)
            except Exception as error:
                raise LookupError(f"this program cannot import {module}: {type(error).__name__}: {error}") from error
        if (cls := loaded_class(name)) is not None:
            return cls
    return None


@functools.lru_cache(maxsize=1)
def _lazy_imports(_module_count: int) -> list[_LazyImport]:
    """Follows the imports in functions through the program's unloaded modules. A new module outdates the result."""
    chains: list[tuple[str, ...]] = []
    for module in program_modules():
        chains += [(name,) for name in _imports_of(str(module.__file__), module.__package__, is_loaded=True)]
    found = []
    seen = set(sys.modules)
    for chain in chains:  # the list grows
        name = chain[-1]
        spec = None if name in seen else _find_spec(name)
        seen.add(name)
        if spec is None or spec.origin is None:
            continue
        if is_library_module(name, spec.origin):
            found.append(_LazyImport(name.partition(".")[0] + ".", chain))
        else:
            found.append(_LazyImport(module_name_of_file(spec.origin) + ".", chain))
            chains += [(*chain, inner) for inner in _imports_of(spec.origin, spec.parent, is_loaded=False)]
    return found


def _find_spec(name: str) -> ModuleSpec | None:
    """Finds a module. Unlike `importlib.util.find_spec`, it does not import the packages around it."""
    package, _, last = name.rpartition(".")
    if name in sys.modules:
        return getattr(sys.modules[name], "__spec__", None)
    if not package:
        return importlib.util.find_spec(name)
    parent = _find_spec(package)
    folders = list(parent.submodule_search_locations or ()) if parent else []
    spec = PathFinder.find_spec(last, folders)  # under its full name, a namespace package needs its parent loaded
    if spec is not None:
        spec.name = name
    return spec


@functools.lru_cache(maxsize=4096)
def _imports_of(file: str, package: str | None, is_loaded: bool) -> list[str]:
    """Returns what a file may still import. The top level of a loaded module has already run."""
    source = read_source(file)
    lines = (line for line in source.splitlines() if b"import " in line)
    if is_loaded and all(line.startswith((b"import ", b"from ")) for line in lines):  # most files need no parsing
        return []
    tree = syntax_tree(source)
    scopes = functions_in(tree) if is_loaded else [tree]
    names = [name for scope in scopes for node in ast.walk(scope) for name in _imported_names(node, package or "")]
    with_packages = (name.rsplit(".", cut)[0] for name in names for cut in range(name.count("."), -1, -1))
    return list(dict.fromkeys(with_packages))


def _imported_names(node: ast.AST, package: str) -> Iterator[str]:
    """Yields the absolute names in an import. A name after `from ... import` may or may not be a module."""
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom) and node.level <= (package.count(".") + 1 if package else 0):
        module = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
        yield from (f"{module}.{alias.name}" for alias in node.names)
