"""Defines the entries of a version's table while they are collected."""

from __future__ import annotations

import ast
import gc
import inspect
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import FunctionType
from typing import Any

from littlehorse.durable.compiler.freezing import classes, sources
from littlehorse.durable.compiler.freezing.origins import Global, Origin, Origins
from littlehorse.durable.compiler.freezing.sources import Namespace, Project, attribute
from littlehorse.durable.compiler.refusal import Location

_WRAPPERS = ("functools", "typing", "typing_extensions")


@dataclass(eq=False)
class Unit:
    """An entry of a version's table. `stored` is its form in the bundle, and `value` the object in this process."""

    name: str
    value: Any
    stored: dict[str, Any] = field(default_factory=dict)
    tree: Any = None
    source: sources.Module | None = None
    file: str = ""
    module: str = ""
    variables: Namespace = field(default_factory=dict)
    closure: Namespace = field(default_factory=dict)
    callers: tuple[Location, ...] = ()
    uses: set[str] = field(default_factory=set)
    data: Any = None
    """The rows of a computed constant, which are no part of the code."""
    variable: Global | None = None
    """The variable through which the workflow has reached it."""
    origin: Origin = Origin.COMPUTED
    """That of a constant, or of the variables in the closure of a function."""
    is_needed: bool = False
    """Whether a coroutine names it."""
    statement: classes.ClassStatement | None = None

    @property
    def is_library(self) -> bool:
        """Whether it is part of `library/`."""
        return self.module.startswith(sources.LIBRARY)


class Cells(dict[str, Any]):
    """The closure of functions, as a namespace that reads and writes their cells. Workers know it by its `label`."""

    def __init__(self, label: str, *functions: FunctionType) -> None:
        self.label = label
        self.cells = {
            name: cell
            for each in functions
            for name, cell in zip(each.__code__.co_freevars, each.__closure__ or (), strict=True)
            if not name.startswith("__class")
        }
        super().__init__((name, cell.cell_contents) for name, cell in self.cells.items() if gc.get_referents(cell))

    def __getitem__(self, name: str) -> Any:
        return self.cells[name].cell_contents if name in self.cells else super().__getitem__(name)

    def __setitem__(self, name: str, value: Any) -> None:
        self.cells[name].cell_contents = value


def name_defaults(tree: Any, function: FunctionType, closure: Cells) -> None:
    """Replaces the defaults of an inner function by names for their values, because their scope has ended."""
    values = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    blocks = tree.args.defaults, tree.args.kw_defaults
    places = [(block, index) for block in blocks for index, each in enumerate(block) if each]
    for number, ((block, index), value) in enumerate(zip(places, values, strict=True)):
        if not isinstance(block[index], ast.Constant):
            closure.update({f"_default{number}_": value})
            block[index] = ast.copy_location(ast.Name(f"_default{number}_", ast.Load()), block[index])


def import_places(unit: Unit, project: Project, origins: Origins) -> Iterator[tuple[str, str]]:
    """Yields the installed modules that have an object, each with its name there. Public ones come first."""
    value = unit.value
    if unit.variable and project.is_foreign((source := origins.defining(unit.variable)).namespace):
        yield source.namespace["__name__"], source.name
    if not (isinstance(value, type) or inspect.isroutine(value) or type(value).__module__ in _WRAPPERS):
        return
    path = str(getattr(value, "__qualname__", None) or getattr(value, "__name__", ""))
    owner = getattr(value, "__self__", None) or getattr(value, "__objclass__", object)
    module = str(getattr(value, "__module__", None) or owner.__module__)
    for name in (module.lstrip("_").partition(".")[0], module):
        for tried in (path, path.rpartition(".")[2]):
            found = attribute(sys.modules.get(name), *tried.split("."))
            if (found is value or (inspect.isroutine(found) and found == value)) and not project.has_module(name):
                yield name, tried
