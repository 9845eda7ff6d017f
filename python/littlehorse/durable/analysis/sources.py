"""Decides which modules belong to a project, and reads them.

It finds the syntax trees of their functions and classes, and the statements that change global variables.
"""

from __future__ import annotations

import ast
import functools
import hashlib
import importlib.util
import linecache
import sys
from collections.abc import Collection, Iterator, Mapping
from types import FunctionType
from typing import NamedTuple, TypeGuard

from littlehorse._text.installed import installed_with, is_in_library_folder
from littlehorse._values.notes.program_source import MUTATING_METHODS
from littlehorse.durable.analysis.names import Function, first_line, imported_name
from littlehorse.durable.analysis.trees import children, path_of, walk

Namespace = Mapping[str, object]
"""The globals of a module, or the variables of a closure."""

Path = tuple[str, ...]

LIBRARY = "littlehorse.durable.library."
# Like the modules of `LIBRARY`, this module of the SDK is frozen as if it belonged to the project.
_AGENT_WORKFLOW = "littlehorse.agents.in_memory"


class Module:
    """The source of a module, with indexes. All workflows share it, so its trees must be copied before a change."""

    def __init__(self, text: str) -> None:
        self.lines = text.splitlines(keepends=True)
        self.digest = hashlib.sha256(text.encode(errors="replace")).hexdigest()[:16]
        self.tree = ast.parse(text)
        self.has_lazy_annotations = any(map(_imports_lazy_annotations, self.tree.body))
        self.functions: dict[tuple[str, int], list[Function]] = {}
        """The functions by the name and the first line of their code."""
        self.classes: dict[str, list[ast.ClassDef]] = {}
        """The classes by their qualified names."""
        self.bindings: dict[str, list[ast.stmt]] = {}
        """For each global name, the top-level statements that bind it or change its object."""
        self.changes: dict[Path, list[Function]] = {}
        """The functions that assign a global or visibly change its object, by what `changed_path` returns."""
        self.global_names: set[str] = set()
        """The names in all `global` statements of the module."""
        self.nonlocal_names: set[str] = set()
        self.literals: set[tuple[str, str]] = set()
        """The name and the `repr` of the value for each assignment of a literal, such as `x = 1`, in any scope."""
        for statement in self.tree.body:
            for name in dict.fromkeys(path[0] for path in self._index(statement, "")):
                self.bindings.setdefault(name, []).append(statement)

    def _index(self, node: ast.AST, prefix: str) -> list[Path]:
        """Indexes the definitions in a node, and returns the paths that the node binds or changes in its own scope.

        `prefix` is the start of the qualified names of the classes in that scope.
        """
        if isinstance(node, ast.Name):
            return [] if isinstance(node.ctx, ast.Load) else [(node.id,)]
        if isinstance(node, ast.alias):
            return [(imported_name(node),)]
        if isinstance(node, ast.ClassDef):
            self._index_children(node, f"{prefix}{node.name}.")
            self.classes.setdefault(prefix + node.name, []).append(node)
            return [(node.name,)]
        if isinstance(node, Function):
            return [(self._index_function(node, prefix),)]
        self._index_statement(node)
        paths = self._index_children(node, prefix)
        changed = changed_path(node)
        return [*paths, changed] if changed else paths

    def _index_children(self, node: ast.AST, prefix: str) -> list[Path]:
        paths: list[Path] = []
        for child in children(node):
            paths += self._index(child, prefix)
        return paths

    def _index_function(self, function: Function, prefix: str) -> str:
        """Indexes a function with the globals that it changes, and returns its name."""
        name = "<lambda>" if isinstance(function, ast.Lambda) else function.name
        paths = self._index_children(function, f"{prefix}{name}.<locals>.")
        self.functions.setdefault((name, first_line(function)), []).append(function)
        own_names = {path[0] for path in paths if len(path) == 1}
        own_names.update(
            node.arg for node in walk(function.args) if isinstance(node, (ast.arg, ast.keyword)) and node.arg
        )
        own_names -= self.global_names
        for path in paths:
            if path[0] not in own_names:
                self.changes.setdefault(path, []).append(function)
        return name

    def _index_statement(self, node: ast.AST) -> None:
        if isinstance(node, ast.Global):
            self.global_names.update(node.names)
        elif isinstance(node, ast.Nonlocal):
            self.nonlocal_names.update(node.names)
        elif isinstance(node, (ast.Assign, ast.AnnAssign)) and isinstance(node.value, ast.Constant):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if isinstance(target, ast.Name):
                self.literals.add((target.id, repr(node.value.value)))


def _imports_lazy_annotations(statement: ast.stmt) -> bool:
    if not isinstance(statement, ast.ImportFrom) or statement.module != "__future__":
        return False
    return any(alias.name == "annotations" for alias in statement.names)


def changed_path(node: ast.AST) -> Path:
    """Returns the path of what a node changes; an empty path if it changes nothing.

    That is `("x", "a")` for `x.a = v`. A path ends with an empty name if the object is mutated instead of replaced, as
    in `x.a[k] = v` and `x.a.append(v)`.
    """
    if isinstance(node, ast.Call):
        if not (isinstance(node.func, ast.Attribute) and node.func.attr in MUTATING_METHODS):
            return ()
        holder = node.func.value
    elif isinstance(node, (ast.Attribute, ast.Subscript)) and not isinstance(node.ctx, ast.Load):
        if path_of(node):
            return path_of(node)
        holder = node.value
    else:
        return ()
    while not path_of(holder) and isinstance(holder, (ast.Attribute, ast.Subscript)):
        holder = holder.value
    path = path_of(holder)
    return (*path, "") if path else ()


def globals_of(module: str) -> Namespace:
    """Returns the globals of a module; none unless it is imported."""
    return getattr(sys.modules.get(module), "__dict__", {})


def attribute(owner: object, *path: str) -> object:
    """Returns `owner.a.b`; None if there is none."""
    for name in path:
        owner = getattr(owner, name, None)
    return owner


class FunctionSource(NamedTuple):
    """The definition of a function."""

    module: Module
    tree: Function


class ClassSource(NamedTuple):
    """The statement of a class."""

    module: Module
    tree: ast.ClassDef


_parsed = functools.lru_cache(maxsize=256)(Module)


class Project:
    """The modules that are frozen with a workflow: those of its top-level package, and all that are not installed.

    The installed packages in `shared` belong to the project too.
    """

    def __init__(self, package: str, shared: Collection[str] = ()) -> None:
        self._package = package
        self._shared = shared
        self._modules: dict[str, Module | None] = {}
        self.read_modules: dict[str, Module] = {}
        """The modules whose source was requested, by name."""

    def copy(self) -> Project:
        """Returns an equal project, for a search whose modules must not be added to `read_modules`."""
        return Project(self._package, self._shared)

    def _has(self, module: str, file: str | None) -> bool:
        top = module.partition(".")[0]
        if module == self._package == "__main__":  # in a notebook, it has no file
            return True
        if file is None or top == "littlehorse":
            return module.startswith(LIBRARY) or module == _AGENT_WORKFLOW
        if top == self._package or top in self._shared:
            return True
        return not is_in_library_folder(file) and not self._is_other_distribution(top, file)

    def _is_other_distribution(self, package: str, file: str) -> bool:
        distribution = installed_with(package, file)
        return bool(distribution) and self._package not in distribution

    def has_module(self, name: str) -> bool:
        """Returns whether a module belongs to the project. It need not have been imported."""
        variables = getattr(sys.modules.get(name), "__dict__", {})
        if variables:
            first_folder = next(iter(variables.get("__path__", ())), None) if not variables.get("__file__") else None
            return self._has(name, variables.get("__file__") or first_folder)
        top = name.partition(".")[0]
        if top in sys.modules:
            return top != name and self.has_module(top)
        spec = importlib.util.find_spec(top) if top.isidentifier() else None
        return spec is not None and self._has(top, spec.origin if spec.has_location else None)

    def has_function(self, value: object) -> TypeGuard[FunctionType]:
        """Returns whether a value is a function that the project defines."""
        if type(value) is not FunctionType:
            return False
        return self._has(str(value.__globals__.get("__name__")), value.__code__.co_filename)

    def has_class(self, cls: type) -> bool:
        """Returns whether the project defines a class."""
        return cls.__module__ in sys.modules and self.has_module(cls.__module__)

    def is_foreign(self, namespace: Namespace) -> bool:
        """Returns whether a namespace has the globals of a module outside the project."""
        name = namespace.get("__name__")
        return isinstance(name, str) and globals_of(name) is namespace and not self.has_module(name)

    def source(self, namespace: Namespace, file: str | None = None) -> Module | None:
        """Returns the source of the module with these globals; None if it is foreign or cannot be read."""
        file = file or str(namespace.get("__file__") or "")
        if file not in self._modules:
            self._modules[file] = None if self.is_foreign(namespace) else _read(file, namespace)
            name = str(namespace.get("__name__"))
            if (module := self._modules[file]) is not None and not name.startswith(LIBRARY):
                self.read_modules[name] = module
        return self._modules[file]

    def function_source(self, function: FunctionType) -> FunctionSource | None:
        """Returns the definition of a function; None if it cannot be read."""
        code = function.__code__
        module = self.source(function.__globals__, code.co_filename)
        if module is None:
            return None
        trees = module.functions.get((code.co_name, code.co_firstlineno), [])
        if len(trees) > 1:  # lambdas in one line: the innermost one that has all instructions
            starts = [(line, column or 0) for line, _, column, end in code.co_positions() if line and end]
            trees = [tree for tree in trees if starts and isinstance(tree, ast.Lambda) and _contains(tree.body, starts)]
        return FunctionSource(module, trees[0]) if trees else None

    def class_source(self, cls: type) -> ClassSource | None:
        """Returns the statement that has defined a class, or None if there is none or there are several."""
        module = self.source(globals_of(cls.__module__))
        name = cls.__qualname__
        if module is None or len(module.classes.get(name, [])) != 1:
            return None
        is_current = "<locals>" in name or attribute(sys.modules.get(cls.__module__), *name.split(".")) is cls
        return ClassSource(module, module.classes[name][0]) if is_current else None

    def family(self, cls: type) -> Iterator[type]:
        """Yields a class, and the project's classes that derive from it."""
        yield cls
        subclasses: list[type] = type.__subclasses__(cls)
        for subclass in filter(self.has_class, subclasses):
            yield from self.family(subclass)


def _read(file: str, namespace: Namespace) -> Module | None:
    linecache.checkcache(file)
    text = "".join(linecache.getlines(file, dict(namespace)))
    try:
        return _parsed(text) if text else None
    except SyntaxError:  # the file has changed since it was imported
        return None


def _contains(node: ast.expr, positions: list[tuple[int, int]]) -> bool:
    start = node.lineno, node.col_offset
    end = node.end_lineno or 0, node.end_col_offset or 0
    return all(start <= position < end for position in positions)
