"""Defines a unit while it is collected, and the closures and imports that units stand for."""

from __future__ import annotations

import ast
import gc
import inspect
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import CellType, FunctionType

from littlehorse._text.stored_modules import stored_module
from littlehorse.durable.analysis.names import Function, names_in
from littlehorse.durable.analysis.origins import Origin, Origins
from littlehorse.durable.analysis.sources import LIBRARY, Module, Namespace, Project, attribute
from littlehorse.durable.analysis.variables import Global, VariableKey
from littlehorse.durable.compiler.freezing.classes import ClassStatement
from littlehorse.durable.compiler.syntax.templates import statement
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.format.units import Entry, StoredUnit, ValueUnit
from littlehorse.durable.refusal import Location
from littlehorse.worker.task_definition import written_signature

_WRAPPER_MODULES = ("functools", "typing", "typing_extensions")


@dataclass(eq=False)
class Unit:
    """An object that the workflow reaches."""

    value: object
    """The object in this process."""
    entry: Entry = ""
    stored: StoredUnit = field(default_factory=lambda: ValueUnit(kind="value"))
    """The unit as the bundle stores it. The tree of a definition is added last, by `bundling.py`."""
    data: ConstantRows | None = None
    """The rows of a computed constant, which are no part of the code."""
    uses: set[Entry] = field(default_factory=set)

    # How the workflow has reached it
    variable: Global | None = None
    callers: tuple[Location, ...] = ()
    origin: Origin = Origin.COMPUTED
    """The origin of a constant, or of the variables in the closure of a function."""
    is_needed: bool = False
    """Whether frozen code needs the object itself, as when a coroutine reads it."""

    # Only for a definition
    tree: ast.AST | None = None
    """The syntax tree, which the passes change in place. Trees of `library/` are shared, and must not change."""
    source: Module | None = None
    file: str = ""
    module: str = ""
    namespace: int = -1
    """The index of its globals in the bundle."""
    variables: Namespace = field(default_factory=dict)
    closure: Namespace = field(default_factory=dict)
    statement: ClassStatement | None = None

    @property
    def kind(self) -> str:
        """The kind of the stored unit. It is "live" for a worker-supplied unit."""
        return self.stored["kind"]

    @property
    def is_library(self) -> bool:
        """Whether it is part of `library/`."""
        return self.module.startswith(LIBRARY)


class Cells(dict[str, object]):
    """The closure of functions, as a namespace that reads and writes their cells. Workers know it by its `label`."""

    def __init__(self, label: str, *functions: FunctionType) -> None:
        self.label = label
        self.functions = functions
        self.holder: Global | None = None
        """The global whose statement has created the function, if that is known."""
        self.is_configured = False
        """Whether the statement that has created the function reads a setting."""
        self.cells: dict[str, CellType] = {
            name: cell
            for function in functions
            for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
            if not name.startswith("__class")
        }
        # An empty cell has no referents, and reading its contents would raise.
        super().__init__((name, cell.cell_contents) for name, cell in self.cells.items() if gc.get_referents(cell))

    def __getitem__(self, name: str) -> object:
        return self.cells[name].cell_contents if name in self.cells else super().__getitem__(name)

    def __setitem__(self, name: str, value: object) -> None:
        self.cells[name].cell_contents = value


def lasting_key(variable: Global) -> VariableKey:
    """Returns a key for a variable that stays the same when the workflow is compiled again in this process.

    `Global.key` does not stay the same for a closure, because each compilation creates new `Cells`.
    """
    if isinstance(variable.namespace, Cells) and variable.name in variable.namespace.cells:
        return id(variable.namespace.cells[variable.name]), variable.name
    if isinstance(variable.namespace, Cells) and variable.namespace.functions:  # a default
        return id(variable.namespace.functions[0]), variable.name
    return variable.key


def name_defaults(tree: Function, function: FunctionType, closure: Cells) -> None:
    """Replaces the defaults of an inner function by names for their values, because their scope has ended.

    The values are added to `closure`. Defaults that are literals stay as they are.
    """
    values = enumerate([*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()])

    def named(default: ast.expr) -> ast.expr:
        number, value = next(values)
        if isinstance(default, ast.Constant):
            return default
        name = f"_default{number}_"
        closure.update({name: value})
        return ast.copy_location(ast.Name(name, ast.Load()), default)

    tree.args.defaults = [named(default) for default in tree.args.defaults]
    tree.args.kw_defaults = [default and named(default) for default in tree.args.kw_defaults]


def renew_defaults(tree: ast.AsyncFunctionDef, function: FunctionType, closure: Cells) -> None:
    """Gives each run of a decorated workflow its own copy of a default such as `[]` or `{}`.

    Passing the copy as an argument would show it to the decorator. So the function gets a first statement that replaces
    the shared default.
    """
    parameters = written_signature(function).parameters
    positional = [*tree.args.posonlyargs, *tree.args.args]

    def renewed(parameter: ast.arg, default: ast.expr) -> ast.expr:
        if not isinstance(default, ast.List | ast.Dict | ast.Set) or any(names_in([default])):
            return default
        name = parameter.arg
        shared = f"_default_{name}_"
        closure.update({shared: parameters[name].default})
        tree.body.insert(0, statement(f"if {name} is {shared}: {name} = V", default, V=default))
        return ast.copy_location(ast.Name(shared, ast.Load()), default)

    tree.args.defaults = list(map(renewed, positional[-len(tree.args.defaults) :], tree.args.defaults))
    keywords = zip(tree.args.kwonlyargs, tree.args.kw_defaults, strict=True)
    tree.args.kw_defaults = [default and renewed(parameter, default) for parameter, default in keywords]


def import_paths(unit: Unit, project: Project, origins: Origins) -> Iterator[tuple[str, str]]:
    """Yields the installed modules from which an object can be imported, each with its path. Public ones come first."""
    value = unit.value
    if unit.variable is not None:
        source = origins.defining(unit.variable)
        if project.is_foreign(source.namespace):
            yield source.module, source.name
    if not (isinstance(value, type) or inspect.isroutine(value) or type(value).__module__ in _WRAPPER_MODULES):
        return
    qualified_name = str(getattr(value, "__qualname__", None) or getattr(value, "__name__", ""))
    owner = getattr(value, "__self__", None) or getattr(value, "__objclass__", object)
    own_module = str(getattr(value, "__module__", None) or getattr(owner, "__module__", type(owner).__module__))
    public_module = own_module.lstrip("_").partition(".")[0]
    for module in (public_module, own_module):
        for path in (qualified_name, qualified_name.rpartition(".")[2]):
            found = attribute(sys.modules.get(module), *path.split("."))
            is_same = found is value or (inspect.isroutine(found) and found == value)
            if is_same and not project.has_module(module):
                yield stored_module(module), path
