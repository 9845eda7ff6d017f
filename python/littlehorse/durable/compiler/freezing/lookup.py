"""Finds the objects that the names in a frozen definition stand for, including names that it imports itself.

A *path* is a dotted name such as `prices.net`. It is followed through modules and classes, so that only the object at
its end has to be frozen.

`Lookup` is the base class of the visitor that freezes one unit. Its subclass `Checks` adds the refusals, and
`DecoratorUses` and `References` add the rewriting.

A *choice* is a variable whose object the environment may have chosen (`settings/choices.py`). A *computed* record is a
dataclass or a model that was created at import, and does not consist of literals alone.
"""

from __future__ import annotations

import ast
import builtins
import importlib
import inspect
from types import ModuleType
from typing import NamedTuple

from littlehorse.durable.analysis.names import (
    NamedFunction,
    bound_names,
    imported_name,
    is_lowered,
    own_nodes,
    parameter_names,
)
from littlehorse.durable.analysis.origins import Origin
from littlehorse.durable.analysis.trees import path_of
from littlehorse.durable.analysis.variables import Global, is_record_class, is_unbound_proxy
from littlehorse.durable.compiler.freezing.constants import holds_coroutines
from littlehorse.durable.compiler.freezing.methods import Methods
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit, lasting_key
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN
from littlehorse.durable.compiler.syntax.scopes import ScopedTransformer
from littlehorse.durable.compiler.syntax.substitutes import substitute
from littlehorse.durable.definitions import DEFINITION_CLASSES, TaskMethod
from littlehorse.durable.discovery import with_decorators
from littlehorse.durable.format.units import Entry
from littlehorse.durable.mocks.replacements import task_behind, task_behind_fake

Import = ast.Import | ast.ImportFrom

_REPLACED_MODULES = ("asyncio", "contextlib", "datetime", "decimal", "itertools", "littlehorse", "random", "time")
_OWN_VARIABLES = ("_rt_", "_live_", "__class__", "__module__", "__qualname__")


class CannotFreeze(Exception):
    """A definition works only in the worker's own program, for example because it uses a real event loop."""


class Binding(NamedTuple):
    """What a name or a path stands for."""

    name: str
    """The name. For a path, its parts are joined by `__`, as in `prices__net`."""
    value: object
    variable: Global | None
    replaces_path: bool = False
    """Whether frozen code has this name in place of the path, so that it does not need the rest of the module."""
    is_choice: bool = False
    """Whether its value is unknown because each worker chooses it."""


class Use(NamedTuple):
    """An object that a definition needs."""

    value: object
    variable: Global | None
    is_needed: bool = False
    line: int = 0
    name: str | None = None
    """The name of the object among the globals of the frozen definition, if it has one."""


class Lookup(ScopedTransformer):
    """Visits the tree of one unit."""

    def __init__(self, table: UnitTable, unit: Unit, methods: Methods) -> None:
        super().__init__()
        self.uses: list[Use] = []
        """The objects whose entries were requested, in that order. A cached part of `library/` repeats the requests."""
        self._table = table
        self._unit = unit
        self._methods = methods
        self._executed_imports: dict[Import, list[Binding]] = {}
        self._imported_names: dict[ast.AST, dict[str, Binding]] = {}
        """For each function, the names that only its imports bind. They are treated as globals."""

    @property
    def _coroutine(self) -> ast.AsyncFunctionDef | None:
        """The outermost `async def` around the current node."""
        for scope in self.scopes:
            if isinstance(scope.node, ast.AsyncFunctionDef):
                return scope.node
        return None

    def _entry_of(self, value: object, variable: Global | None, is_needed: bool = False, line: int = 0) -> Entry:
        """Returns the entry for an object that the unit uses."""
        self.uses.append(Use(value, variable, is_needed, line))
        return self._table.entry_of(value, variable, self._unit, is_needed, line)

    def _global_name(self, name: str, entry: Entry) -> str:
        """Adds the object of the latest `_entry_of` to the unit's globals, and returns its name there."""
        if self.uses:
            self.uses[-1] = self.uses[-1]._replace(name=name)
        return self._table.bind(self._unit, name, entry)

    def _static(self, node: ast.expr) -> object:
        """Returns what a path stands for, without executing any property; UNKNOWN if only a run knows it."""
        path = path_of(node)
        binding = self._lookup(path[0]) if path else None
        if binding is None:
            return UNKNOWN
        value = binding.value
        for name in path[1:]:
            if type(value) is ModuleType:
                value = getattr(value, name, UNKNOWN)
            elif value is not UNKNOWN:
                value = inspect.getattr_static(value, name, UNKNOWN)
        return UNKNOWN if is_unbound_proxy(value) else self._task_or_value(value)

    def _task_or_value(self, value: object) -> object:
        """Returns the task that a test replaces, or that a decorator from a package wraps; else the value itself."""
        if self._table.project.has_function(value):
            return task_behind_fake(value) or value
        return task_behind(value) or with_decorators(value)

    def _lookup(self, name: str) -> Binding | None:
        """Returns what a name stands for, or None if it is a local variable or a name of the machine."""
        owner = self.owner_of(name)
        if owner is not None:
            return self._imported_names.get(owner, {}).get(name)
        if name in _OWN_VARIABLES:
            return None
        for namespace in (self._unit.closure, self._unit.variables, vars(builtins)):
            if name in namespace:
                return self._unless_chosen(Binding(name, self._task_or_value(namespace[name]), Global(namespace, name)))
        return Binding(name, UNKNOWN, Global(self._unit.variables, name))

    def _unless_chosen(self, binding: Binding) -> Binding:
        """Hides the value of a variable that stays worker-supplied, so that nothing in the version depends on it."""
        choices = self._table.revisions.choices
        if is_unbound_proxy(binding.value):
            return binding._replace(value=UNKNOWN, is_choice=True, replaces_path=True)
        if choices and binding.variable is not None and lasting_key(binding.variable) in choices:
            return binding._replace(value=UNKNOWN, is_choice=True)
        return binding

    def _follow_path(self, node: ast.expr) -> Binding | None:
        """Returns what a path through modules, classes and computed records stands for."""
        if isinstance(node, ast.Name):
            binding = self._lookup(node.id)
            return None if binding is None or binding.value is UNKNOWN else binding
        if not isinstance(node, ast.Attribute):
            return None
        outer = self._follow_path(node.value)
        return None if outer is None else self._member(outer, node.attr)

    def _member(self, outer: Binding, attribute: str) -> Binding | None:
        """Returns what an attribute of `outer` stands for, or None if the attribute is only read during a run."""
        # With `replaces_path`, the member is frozen by itself, as `prices__net`. That is done for a task, a replaced
        # function, a member of asyncio or of the project's modules, and a field of a computed record. Any other member
        # of a module or a class, such as `math.pi`, is known to the compiler, but frozen code reads it from its owner.
        owner = outer.value
        name = f"{outer.name}__{attribute}"
        if type(inspect.getattr_static(owner, attribute, None)) is TaskMethod:  # its instance is not frozen
            return Binding(name, getattr(owner, attribute), None, replaces_path=True)
        # `isinstance` alone would load a lazy object.
        if issubclass(type(owner), (ModuleType, type)) and hasattr(owner, attribute):
            value = self._task_or_value(getattr(owner, attribute))
            is_substituted = substitute(value) is not value
            if not isinstance(owner, ModuleType):
                return Binding(name, value, None, is_substituted or isinstance(value, DEFINITION_CLASSES))
            is_frozen = self._table.project.has_module(owner.__name__) or owner.__name__.startswith("asyncio")
            if is_frozen and outer.variable is not None and not self._unit.is_library:
                self._table.read_variables.setdefault(outer.variable.key, (outer.variable, ""))
            return self._unless_chosen(
                Binding(name, value, Global(vars(owner), attribute), is_substituted or is_frozen)
            )
        # Only this field is frozen, because the other fields of the record may be secrets.
        if outer.variable is not None and self._is_computed_field(outer, attribute):
            self._table.computed_records.setdefault(id(vars(owner)), outer.variable)
            return Binding(name, vars(owner)[attribute], Global(vars(owner), attribute), replaces_path=True)
        return None

    def _is_computed_field(self, outer: Binding, attribute: str) -> bool:
        """Returns whether a coroutine reads a field of a record that was computed at import, such as settings."""
        cls = type(outer.value)
        if not (is_record_class(cls) or hasattr(cls, "model_fields")):
            return False
        if attribute not in getattr(outer.value, "__dict__", ()) or self._coroutine is None:
            return False
        if outer.variable is None or self._table.origins.of(outer.variable) is not Origin.COMPUTED:
            return False
        key = lasting_key(self._table.origins.defining(outer.variable))
        if key in self._table.revisions.services:
            return False
        is_worker_supplied = key in self._table.revisions.settings
        return not is_worker_supplied or holds_coroutines(outer.value)

    def _execute_imports(self, function: NamedFunction) -> None:
        """Executes a function's imports now, if they bring in frozen code or if a run would store what they bind.

        A name that only imports bind, and always to the same object, is then treated as a global.
        """
        bindings: list[Binding] = []
        for node in list(own_nodes(*function.body)):
            if not isinstance(node, Import):
                continue
            modules = _modules_of(node)
            if is_lowered(function) or self._coroutine or any(map(self._is_frozen_module, modules)):
                found = self._execute_import(node, modules[0], function)
                if found is not None:
                    self._executed_imports[node] = found
                    bindings += found
        if not bindings:
            return
        imported = {binding.name: binding for binding in bindings}
        variables = {*bound_names(function.body, has_imports=False), *parameter_names(function.args)}
        variables.update(binding.name for binding in bindings if imported[binding.name].value is not binding.value)
        self._imported_names[function] = {name: binding for name, binding in imported.items() if name not in variables}

    def _is_frozen_module(self, name: str) -> bool:
        top = name.partition(".")[0]
        # The first part of a relative import is empty, and such an import stays within the project.
        return not top or top in _REPLACED_MODULES or self._table.project.has_module(name)

    def _execute_import(self, statement: Import, module: str, function: NamedFunction) -> list[Binding] | None:
        """Executes an import statement, and returns its bindings.

        If the import fails in a coroutine, the result is None. The import is then refused, unless it raises ImportError
        inside another statement such as `try`. If it fails outside a coroutine, this raises CannotFreeze.
        """
        package = self._unit.variables.get("__package__")
        names = {"__package__": package, "__name__": self._unit.module}
        try:
            exec(compile(ast.Module([statement], []), self._unit.file, "exec"), names)
            source = vars(importlib.import_module(module, str(package or "")))
        except Exception as error:
            if not (isinstance(function, ast.AsyncFunctionDef) or self._coroutine):
                raise CannotFreeze from error
            may_be_expected = isinstance(error, ImportError) and statement.col_offset != function.body[0].col_offset
            if not may_be_expected:
                self._table.refuse(
                    f"this import fails with {error!r}: move it into a task", self._unit, statement.lineno
                )
            return None
        originals = {imported_name(alias): alias.name for alias in statement.names}
        if isinstance(statement, ast.Import):
            return [Binding(name, names[name], None) for name in originals]
        return [
            self._unless_chosen(Binding(name, self._task_or_value(names[name]), Global(source, original)))
            for name, original in originals.items()
        ]


def _modules_of(statement: Import) -> list[str]:
    if isinstance(statement, ast.Import):
        return [alias.name for alias in statement.names]
    return ["." * statement.level + (statement.module or "")]
