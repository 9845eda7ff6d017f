"""Collects what a workflow reaches, as the units of its version: definitions, constants, imports and live names."""

from __future__ import annotations

import abc
import ast
import contextlib
import copy
import enum
import functools
import gc
import importlib.util
import inspect
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from types import FunctionType, ModuleType
from typing import Any

from littlehorse.definitions.spec_extensions import stable_module_name
from littlehorse.durable.compiler import sources
from littlehorse.durable.compiler.constants import ConstantTable, holds_code, stand_in
from littlehorse.durable.compiler.names import UNKNOWN, is_lowered
from littlehorse.durable.compiler.origins import Global, Origin, origin_of
from littlehorse.durable.compiler.references import NeedsEventLoop, References, module_variables
from littlehorse.durable.compiler.refusal import Location, Refusals
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.library.substitutes import substitute
from littlehorse.durable.state.table import runtime_name

_CONTEXT_MANAGERS = {it(iter).__code__: it for it in (contextlib.contextmanager, contextlib.asynccontextmanager)}  # type: ignore[operator]
_CLASS_DECORATORS = ("dataclasses", "functools", "enum", "typing", "pydantic", "attr", "attrs")
_METACLASSES = (type, abc.ABCMeta, enum.EnumType)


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
    variables: Mapping[str, Any] = field(default_factory=dict)
    closure: Mapping[str, Any] = field(default_factory=dict)
    callers: tuple[Location, ...] = ()
    uses: set[str] = field(default_factory=set)
    data: Any = None
    """The rows of a computed constant, which are no part of the code."""
    variable: Global | None = None
    annotation_depth: int = 0
    has_unknown_names: bool = False

    @property
    def is_library(self) -> bool:
        """Whether it is part of `library/`."""
        return self.module.startswith(sources.LIBRARY)


class Cells(dict[str, Any]):
    """The closure of a function, as a namespace that reads and writes its cells."""

    def __init__(self, *functions: FunctionType) -> None:
        self.label = functions[0].__qualname__ if functions else ""
        self.cells = {
            name: cell
            for it in functions
            for name, cell in zip(it.__code__.co_freevars, it.__closure__ or (), strict=True)
        }
        super().__init__((name, cell.cell_contents) for name, cell in self.cells.items() if gc.get_referents(cell))

    def __getitem__(self, name: str) -> Any:
        return self.cells[name].cell_contents if name in self.cells else super().__getitem__(name)

    def __setitem__(self, name: str, value: Any) -> None:
        self.cells[name].cell_contents = value


class Freezer:
    """The units of one workflow, in the order in which it reaches them."""

    def __init__(self, function: Any) -> None:
        self.units: list[Unit] = []
        self.namespaces: list[dict[str, Any]] = []
        self.definitions: dict[str, TaskDefinition[..., Any] | WorkflowDefinition[..., Any]] = {}
        """The tasks and child workflows, by their entries."""
        self.packages: set[str] = set()
        self.refusals = Refusals()
        self._package = str(function.__module__).partition(".")[0]
        source = sources.function_tree(inspect.unwrap(function))
        self.has_handlers = source is not None and any(it in "".join(source[0].lines) for it in ("on(", "on_request("))
        self._known: dict[Any, Unit] = {}
        self._namespace_numbers: dict[int, int] = {}

    def refuse(self, reason: str, unit: Unit, line: int) -> None:
        """Records a place that cannot be deployed."""
        self.refusals.add(reason, Location(unit.file, line), unit.callers)

    def is_own_module(self, module: ModuleType) -> bool:
        """Returns whether the definitions of a module are frozen."""
        file = getattr(module, "__file__", None) or next(iter(getattr(module, "__path__", ())), None)
        return sources.is_own(module.__name__, file, self._package)

    def is_own_package(self, name: str) -> bool:
        """Returns the same for a module that may not have been imported."""
        top = name.partition(".")[0]
        if top in sys.modules:
            return self.is_own_module(sys.modules[top])
        found = importlib.util.find_spec(top)
        return found is not None and sources.is_own(top, found.origin if found.has_location else None, self._package)

    def unit(self, entry: str) -> Unit:
        """Returns the unit of an entry that is not one of the runtime."""
        return self.units[int(entry[2:])]

    def is_variable(self, entry: str) -> bool:
        """Returns whether the code must look an entry up at each use, because the worker's program may assign it."""
        return (
            entry.startswith("u:")
            and self.unit(entry).stored.get("kind") == "live"
            and not isinstance(self.unit(entry).value, type)
        )

    def bind(self, unit: Unit, name: str, entry: str) -> str:
        """Adds an entry to the globals of a unit, and returns the name that it has there."""
        names = self.namespaces[unit.stored["namespace"]]["names"]
        while names.setdefault(name, entry) != entry:
            name += "_"
        return name

    def _add(self, key: Any, value: Any, **stored: Any) -> Unit:
        self.units.append(unit := Unit(f"u:{len(self.units)}", value, stored))
        self._known[key] = unit
        return unit

    def live(self, variable: Global | None, value: Any) -> str:
        """Returns the entry of something that each worker takes from its own program."""
        key = id(value) if variable is None else (id(variable.namespace), variable.name)
        if (unit := self._known.get(("live", key))) is None:
            unit = self._add(("live", key), value)
            self._make_live(unit, variable)
        return unit.name

    def _make_live(self, unit: Unit, variable: Global | None) -> None:
        value = unit.value
        module = str(getattr(value, "__module__", "") if variable is None else variable.namespace.get("__name__", ""))
        label = getattr(variable and variable.namespace, "label", "")
        name = getattr(value, "__qualname__", type(value).__name__) if variable is None else variable.name
        unit.stored, unit.tree = {"kind": "live", "module": stable_module_name(module) or label, "name": name}, None
        unit.variable = variable or Global({name: value}, name)
        if not callable(value) and (package := type(value).__module__.partition(".")[0]) not in sys.stdlib_module_names:
            self._note_package(package)

    def entry_of(
        self, value: Any, variable: Global | None, user: Unit | None, is_needed: bool = False, line: int = 0
    ) -> str:
        """Returns the entry for an object that a unit uses. A computed constant is frozen only if it `is_needed`."""
        value = substitute(value)
        if (name := runtime_name(value)) is not None:
            if user is not None:
                user.uses.add(name)
            return name
        callers = (*user.callers, Location(user.file, line)) if user and line and not user.is_library else ()
        is_rebound = variable is not None and variable.name in _assigned_names(variable, user)
        unit = None if is_rebound else self._known.get(id(value)) or self._code_unit(value, variable, callers)
        entry = (
            unit.name
            if unit is not None
            else self._value_entry(value, variable, is_needed and not is_rebound, is_rebound)
        )
        if user is not None:
            user.uses.add(entry)
        return entry

    def _code_unit(self, value: Any, variable: Global | None, callers: tuple[Location, ...]) -> Unit | None:
        """Returns the unit of a task, a module, a function or a class; None for anything else."""
        if isinstance(value, (TaskDefinition, WorkflowDefinition)):
            unit = self._add(id(value), value, kind="value")
            self.definitions[unit.name] = value
            unit.stored["rows"] = ConstantTable(self, unit, None).signature_rows(stand_in(value))
            return unit
        if isinstance(value, ModuleType):
            self._note_package(value.__name__)
            return self._add(
                id(value),
                value,
                kind="import",
                module=stable_module_name(value.__name__) if self.is_own_module(value) else value.__name__,
                path="",
            )
        if isinstance(value, type):
            return self._class_unit(value, variable, callers)
        if isinstance(value, FunctionType) and self._is_own(value):
            return self._function_unit(value, variable, callers)
        wrapped = getattr(value, "__dict__", {}).get("__wrapped__") if callable(value) else None
        if isinstance(wrapped, FunctionType) and self._is_own(inspect.unwrap(wrapped)):
            return self._wrapper_unit(value, wrapped, variable, callers)
        return self._import_unit(value)

    def _is_own(self, function: Any) -> bool:
        return isinstance(function, FunctionType) and sources.is_own(
            str(function.__globals__.get("__name__")), function.__code__.co_filename, self._package
        )

    def _note_package(self, module: str) -> None:
        package = module.partition(".")[0]
        if package not in sys.stdlib_module_names and package != "littlehorse" and not self.is_own_package(package):
            self.packages.add(package)

    def _import_unit(self, value: Any) -> Unit | None:
        """Returns the unit of something that an installed module has under its own name."""
        path = (
            getattr(value, "__qualname__", None) or getattr(value, "__name__", None)
            if callable(value) or type(value).__module__ == "typing"
            else None
        )
        module = str(
            getattr(value, "__module__", None)
            or getattr(getattr(value, "__self__", None), "__module__", None)
            or getattr(value, "__objclass__", object).__module__
        )
        # The public module has the same name on every Python version.
        for name in (module.lstrip("_").partition(".")[0], module) if isinstance(path, str) else ():
            for tried in (str(path), str(path).rpartition(".")[2]):
                found = functools.reduce(
                    lambda owner, part: getattr(owner, part, UNKNOWN), tried.split("."), sys.modules.get(name)
                )
                if (found is value or (inspect.isroutine(found) and found == value)) and not self.is_own_module(
                    sys.modules[name]
                ):
                    self._note_package(name)
                    return self._add(id(value), value, kind="import", module=name, path=tried)
        return None

    def _wrapper_unit(
        self, value: Any, wrapped: FunctionType, variable: Global | None, callers: tuple[Location, ...]
    ) -> Unit:
        """Returns the unit of a function of the project under a decorator that is installed."""
        decorator, options = _CONTEXT_MANAGERS.get(getattr(value, "__code__", None)), None  # type: ignore[arg-type]
        if hasattr(value, "cache_parameters"):
            decorator, options = functools.lru_cache, value.cache_parameters()
        unit = self._add(id(value), value)
        if decorator is not None:
            function = self.entry_of(wrapped, None, unit)
            unit.stored = {
                "kind": "decorated",
                "decorator": self.entry_of(decorator, None, unit),
                "options": options,
                "function": function,
            }
            return unit
        if inspect.iscoroutinefunction(inner := inspect.unwrap(wrapped)) or inspect.isasyncgenfunction(inner):
            reason = f"the decorator of {inner.__name__} comes from a package, which a run cannot resume: remove it, or make the function a task"
            self.refusals.add(reason, Location(inner.__code__.co_filename, inner.__code__.co_firstlineno), callers)
        self._make_live(unit, variable)
        return unit

    def _begin(
        self, unit: Unit, found: tuple[sources.Module, Any], variables: Mapping[str, Any], closure: Cells
    ) -> None:
        unit.source, unit.tree = found[0], copy.deepcopy(found[1])
        unit.module, unit.variables, unit.closure = str(variables.get("__name__")), variables, closure
        key = id(closure if closure.cells or "<locals>" in unit.value.__qualname__ else variables)
        if (number := self._namespace_numbers.setdefault(key, len(self.namespaces))) == len(self.namespaces):
            self.namespaces.append({"module": stable_module_name(unit.module), "names": {}})
        unit.stored |= {
            "namespace": number,
            "qualname": unit.value.__qualname__,
            "is_lazy": found[0].has_lazy_annotations,
        }

    def _function_unit(self, function: FunctionType, variable: Global | None, callers: tuple[Location, ...]) -> Unit:
        unit = self._add(id(function), function, kind="function", name=function.__name__)
        unit.file, unit.callers = function.__code__.co_filename, callers
        if (found := sources.function_tree(function)) is None:
            if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
                self.refuse(
                    f"{function.__name__} cannot be deployed: its source is not in a file",
                    unit,
                    function.__code__.co_firstlineno,
                )
            self._make_live(unit, variable)
            return unit
        self._begin(unit, found, function.__globals__, Cells(function))
        if hasattr(unit.tree, "decorator_list"):
            vars(unit.tree)["first_line_"], unit.tree.decorator_list = sources.first_line(unit.tree), []
        if "<locals>" in function.__code__.co_qualname:
            _name_defaults(unit, function)
        try:
            References(self, unit).visit(unit.tree)
        except NeedsEventLoop:
            self._make_live(unit, variable)
            return unit
        attributes = {name: it for name, it in vars(function).items() if name != "__type_params__"}
        unit.stored["attributes"] = {name: self.entry_of(it, None, unit, True) for name, it in attributes.items()}
        return unit

    def _class_unit(self, cls: type, variable: Global | None, callers: tuple[Location, ...]) -> Unit:
        module = sys.modules.get(cls.__module__)
        if module is None or not self.is_own_module(module):
            return self._import_unit(cls) or self.unit(self.live(variable, cls))
        outer, _, name = cls.__qualname__.rpartition(".")
        if outer and "<locals>" not in outer:
            unit = self._add(id(cls), cls)
            owner = functools.reduce(getattr, outer.split("."), module)
            unit.stored = {"kind": "member", "owner": self.entry_of(owner, None, unit), "name": name}
            return unit
        unit, found = self._add(id(cls), cls, kind="class"), sources.class_tree(cls)
        unit.file, unit.callers = str(module.__file__), callers
        if found is not None and self._can_be_frozen(cls, found[1]):
            methods = (getattr(it, "__func__", getattr(it, "fget", it)) for it in vars(cls).values())
            closure = Cells(*(it for it in methods if self._is_own(it)))
            closure.cells.pop("__class__", None)
            if outer:  # its statement has read variables of a function that has ended
                closure.update((it.__name__, it) for it in _mentioned_classes(cls) if it.__name__ not in closure)
            self._begin(unit, found, vars(module), closure)
            later = [
                it
                for it in found[0].bindings.get(name, ())
                if isinstance(it, ast.Assign) and isinstance(it.targets[0], ast.Attribute)
            ]
            with contextlib.suppress(NeedsEventLoop):
                unit.tree = References(self, unit).visit(ast.Module([unit.tree, *copy.deepcopy(later)], []))
                if not unit.has_unknown_names:
                    return unit
        self._make_live(
            unit, variable if variable is not None and not outer else Global(vars(module), name) if not outer else None
        )
        return unit

    def _can_be_frozen(self, cls: type, tree: ast.ClassDef) -> bool:
        """Returns whether executing a class statement again has no effect but the class, as for a record."""
        is_typing = type(cls).__module__.partition(".")[0] in ("typing", "typing_extensions", "pydantic")
        bases = [(it, sys.modules.get(it.__module__)) for it in cls.__mro__[1:]]
        for base, module in bases:
            package = base.__module__.partition(".")[0]
            is_own = module is not None and self.is_own_module(module)
            if is_own and (
                "__init_subclass__" in vars(base)
                or self.unit(self.entry_of(base, None, None)).stored.get("kind") == "live"
            ):
                return False
            if not (
                is_own
                or package in sys.stdlib_module_names
                or package in ("pydantic", "littlehorse")
                or issubclass(base, BaseException)
            ):
                return False
        roots = [ast.unparse(getattr(it, "func", it)).split(".") for it in tree.decorator_list]
        decorators = [
            functools.reduce(
                lambda at, part: getattr(at, part, None), rest, module_variables(cls.__module__).get(first)
            )
            for first, *rest in roots
        ]
        are_known = all(str(getattr(it, "__module__", "")).partition(".")[0] in _CLASS_DECORATORS for it in decorators)
        return (type(cls) in _METACLASSES or is_typing) and are_known

    def _value_entry(self, value: Any, variable: Global | None, is_needed: bool, is_rebound: bool) -> str:
        origin = Origin.COMPUTED if variable is None else origin_of(variable)
        is_annotation = type(value).__module__ in ("typing", "types")
        is_frozen = (
            origin is Origin.LITERAL or is_annotation or holds_code(value) or (is_needed and origin is Origin.COMPUTED)
        )
        if isinstance(getattr(variable, "namespace", None), Cells) and isinstance(value, (list, dict, set)):
            is_frozen = holds_code(value)  # a list of a test, or the memory of a decorator
        if is_rebound or not (is_frozen or isinstance(value, enum.Enum)):
            return self.live(variable, value)
        key = (
            "value",
            id(value),
            origin,
            variable.name if variable and isinstance(value, (int, str, type(None))) else None,
        )
        if (unit := self._known.get(key)) is None:
            unit = self._add(key, value, kind="value")
            rows = ConstantTable(self, unit, variable).rows(value)
            if rows is None:
                self._make_live(unit, variable)
            elif origin is Origin.LITERAL or is_annotation or holds_code(value):
                unit.stored["rows"] = rows
            else:
                unit.data = rows
        return unit.name

    def has_lowered_methods(self, cls: type) -> bool:
        """Returns whether a frozen class has coroutines or generators."""
        trees = (unit.tree for base in cls.__mro__ if (unit := self._known.get(id(base))) and unit.tree)
        return any(is_lowered(node) for tree in trees for node in ast.walk(tree))


def _assigned_names(variable: Global, user: Unit | None) -> set[str]:
    """Returns the names that functions of a variable's module declare, in order to assign them."""
    is_cell = isinstance(variable.namespace, Cells)
    module = (user.source if user else None) if is_cell else sources.module_of(variable.namespace)
    return module.declared(ast.Nonlocal if is_cell else ast.Global) if module else set()


def _name_defaults(unit: Unit, function: FunctionType) -> None:
    """Replaces the defaults of an inner function by names for their values, because its caller has ended."""
    arguments, values = unit.tree.args, [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    places = [
        (block, index) for block in (arguments.defaults, arguments.kw_defaults) for index, it in enumerate(block) if it
    ]
    for number, ((block, index), value) in enumerate(zip(places, values, strict=True)):
        if not isinstance(block[index], ast.Constant):
            dict.__setitem__(unit.closure, f"_default{number}_", value)  # type: ignore[arg-type]
            block[index] = ast.copy_location(ast.Name(f"_default{number}_", ast.Load()), block[index])


def _mentioned_classes(cls: type) -> list[type]:
    pending, found = [*cls.__bases__, *inspect.get_annotations(cls).values()], [cls]
    while pending:
        each = pending.pop()
        pending += getattr(each, "__args__", ())
        found += [each] if isinstance(each, type) and "<locals>" in each.__qualname__ else []
    return found
