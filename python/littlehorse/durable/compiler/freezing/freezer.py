"""Finds the units of one workflow, and decides for each whether it is frozen, imported or live."""

from __future__ import annotations

import ast
import asyncio
import contextlib
import functools
import inspect
import itertools
import logging
import re
import sys
from collections.abc import Callable
from types import FunctionType, ModuleType
from typing import Any

from littlehorse.definitions.spec_extensions import stable_module_name
from littlehorse.durable.compiler.freezing import classes, constants, sources
from littlehorse.durable.compiler.freezing.constants import ConstantTable
from littlehorse.durable.compiler.freezing.lookup import StaysLive
from littlehorse.durable.compiler.freezing.methods import Methods
from littlehorse.durable.compiler.freezing.origins import Global, Origin, Origins
from littlehorse.durable.compiler.freezing.references import References
from littlehorse.durable.compiler.freezing.review import review
from littlehorse.durable.compiler.freezing.sources import Namespace, Project, attribute, globals_of
from littlehorse.durable.compiler.freezing.units import Cells, Unit, import_places, name_defaults
from littlehorse.durable.compiler.refusal import Location, Refusals
from littlehorse.durable.compiler.syntax.names import is_lowered
from littlehorse.durable.compiler.syntax.trees import copied, walk
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.library.substitutes import substitute
from littlehorse.durable.state.table import runtime_name

__all__ = ["Freezer", "Unit"]

_DEPTH_MAX = 8
"""Number of nested definitions from which further ones are rewritten later, so that the stack suffices."""

_CONTEXT_MANAGERS: dict[Any, Any] = {
    each(iter).__code__: each  # type: ignore[arg-type]
    for each in (contextlib.contextmanager, contextlib.asynccontextmanager)
}
_ASYNC_CONTEXT_DECORATOR = contextlib.AsyncContextDecorator()(asyncio.sleep).__code__
"""Since Python 3.15, each kind of function gets another wrapper."""


class Freezer:
    """The units of one workflow, in the order in which it reaches them.

    `findings` has ANNOTATIONS, the ids of definitions that stay live, and the keys of variables that change.
    If it has grown after `finish`, the units are wrong, and another Freezer must begin with it.
    """

    def __init__(self, function: Any, project: Project, findings: set[Any]) -> None:
        self.project, self.origins, self.findings = project, Origins(project), findings
        self.units: list[Unit] = []
        self.namespaces: list[dict[str, Any]] = []
        self.definitions: dict[str, TaskDefinition[..., Any] | WorkflowDefinition[..., Any]] = {}
        """The tasks and child workflows, by their entries."""
        self.refusals, self.methods = Refusals(), Methods()
        self.packages: set[str] = set()
        """The installed ones that it uses."""
        self._known: dict[Any, Unit] = {}
        self._live_keys: dict[tuple[str, str], Any] = {}
        self._namespace_numbers: dict[int, int] = {}
        self._postponed: list[Unit] = []
        self._depth = 0
        self.entry = self.entry_of(function, None, None)
        self.main = self.unit(self.entry_of(inspect.unwrap(function), None, None))

    def finish(self) -> None:
        """Completes the units, after which none may be added."""
        while self._postponed or self.methods.freeze_named() or self._add_subclasses():
            if self._postponed:
                self._rewrite(self._postponed.pop())
        self.methods.finish()
        review(self)

    def refuse(self, reason: str, unit: Unit, line: int) -> None:
        """Records a place that cannot be deployed."""
        self.refusals.add(reason, Location(unit.file, line), unit.callers)

    def unit(self, entry: str) -> Unit:
        """Returns the unit of an entry that is not one of the runtime."""
        return self.units[int(entry[2:])]

    def knows(self, value: Any) -> bool:
        """Returns whether an object has a unit of its own."""
        return id(value) in self._known

    def is_live(self, entry: str) -> bool:
        """Returns whether each worker takes an entry from its own program."""
        return entry.startswith("u:") and self.unit(entry).stored.get("kind") == "live"

    def bind(self, unit: Unit, name: str, entry: str) -> str:
        """Adds an entry to the globals of a unit, and returns the name that it has there."""
        names = self.namespaces[unit.stored["namespace"]]["names"]
        while names.setdefault(name, entry) != entry:
            name += "_"
        return name

    def has_methods(self, cls: type, is_wanted: Callable[[ast.AST], bool] = is_lowered) -> bool:
        """Returns whether a class has frozen coroutines or generators."""
        trees = (unit.tree for base in cls.__mro__ if (unit := self._known.get(id(base))) and unit.tree)
        return any(is_wanted(node) for tree in trees for node in walk(tree))

    def entry_of(
        self, value: Any, variable: Global | None, user: Unit | None, is_needed: bool = False, line: int = 0
    ) -> str:
        """Returns the entry for an object that a unit uses. A computed constant is frozen only if it `is_needed`."""
        if (replacement := substitute(value)) is not value:
            value, variable = replacement, None
        if (name := runtime_name(value)) is not None:
            (user.uses if user else set()).add(name)
            return name
        new = Unit("", value, variable=variable, is_needed=is_needed, origin=user.origin if user else Origin.COMPUTED)
        if variable and isinstance(variable.namespace, Cells) and user and user.source and constants.is_atom(value):
            new.origin = Origin.LITERAL if (variable.name, repr(value)) in user.source.literals else new.origin
        new.callers = (*user.callers, Location(user.file, line)) if user and line and not user.is_library else ()
        if variable is not None and self._is_rebound(variable, user):
            unit = self.live(variable, value)
            unit.stored["is_rebound"] = True
        else:
            unit = self._known.get(id(value)) or self._code_unit(new) or self._value_unit(new)
        unit.is_needed |= is_needed
        if user is not None:
            user.uses.add(unit.name)
        return unit.name

    def _is_rebound(self, variable: Global, user: Unit | None) -> bool:
        """Returns whether functions declare a variable in order to assign it."""
        is_cell = isinstance(variable.namespace, Cells)
        module = user.source if is_cell and user else self.project.source(variable.namespace)
        return module is not None and variable.name in module.declared[ast.Nonlocal if is_cell else ast.Global]

    def _add(self, unit: Unit, key: Any = None, **stored: Any) -> Unit:
        unit.name, unit.stored = f"u:{len(self.units)}", stored
        self.units.append(unit)
        self._known[key or id(unit.value)] = unit
        return unit

    def live(self, variable: Global | None, value: Any) -> Unit:
        """Returns the unit of something that each worker takes from its own program."""
        key = "live", variable.key if variable else id(value)
        return self._known.get(key) or self._make_live(self._add(Unit("", value, variable=variable), key))

    def _make_live(self, unit: Unit) -> Unit:
        value, variable = unit.value, unit.variable
        if isinstance(value, type) and (own := Global(globals_of(value.__module__), value.__qualname__)).value is value:
            variable = own
        if variable is None:
            module, name = getattr(value, "__module__", ""), getattr(value, "__qualname__", type(value).__name__)
        else:
            module, name = variable.namespace.get("__name__", ""), variable.name
        module = stable_module_name(str(module)) or getattr(variable and variable.namespace, "label", "")
        unit.variable, unit.tree = variable or Global({name: value}, name), None
        while self._live_keys.setdefault((module, name), unit.variable.key) != unit.variable.key:
            name += "'"
        unit.stored = {"kind": "live", "module": module, "name": name}
        if isinstance(value, logging.Logger):  # a worker that lacks it can use another one
            unit.stored["is_logger"] = True
        return unit

    def _origin(self, unit: Unit) -> Origin:
        """Returns the origin of a new unit. Without a variable of a module, it has that of its user."""
        if unit.variable is None or isinstance(unit.variable.namespace, Cells):
            return unit.origin
        is_changed = self.origins.defining(unit.variable).key in self.findings
        return Origin.CHANGING if is_changed else self.origins.of(unit.variable)

    def _code_unit(self, unit: Unit) -> Unit | None:
        """Adds the unit of a task, a module, a function, a class, or anything that is installed."""
        value, project = unit.value, self.project
        if isinstance(value, (TaskDefinition, WorkflowDefinition)):
            self.definitions[self._add(unit, kind="value").name] = value
            unit.stored["rows"] = ConstantTable(self, unit).signature_rows(constants.stand_in(value))
            return unit
        if isinstance(value, ModuleType):
            module = stable_module_name(value.__name__) if project.has_module(value.__name__) else value.__name__
            return self._add(unit, kind="import", module=module, path="")
        if isinstance(value, type) and project.has_class(value):
            return self._class_unit(unit)
        if project.has_function(value):
            return self._function_unit(unit)
        wrapped = inspect.getattr_static(value, "__wrapped__", None) if callable(value) else None
        if isinstance(wrapped, FunctionType) and project.has_function(inspect.unwrap(wrapped)):
            is_own = project.has_class(type(value)) and classes.is_async_function(inspect.unwrap(wrapped))
            return None if is_own else self._wrapper_unit(unit, wrapped)
        is_code = isinstance(value, type) or inspect.isroutine(value)
        if (place := next(import_places(unit, project, self.origins), None)) is not None:
            key = None if is_code else ("import", *place)
            return self._known.get(key) or self._add(unit, key, kind="import", module=place[0], path=place[1])
        return self._make_live(self._add(unit)) if isinstance(value, type) else None

    def _wrapper_unit(self, unit: Unit, wrapped: FunctionType) -> Unit:
        """Adds the unit of a function of the project under a decorator that is installed."""
        decorator, options = _CONTEXT_MANAGERS.get(getattr(unit.value, "__code__", None)), None
        if hasattr(unit.value, "cache_parameters"):
            decorator, options = functools.lru_cache, unit.value.cache_parameters()
        self._add(unit, kind="decorated", options=options)
        if getattr(unit.value, "__code__", None) is _ASYNC_CONTEXT_DECORATOR:
            context = Cells("", unit.value)["self"]
            if type(context) is contextlib._AsyncGeneratorContextManager:
                unit.stored["rows"] = ConstantTable(self, unit).rows(
                    [vars(context)[it] for it in ("func", "args", "kwds")]
                )
                decorator = unit.stored["rows"] and contextlib.asynccontextmanager
        if decorator is None:
            return self._make_live(unit)
        unit.stored["function"] = self.entry_of(wrapped, None, unit)
        unit.stored["decorator"] = self.entry_of(decorator, None, unit)
        return unit

    def _freeze(self, unit: Unit, module: sources.Module, tree: Any, variables: Namespace, closure: Cells) -> None:
        """Rewrites the tree of a unit, and thereby adds the units that it uses."""
        unit.source, unit.tree, unit.variables, unit.closure = module, tree, variables, closure
        unit.module, unit.file = str(variables.get("__name__")), unit.file or str(variables.get("__file__"))
        key = id(closure if closure or closure.cells else variables)
        if (number := self._namespace_numbers.setdefault(key, len(self.namespaces))) == len(self.namespaces):
            self.namespaces.append({"module": stable_module_name(unit.module), "names": {}})
        unit.stored |= {"namespace": number, "is_lazy": module.has_lazy_annotations}
        self._postponed.append(unit)
        if self._depth < _DEPTH_MAX:
            self._rewrite(self._postponed.pop())

    def _rewrite(self, unit: Unit) -> None:
        self._depth += 1
        try:
            unit.tree = References(self, unit).rewritten()
        except StaysLive:
            self.findings.add(id(unit.value))
        self._depth -= 1

    def _member_unit(self, unit: Unit) -> Unit | None:
        """Adds the unit of a method or an inner class of a frozen class, which needs the statement around it."""
        *path, name = unit.value.__qualname__.split(".")
        owner = attribute(sys.modules.get(unit.value.__module__), *path)
        if not isinstance(owner, type) or getattr(owner, name, None) is not unit.value:
            return None
        self.methods.named.add(name)
        entry = self.entry_of(owner, None, self._add(unit, kind="member", name=name))
        unit.stored["owner"] = entry
        return unit

    def _function_unit(self, unit: Unit) -> Unit:
        function, code = unit.value, unit.value.__code__
        if self._member_unit(unit):
            return unit
        qualname = re.sub(r"<\w+comp>\.", "", function.__qualname__)  # as from Python 3.12 on
        self._add(unit, kind="function", name=function.__name__, qualname=qualname).file = code.co_filename
        found = self.project.function_tree(function)
        if found is None or id(function) in self.findings:
            return self._make_live(unit)
        tree = copied(found[1])
        closure = Cells(f"{qualname} {unit.variable.name if unit.variable else ''}".strip(), function)
        if hasattr(tree, "decorator_list"):
            vars(tree)["first_line_"], tree.decorator_list = sources.first_line(tree), []
        if found[1] not in found[0].tree.body:
            name_defaults(tree, function, closure)
        unit.origin = min(self._origin(unit), Origin.COMPUTED) if closure else Origin.COMPUTED
        self._freeze(unit, found[0], tree, function.__globals__, closure)
        self._add_attributes(unit, {name: it for name, it in vars(function).items() if name != "__type_params__"})
        return unit

    def _add_attributes(self, unit: Unit, attributes: dict[str, Any]) -> None:
        unit.origin = Origin.COMPUTED
        unit.stored["attributes"] = {name: self.entry_of(it, None, unit, True) for name, it in attributes.items()}

    def _class_unit(self, unit: Unit) -> Unit:
        cls, project = unit.value, self.project
        generic = vars(cls).get("__pydantic_generic_metadata__") or {}
        if generic.get("origin"):
            self._add(unit, kind="generic")
            unit.stored["rows"] = ConstantTable(self, unit).rows((generic["origin"], generic["args"]))
            return unit if unit.stored["rows"] else self._make_live(unit)
        if self._member_unit(unit):
            return unit
        self._add(unit, kind="class", qualname=cls.__qualname__).origin = Origin.COMPUTED
        if id(cls) in self.findings:
            return self._make_live(unit)
        if (found := project.class_tree(cls)) is None:  # a call has made it
            source = self.origins.defining(Global(globals_of(cls.__module__), cls.__name__))
            is_plain = source.value is cls and self.origins.of(source) is Origin.LITERAL
            return unit if is_plain and self._freeze_assignment(unit, source) else self._make_live(unit)
        unit.statement = statement = classes.ClassStatement(cls, *found, project)
        is_plain_registered = statement.is_registered and not any(map(classes.has_async_methods, project.family(cls)))
        if is_plain_registered or not statement.can_be_repeated():
            return self._make_live(unit)
        closure = Cells(cls.__qualname__)
        if "<locals>" in cls.__qualname__:  # its statement has read variables of a function that has ended
            methods = classes.functions_of(cls)
            closure = Cells(cls.__qualname__, *(it for it in methods if project.has_function(it) and _is_written(it)))
            closure.update((it.__name__, it) for it in classes.mentioned_classes(cls) if it.__name__ not in closure)
        self._freeze(unit, found[0], statement.repeatable(), globals_of(cls.__module__), closure)
        self._add_attributes(unit, statement.missing_attributes())
        unit.stored["watched"] = list(statement.values)
        return unit

    def _freeze_assignment(self, unit: Unit, variable: Global) -> bool:
        """Freezes a type by the statement that has made it. Returns False if there is not exactly one."""
        statements, module = self.origins.statements(variable), self.project.source(variable.namespace)
        if module is None or id(unit.value) in self.findings or (tree := constants.type_expression(statements)) is None:
            return False
        unit.stored = {"kind": "class" if isinstance(unit.value, type) else "type"}
        self._freeze(unit, module, copied(tree), variable.namespace, Cells(""))
        return True

    def _value_unit(self, unit: Unit) -> Unit:
        value, variable, origin = unit.value, unit.variable, self._origin(unit)
        is_type, is_table = constants.is_annotation(value), constants.is_table(value)
        is_frozen = origin is Origin.LITERAL or (unit.is_needed and origin is Origin.COMPUTED)
        if variable and isinstance(variable.namespace, Cells) and isinstance(value, (list, dict, set)):
            is_frozen = False  # a list of a test, or the memory of a decorator
        if not (is_frozen or is_type or is_table or constants.holds_coroutines(value)):
            return self.live(variable, value)
        source = variable and self.origins.defining(variable)
        key = "value", source.key if source and (is_type or constants.is_atom(value)) else id(value)
        if key in self._known:
            return self._known[key]
        self._add(unit, key, kind="value").origin = min(origin, Origin.COMPUTED)
        if is_type and source and self._freeze_assignment(unit, source):
            return unit
        if (rows := ConstantTable(self, unit, source).rows(value)) is None:
            return self._make_live(unit)
        if origin is Origin.LITERAL or is_type or is_table:
            unit.stored["rows"] = rows
        else:
            unit.data = rows
        return unit

    def _add_subclasses(self) -> bool:
        """Adds the subclasses that the code may ask a class for, to be loaded in their order. Returns whether any."""
        count = len(self.units)
        for unit in [it for it in self.units if it.tree and it.statement and "__subclasses__" in self.methods.named]:
            own = filter(self.project.has_class, type.__subclasses__(unit.value))
            entries = [self.entry_of(each, None, unit) for each in own]
            for earlier, later in itertools.pairwise(entries):
                self.unit(later).stored["after"] = earlier
            if any(map(self.is_live, entries)):
                self.findings.add(id(unit.value))
        return len(self.units) > count


def _is_written(function: FunctionType) -> bool:
    """Returns whether a function is in the source, rather than made by a dataclass or for annotations."""
    return not function.__code__.co_filename.startswith("<") and function.__code__.co_name != "__annotate__"
