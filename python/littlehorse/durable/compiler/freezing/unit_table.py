"""Holds the units of one workflow while they are collected. `freezer.py` decides which unit an object gets.

A *setting* is a global whose value may differ between machines, and a *service* is a setting whose code the workflow
awaits. A *policy* is the options of a library's decorator (`decorators.py`).
"""

from __future__ import annotations

import abc
import ast
import logging
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field

from littlehorse._text.class_names import stable_module_name
from littlehorse.durable.analysis.names import is_lowered
from littlehorse.durable.analysis.origins import Origins
from littlehorse.durable.analysis.sources import Namespace, Project, globals_of
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.analysis.variables import Global, VariableKey
from littlehorse.durable.compiler.freezing.methods import Methods
from littlehorse.durable.compiler.freezing.units import Cells, Unit
from littlehorse.durable.definitions import AnyDefinition, AnyTask
from littlehorse.durable.format.units import (
    UNIT_PREFIX,
    Entry,
    StoredNamespace,
    WorkerSuppliedUnit,
    unit_entry,
    unit_index,
)
from littlehorse.durable.refusal import Location, Refusals


@dataclass
class Revisions:
    """The facts that freezing finds out too late. It then starts again, and knows them from the beginning."""

    worker_supplied_ids: set[int] = field(default_factory=set)
    """The ids of the functions and classes that must stay the worker's own."""
    changing_variables: set[VariableKey] = field(default_factory=set)
    """The variables that another module changes."""
    reads_annotations: bool = False
    """Whether the code reads the annotations of functions, which are otherwise left out."""
    shared_packages: set[str] = field(default_factory=set)
    """The installed packages that are frozen like the project. Adding one discards all other revisions."""
    settings: frozenset[VariableKey] = frozenset()
    """The computed variables that stay worker-supplied although a coroutine reads them."""
    choices: frozenset[VariableKey] = frozenset()
    """The variables that stay worker-supplied whatever they hold, by their `lasting_key`."""
    services: set[VariableKey] = field(default_factory=set)
    """The settings of which only the code is frozen, by their `lasting_key`."""
    supplies_services: bool = True
    """Whether workers supply services, and the settings in closures."""
    task_methods: tuple[AnyTask, ...] = ()
    """The tasks that the code may read from a variable with their class (`task_methods.py`)."""

    def count(self) -> int:
        """Returns a number that grows with each revision."""
        return (
            len(self.worker_supplied_ids) + len(self.changing_variables) + len(self.services) + self.reads_annotations
        )


class UnitTable(abc.ABC):
    """The units of one workflow, in the order in which it reaches them. That order is part of its digest."""

    def __init__(self, project: Project, revisions: Revisions) -> None:
        self.project = project
        self.origins = Origins(project)
        self.revisions = revisions
        self.refusals = Refusals()
        self.methods = Methods()
        self.units: list[Unit] = []
        self.namespaces: list[StoredNamespace] = []
        self.definitions: dict[Entry, AnyDefinition] = {}
        """The tasks and child workflows."""
        self.computed_records: dict[int, Global] = {}
        """The globals with records of which only single fields are frozen, by the id of each record's `__dict__`."""
        self.service_code: dict[str, list[str]] = {}
        """The names of the frozen code in which a run may wait, by the `MODULE.NAME` of each service."""
        self.policies: list[Unit] = []
        """The constants with the options of the decorators that `library/decorators` replaces."""
        self.policy_expressions: set[ast.AST] = set()
        """The expressions in frozen code that create such a decorator or retry loop during a run."""
        self.read_variables: dict[VariableKey, tuple[Global, Entry]] = {}
        """The variables that the user's code names, with their entries. A module in a path has an empty entry."""
        self.global_names: dict[tuple[str, str], Global] = {}
        """The project's globals in `read_variables`, by the reading module and their name in frozen code."""
        self.reading_lines: dict[str, str] = {}
        """A `FILE:LINE` that reads each variable, by `MODULE.NAME`."""
        self._known: dict[Hashable, Unit] = {}
        """The units by the ids of their objects, or by other keys where an id would depend on the interpreter."""
        self._worker_supplied_variables: dict[tuple[str, str], VariableKey] = {}
        """The variable behind the module and name of each worker-supplied unit, to keep these names unique."""

    @abc.abstractmethod
    def entry_of(
        self, value: object, variable: Global | None, user: Unit | None, is_needed: bool = False, line: int = 0
    ) -> Entry:
        """Returns the entry of an object, and adds its unit if it is new.

        `variable` holds the object, and the unit `user` refers to it at `line`. `is_needed` says that frozen code needs
        the object itself, as when a coroutine reads it. Without it, a computed constant stays worker-supplied.
        """

    @abc.abstractmethod
    def policy_entry(self, policy: object, variables: Namespace, user: Unit) -> Entry | None:
        """Adds a constant that has a policy (`decorators.py`) or a part of one. Returns None if it cannot be stored.

        The objects that the policy shares with these global variables keep their identity.
        """

    def refuse(self, reason: str, unit: Unit, line: int) -> None:
        """Records that a line of a unit cannot be deployed."""
        self.refusals.add(reason, Location(unit.file, line), unit.callers)

    def unit(self, entry: Entry) -> Unit:
        """Returns the unit of an entry such as `u:3`. Entries of the machine (`rt:NAME`) have no unit."""
        return self.units[unit_index(entry)]

    def own_trees(self) -> dict[Unit, ast.AST]:
        """Returns the trees of the user's definitions."""
        return {unit: unit.tree for unit in self.units if unit.tree is not None and not unit.is_library}

    def knows(self, value: object) -> bool:
        """Returns whether an object has a unit of its own."""
        return id(value) in self._known

    def is_worker_supplied(self, entry: Entry) -> bool:
        """Returns whether each worker takes an entry from its own program."""
        return entry.startswith(UNIT_PREFIX) and self.unit(entry).kind == "live"

    def bind(self, unit: Unit, name: str, entry: Entry) -> str:
        """Adds an entry to the globals of a unit, and returns the name that it has there."""
        names = self.namespaces[unit.namespace]["names"]
        while names.setdefault(name, entry) != entry:
            name += "_"
        return name

    def has_methods(self, cls: type, is_wanted: Callable[[ast.AST], bool] = is_lowered) -> bool:
        """Returns whether a class or a base has a wanted node in its frozen tree: by default, a lowered function."""
        for base in cls.__mro__:
            unit = self._known.get(id(base))
            if unit is not None and unit.tree is not None and any(map(is_wanted, walk(unit.tree))):
                return True
        return False

    def worker_supplied(self, variable: Global | None, value: object) -> Unit:
        """Returns the unit of something that each worker takes from its own program."""
        key = "live", variable.key if variable else id(value)
        if key in self._known:
            return self._known[key]
        return self._make_worker_supplied(self._add(Unit(value, variable=variable), key))

    def _add(self, unit: Unit, key: Hashable = None) -> Unit:
        """Gives a unit its entry. This happens before the units that it uses are added, since they may refer back."""
        unit.entry = unit_entry(len(self.units))
        self.units.append(unit)
        self._known[key or id(unit.value)] = unit
        return unit

    def _make_worker_supplied(self, unit: Unit) -> Unit:
        """Makes a unit worker-supplied, with a module and a name under which later workers find its object."""
        value = unit.value
        variable = unit.variable
        if isinstance(value, type):
            defining = Global(globals_of(value.__module__), value.__qualname__)
            if defining.value is value:
                variable = defining
        if variable is None:
            module = stable_module_name(str(getattr(value, "__module__", "")))
            name = getattr(value, "__qualname__", type(value).__name__)
            variable = Global({name: value}, name)
        else:
            module = stable_module_name(variable.module)
            name = variable.name
        if not module and isinstance(variable.namespace, Cells):
            module = variable.namespace.label
        # Two different variables with the same module and name are told apart by appended quotes.
        while self._worker_supplied_variables.setdefault((module, name), variable.key) != variable.key:
            name += "'"
        unit.variable = variable
        unit.tree = None
        unit.stored = stored = WorkerSuppliedUnit(kind="live", module=module, name=name)
        if isinstance(value, logging.Logger):
            stored["is_logger"] = True
        return unit
