"""Decides for each object that a workflow reaches which kind of unit it gets.

`entry_of` is the entry point, and it is recursive. For a function or a class, it rewrites the definition
(`references.py`), which calls `entry_of` for each global name in it. For a constant, it writes rows (`constants.py`),
which calls `entry_of` for each class and function in it. The units are numbered in the order of these calls, which is
therefore part of the digest.

The first row that applies to an object decides what it becomes:

| Object | Unit |
|---|---|
| a global that is a service | `_service_entry` |
| an object of `machine/` | none, since it has an entry such as `rt:Task` |
| a variable in a `global` or `nonlocal` statement | worker-supplied |
| a task or a workflow | a value with its signature |
| a module | an import |
| a class or a function of the project | its definition: `_class_unit`, `_function_unit` |
| a function of the project inside a library's decorator | `_decorated_unit` |
| anything else that a worker can import | an import |
| other data | a constant: `_value_unit` |

A unit is added to the table before its content is frozen, so that a cycle of references ends at the known unit. If the
content then cannot be frozen, the unit becomes worker-supplied. A *user* is the unit that refers to an object.

Some findings invalidate units that already exist, such as a class that turns out to need the worker's program. They are
recorded as *revisions*, and freezing starts again with them. The *origin* of a unit says whether its value is a
literal, was computed at import, or may change. A *policy* is the options of a library's decorator (`decorators.py`).
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import functools
import inspect
import itertools
import re
import sys
from collections.abc import Callable, Mapping
from types import CodeType, FunctionType, ModuleType
from typing import NamedTuple

from littlehorse._text.class_names import stable_module_name
from littlehorse._values.schemas.settings import stores_settings
from littlehorse.durable.analysis.origins import Origin
from littlehorse.durable.analysis.sources import Module, Namespace, Project, attribute, globals_of
from littlehorse.durable.analysis.trees import copied
from littlehorse.durable.analysis.variables import Global, is_table
from littlehorse.durable.compiler.freezing import classes, constants, decorators
from littlehorse.durable.compiler.freezing.constants import ConstantTable
from littlehorse.durable.compiler.freezing.lookup import CannotFreeze, Use
from littlehorse.durable.compiler.freezing.methods import Methods
from littlehorse.durable.compiler.freezing.references import References
from littlehorse.durable.compiler.freezing.review import review
from littlehorse.durable.compiler.freezing.settings.closures import trace_closure
from littlehorse.durable.compiler.freezing.settings.services import code_to_freeze, find_services
from littlehorse.durable.compiler.freezing.settings.stored import path_of_wrapper
from littlehorse.durable.compiler.freezing.shared_packages import shared_package_of
from littlehorse.durable.compiler.freezing.unit_table import Revisions, UnitTable
from littlehorse.durable.compiler.freezing.units import (
    Cells,
    Unit,
    import_paths,
    lasting_key,
    name_defaults,
    renew_defaults,
)
from littlehorse.durable.compiler.syntax.substitutes import substitute
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.format.units import (
    ClassUnit,
    DecoratedUnit,
    Entry,
    FunctionUnit,
    GenericUnit,
    ImportUnit,
    MemberUnit,
    StoredNamespace,
    TypeUnit,
    ValueUnit,
)
from littlehorse.durable.policies import Policy, package_of, policy_of_wrapper
from littlehorse.durable.refusal import Location
from littlehorse.durable.state.table import runtime_name

_DEPTH_MAX = 8
"""Maximum depth of the recursion through definitions. Deeper ones are postponed, so that the stack suffices."""

_CONTEXT_MANAGERS: dict[CodeType | None, object] = {
    decorator(iter).__code__: decorator  # type: ignore[arg-type]
    for decorator in (contextlib.contextmanager, contextlib.asynccontextmanager)
}
"""`contextmanager` and `asynccontextmanager`, by the code objects of the wrappers that they return."""
_ASYNC_CONTEXT_DECORATOR = contextlib.AsyncContextDecorator()(asyncio.sleep).__code__
"""The code object of the wrapper that an async context manager puts around a coroutine function.

From Python 3.15 on, other kinds of functions get other wrappers.
"""


class _LibraryPart(NamedTuple):
    """A rewritten definition of `library/`. All workflows share it, but each gives its `uses` other entries."""

    tree: ast.AST
    uses: list[Use]
    methods: Methods


_library_parts: dict[object, _LibraryPart] = {}
"""The rewritten definitions by their functions and classes. They are most of a typical bundle, so they are cached."""


class Freezer(UnitTable):
    """Collects the units of a function. If `revisions` has grown after `finish`, another Freezer must begin again."""

    def __init__(self, function: Callable[..., object], project: Project, revisions: Revisions) -> None:
        super().__init__(project, revisions)
        has_call_with_binding = hasattr(function, "__wrapped__") and not stores_settings.get()
        self._below_decorators = inspect.unwrap(function) if has_call_with_binding else None
        self.packages: set[str] = set()
        """The installed packages that the workflow uses."""
        self._namespace_numbers: dict[int, int] = {}
        self._postponed: list[Unit] = []
        self._depth = 0
        self.entry = self.entry_of(function, None, None)
        """The entry of what a run calls: the workflow function, or the wrapper of its outermost decorator."""
        self.main = self.unit(self.entry_of(inspect.unwrap(function), None, None))
        """The unit of the workflow function inside all decorators."""

    def finish(self) -> None:
        """Rewrites the definitions that were left for later, and reviews the units."""
        while self._postponed or self.methods.freeze_named() or self._add_subclasses():
            if self._postponed:
                self._rewrite(self._postponed.pop())
        self.methods.finish(unit.value for unit in self.units)
        self.packages = review(self)
        if self.revisions.supplies_services:
            self.revisions.services.update(find_services(self))

    def entry_of(
        self, value: object, variable: Global | None, user: Unit | None, is_needed: bool = False, line: int = 0
    ) -> Entry:
        """Returns the entry of an object, and adds its unit if it is new. `UnitTable` describes the parameters."""
        replacement = substitute(value)
        if replacement is not value:
            value = replacement
            variable = None
        entry = self._service_entry(variable) if variable and self.revisions.services else None
        entry = entry or runtime_name(value)
        if entry is None:
            unit = self._unit_of(value, variable, user, is_needed, line)
            unit.is_needed |= is_needed
            entry = unit.entry
        if user is not None:
            user.uses.add(entry)
        return entry

    def _unit_of(self, value: object, variable: Global | None, user: Unit | None, is_needed: bool, line: int) -> Unit:
        """Returns the unit of an object. A variable that functions assign is worker-supplied, whatever it holds."""
        if variable is not None and self._is_rebound(variable, user):
            unit = self.worker_supplied(variable, value)
            assert unit.stored["kind"] == "live"
            unit.stored["is_rebound"] = True
            return unit
        if id(value) in self._known:
            return self._known[id(value)]
        if package := shared_package_of(value, self.project):
            self.revisions.shared_packages.add(package)
        unit = Unit(value, variable=variable, is_needed=is_needed)
        if user is not None:
            unit.origin = Origin.LITERAL if _is_literal_in_closure(value, variable, user) else user.origin
            if line and not user.is_library:
                unit.callers = (*user.callers, Location(user.file, line))
        return self._code_unit(unit) or self._value_unit(unit)

    def _service_entry(self, variable: Global) -> Entry | None:
        """Returns the entry of a global that is a service (`settings/services.py`), or None for any other global.

        A service gets two units: the worker-supplied variable, and a constant with the frozen code by name. The entry
        is that of the constant, or that of the variable if no code can be frozen.
        """
        service = self.origins.defining(variable)
        if lasting_key(service) not in self.revisions.services:
            return None
        key = "service", lasting_key(service)
        if key not in self._known:
            unit = self._add(Unit(service.value, variable=service, is_needed=True), key)
            original = self.worker_supplied(service, service.value)
            code = code_to_freeze(service, self)
            frozen = {
                name: code[name] for name in code if not self.is_worker_supplied(self.entry_of(code[name], None, unit))
            }
            rows = ConstantTable(self, unit).rows(frozen)
            assert rows is not None
            unit.stored = ValueUnit(kind="value", rows=rows, service=original.entry, name=service.name)
            awaited = [name for name, held in frozen.items() if constants.holds_coroutines(held)]
            self.service_code["{module}.{name}".format_map(original.stored)] = awaited
            if not frozen:
                self._known[key] = original
        return self._known[key].entry

    def _is_rebound(self, variable: Global, user: Unit | None) -> bool:
        """Returns whether a `global` or `nonlocal` statement in the module names a variable."""
        is_cell = isinstance(variable.namespace, Cells)
        module = user.source if is_cell and user else self.project.source(variable.namespace)
        if module is None:
            return False
        return variable.name in (module.nonlocal_names if is_cell else module.global_names)

    def _origin(self, unit: Unit) -> Origin:
        """Returns the origin of a new unit. An object that no module variable holds inherits that of its user."""
        if unit.variable is None:
            return unit.origin
        key = self.origins.defining(unit.variable).key
        if key in self.revisions.settings:
            return Origin.CHANGING
        if isinstance(unit.variable.namespace, Cells):
            return unit.origin
        if key in self.revisions.changing_variables:
            return Origin.CHANGING
        return self.origins.of(unit.variable)

    def _code_unit(self, unit: Unit) -> Unit | None:
        """Adds the unit of a task, a module, a function, a class or an installed object. Returns None for data."""
        value = unit.value
        if isinstance(value, DEFINITION_CLASSES):
            self.definitions[self._add(unit).entry] = value
            unit.stored = ValueUnit(kind="value", rows=ConstantTable(self, unit).signature_rows(value))
            return unit
        if isinstance(value, ModuleType):
            name = stable_module_name(value.__name__) if self.project.has_module(value.__name__) else value.__name__
            unit.stored = ImportUnit(kind="import", module=name, path="")
            return self._add(unit)
        if isinstance(value, type) and self.project.has_class(value):
            return self._class_unit(unit, value)
        if self.project.has_function(value):
            return self._function_unit(unit, value)
        wrapped = inspect.getattr_static(value, "__wrapped__", None) if callable(value) else None
        if isinstance(wrapped, FunctionType) and self.project.has_function(inspect.unwrap(wrapped)):
            if self.project.has_class(type(value)) and classes.is_async_function(inspect.unwrap(wrapped)):
                return None  # an instance of a decorator class is frozen as a constant
            return self._decorated_unit(unit, wrapped)
        return self._import_unit(unit)

    def _import_unit(self, unit: Unit) -> Unit | None:
        """Adds the unit of an object that a worker can import. A class without an import path is worker-supplied."""
        place = next(import_paths(unit, self.project, self.origins), None)
        if place is None:
            return self._make_worker_supplied(self._add(unit)) if isinstance(unit.value, type) else None
        is_code = isinstance(unit.value, type) or inspect.isroutine(unit.value)
        key = None if is_code else ("import", *place)
        if key in self._known:
            return self._known[key]
        unit.stored = ImportUnit(kind="import", module=place[0], path=place[1])
        return self._add(unit, key)

    def _decorated_unit(self, unit: Unit, wrapped: FunctionType) -> Unit:
        """Adds the unit of a project's function that a decorator of an installed package has wrapped.

        A worker applies the decorator again if it is `lru_cache`, a context manager, or replaced by
        `library/decorators`. With any other decorator, the function is worker-supplied.
        """
        wrapper = unit.value
        stored = DecoratedUnit(kind="decorated", options=None, function="", decorator="")
        unit.stored = stored
        self._add(unit)
        policy = self._policy_of(wrapper)
        if policy is not None:
            return self._replace_wrapper(unit, wrapped, policy)
        decorator = _CONTEXT_MANAGERS.get(getattr(wrapper, "__code__", None))
        if hasattr(wrapper, "cache_parameters"):
            decorator = functools.lru_cache
            stored["options"] = wrapper.cache_parameters()
        if isinstance(wrapper, FunctionType) and wrapper.__code__ is _ASYNC_CONTEXT_DECORATOR:
            context = Cells("", wrapper)["self"]
            if type(context) is contextlib._AsyncGeneratorContextManager:
                rows = ConstantTable(self, unit).rows([vars(context)[name] for name in ("func", "args", "kwds")])
                if rows is None:
                    return self._make_worker_supplied(unit)
                stored["rows"] = rows
                decorator = contextlib.asynccontextmanager
        if decorator is None:
            return self._make_worker_supplied(unit)
        stored["function"] = self.entry_of(wrapped, None, unit)
        stored["decorator"] = self.entry_of(decorator, None, unit)
        return unit

    def _policy_of(self, wrapper: object) -> Policy | None:
        """Returns the policy of a wrapper that `library/decorators` replaces."""
        policy = policy_of_wrapper(wrapper)
        return policy if policy and not self.project.has_module(package_of(wrapper)) else None

    def _replace_wrapper(self, unit: Unit, wrapped: FunctionType, policy: Policy) -> Unit:
        """Stores a decorated function as its policy and the inner function, unless either cannot be frozen."""
        package = package_of(unit.value)
        self.revisions.reads_annotations |= package == "pydantic"
        decorate = decorators.add_replacement(package, self, unit).decorate
        innermost = inspect.unwrap(wrapped)
        place = path_of_wrapper(unit, innermost, self)
        decorator = self.policy_entry(decorators.bind_policy(decorate, policy, place), innermost.__globals__, unit)
        if decorator is None:
            return self._make_worker_supplied(unit)
        function = self.entry_of(wrapped, None, unit)
        if self.is_worker_supplied(function):
            return self._make_worker_supplied(unit)
        unit.stored = DecoratedUnit(kind="decorated", options=None, function=function, decorator=decorator)
        return unit

    def policy_entry(self, policy: object, variables: Namespace, user: Unit) -> Entry | None:
        """Adds a computed constant with a policy. `UnitTable` describes the parameters."""
        unit = self._add(Unit(policy, callers=user.callers), ("policy", len(self.units)))
        unit.data = decorators.PolicyTable(self, unit, Global(variables, "")).rows(policy)
        if unit.data is None:
            self._make_worker_supplied(unit)
            return None
        self.policies.append(unit)
        user.uses.add(unit.entry)
        return unit.entry

    def _add_as_member(self, unit: Unit, member: FunctionType | type) -> bool:
        """Adds a method or an inner class as a member of its class. Returns False if it belongs to no class."""
        *path, name = member.__qualname__.split(".")
        owner = attribute(sys.modules.get(member.__module__), *path)
        if not isinstance(owner, type) or getattr(owner, name, None) is not member:
            return False
        self.methods.named.add(name)
        unit.stored = stored = MemberUnit(kind="member", name=name, owner="")
        stored["owner"] = self.entry_of(owner, None, self._add(unit))
        return True

    def _function_unit(self, unit: Unit, function: FunctionType) -> Unit:
        if self._add_as_member(unit, function):
            return unit
        self._add(unit)
        unit.file = function.__code__.co_filename
        source = self.project.function_source(function)
        if source is None or id(function) in self.revisions.worker_supplied_ids:
            return self._make_worker_supplied(unit)
        qualname = re.sub(r"<\w+comp>\.", "", function.__qualname__)  # as from Python 3.12 on
        closure = Cells(f"{qualname} {unit.variable.name if unit.variable else ''}".strip(), function)
        if function in _library_parts:
            tree: ast.AST = _library_parts[function].tree
        else:
            tree = definition = copied(source.tree)
            if not isinstance(definition, ast.Lambda):
                definition.decorator_list = []  # their results are units of their own
            if source.tree not in source.module.tree.body:
                name_defaults(definition, function, closure)
            elif function is self._below_decorators and isinstance(definition, ast.AsyncFunctionDef):
                renew_defaults(definition, function, closure)
        if closure:
            trace_closure(closure, unit, function, self)
        unit.origin = min(self._origin(unit), Origin.COMPUTED) if closure else Origin.COMPUTED
        self._locate(unit, source.module, function.__globals__, closure)
        unit.stored = stored = FunctionUnit(
            kind="function",
            name=function.__name__,
            qualname=qualname,
            namespace=unit.namespace,
            is_lazy=source.module.has_lazy_annotations,
            attributes={},
            tree={},
        )
        self._freeze(unit, tree)
        attributes = {name: value for name, value in vars(function).items() if name != "__type_params__"}
        # `functools.wraps` has copied these attributes from tenacity's wrapper, which the frozen code replaces.
        if "retry_with" in attributes and self._policy_of(inspect.unwrap(function, stop=self._policy_of)):
            attributes = {name: attributes[name] for name in attributes if name not in decorators.WRAPPER_ATTRIBUTES}
        stored["attributes"] = self._attribute_entries(unit, attributes)
        return unit

    def _attribute_entries(self, unit: Unit, attributes: Mapping[str, object]) -> dict[str, Entry]:
        unit.origin = Origin.COMPUTED
        return {name: self.entry_of(value, None, unit, is_needed=True) for name, value in attributes.items()}

    def _class_unit(self, unit: Unit, cls: type) -> Unit:
        """Adds the unit of a project's class, which is worker-supplied unless its statement can be executed again."""
        generic = vars(cls).get("__pydantic_generic_metadata__") or {}
        if generic.get("origin"):
            return self._generic_unit(unit, generic["origin"], generic["args"])
        if self._add_as_member(unit, cls):
            return unit
        self._add(unit)
        unit.origin = Origin.COMPUTED
        if id(cls) in self.revisions.worker_supplied_ids:
            return self._make_worker_supplied(unit)
        source = self.project.class_source(cls)
        if source is None:  # a call has made it
            variable = self.origins.defining(Global(globals_of(cls.__module__), cls.__name__))
            is_literal = variable.value is cls and self.origins.of(variable) is Origin.LITERAL
            return unit if is_literal and self._freeze_assignment(unit, variable) else self._make_worker_supplied(unit)
        unit.statement = statement = classes.ClassStatement(cls, source, self.project)
        is_better_worker_supplied = statement.is_registered and not any(
            map(classes.has_async_methods, self.project.family(cls))
        )
        if is_better_worker_supplied or not statement.can_be_repeated():
            return self._make_worker_supplied(unit)
        self._locate(unit, source.module, globals_of(cls.__module__), self._closure_of_class(cls))
        unit.stored = stored = ClassUnit(
            kind="class",
            qualname=cls.__qualname__,
            namespace=unit.namespace,
            is_lazy=source.module.has_lazy_annotations,
            attributes={},
            watched=list(statement.values),
            tree={},
        )
        self._freeze(unit, _library_parts[cls].tree if cls in _library_parts else statement.repeatable())
        stored["attributes"] = self._attribute_entries(unit, statement.missing_attributes())
        return unit

    def _generic_unit(self, unit: Unit, origin: type, arguments: tuple[object, ...]) -> Unit:
        unit.stored = stored = GenericUnit(kind="generic", rows=[])
        stored["rows"] = ConstantTable(self, self._add(unit)).rows((origin, arguments)) or []
        return unit if stored["rows"] else self._make_worker_supplied(unit)

    def _closure_of_class(self, cls: type) -> Cells:
        """Returns the variables that the statement of a local class has read in a function that has ended."""
        if "<locals>" not in cls.__qualname__:
            return Cells(cls.__qualname__)
        methods = [method for method in classes.functions_of(cls) if self.project.has_function(method)]
        closure = Cells(cls.__qualname__, *filter(_is_written, methods))
        closure.update(
            (other.__name__, other) for other in classes.mentioned_classes(cls) if other.__name__ not in closure
        )
        return closure

    def _freeze_assignment(self, unit: Unit, variable: Global) -> bool:
        """Freezes a type as the assignment that has created it. Returns False unless there is exactly one."""
        module = self.project.source(variable.namespace)
        tree = constants.type_expression(self.origins.statements(variable))
        if module is None or tree is None or id(unit.value) in self.revisions.worker_supplied_ids:
            return False
        self._locate(unit, module, variable.namespace, Cells(""))
        is_lazy = module.has_lazy_annotations
        if isinstance(unit.value, type):
            unit.stored = ClassUnit(kind="class", namespace=unit.namespace, is_lazy=is_lazy, tree={})
        else:
            unit.stored = TypeUnit(kind="type", namespace=unit.namespace, is_lazy=is_lazy, tree={})
        self._freeze(unit, copied(tree))
        return True

    def _value_unit(self, unit: Unit) -> Unit:
        """Adds the unit of a value that is not code. It is worker-supplied unless it is a storable constant.

        The rows of a literal become part of the code. Those of a computed constant go into the bundle's `data`.
        """
        value = unit.value
        origin = self._origin(unit)
        is_type = constants.is_annotation(value)
        is_code = is_type or is_table(value)
        if not (_is_constant(unit, origin) or is_code or constants.holds_coroutines(value)):
            return self.worker_supplied(unit.variable, value)
        source = unit.variable and self.origins.defining(unit.variable)
        # Unrelated variables may hold the same number, text or annotation object, so these get a unit per variable.
        is_known_by_variable = is_type or constants.is_atom(value)
        key = "value", source.key if source and is_known_by_variable else id(value)
        if key in self._known:
            return self._known[key]
        self._add(unit, key)
        unit.origin = min(origin, Origin.COMPUTED)
        if is_type and source and self._freeze_assignment(unit, source):
            return unit
        rows = ConstantTable(self, unit, source).rows(value)
        if rows is None:
            return self._make_worker_supplied(unit)
        if origin is Origin.LITERAL or is_code:
            unit.stored = ValueUnit(kind="value", rows=rows)
        else:
            unit.data = rows
        return unit

    def _locate(self, unit: Unit, module: Module, variables: Namespace, closure: Cells) -> None:
        """Gives a definition its source and its globals. Definitions without a closure share those of their module."""
        unit.source = module
        unit.variables = variables
        unit.closure = closure
        unit.module = str(variables.get("__name__"))
        unit.file = unit.file or str(variables.get("__file__"))
        key = id(closure if closure or closure.cells else variables)
        if key not in self._namespace_numbers:
            self._namespace_numbers[key] = len(self.namespaces)
            self.namespaces.append(StoredNamespace(module=stable_module_name(unit.module), names={}))
        unit.namespace = self._namespace_numbers[key]

    def _freeze(self, unit: Unit, tree: ast.AST) -> None:
        """Rewrites the tree of a unit, now or later, and thereby adds the units that it uses."""
        unit.tree = tree
        if self._depth < _DEPTH_MAX:
            self._rewrite(unit)
        else:
            self._postponed.append(unit)

    def _rewrite(self, unit: Unit) -> None:
        assert unit.tree is not None
        self._depth += 1
        try:
            if unit.is_library and not unit.closure:
                unit.tree = self._library_tree(unit, unit.tree)
            else:
                unit.tree = References(self, unit, self.methods).rewritten(unit.tree)
        except CannotFreeze:
            self.revisions.worker_supplied_ids.add(id(unit.value))
        self._depth -= 1

    def _library_tree(self, unit: Unit, tree: ast.AST) -> ast.AST:
        """Returns the rewritten tree of a part of `library/`, and adds the units that it uses, even if it is cached."""
        part = _library_parts.get(unit.value)
        if part is None:
            methods = Methods()
            references = References(self, unit, methods)
            part = _LibraryPart(references.rewritten(tree), references.uses, methods)
            _library_parts[unit.value] = part
        else:
            for use in part.uses:
                value = use.value if use.variable is None else use.variable.value
                entry = self.entry_of(value, use.variable, unit, use.is_needed, use.line)
                if use.name is not None:
                    self.bind(unit, use.name, entry)
        self.methods.add_mentions(part.methods)
        return part.tree

    def _add_subclasses(self) -> bool:
        """Adds the subclasses of all frozen classes if the code uses `__subclasses__`. Returns whether it added any.

        Each subclass records its predecessor, so that a worker loads them in their original order.
        """
        if "__subclasses__" not in self.methods.named:
            return False
        count = len(self.units)
        for unit in [unit for unit in self.units if unit.tree and unit.statement]:
            assert isinstance(unit.value, type)
            subclasses: list[type] = type.__subclasses__(unit.value)
            entries = [self.entry_of(cls, None, unit) for cls in subclasses if self.project.has_class(cls)]
            for earlier, later in itertools.pairwise(entries):
                self.unit(later).stored["after"] = earlier
            if any(map(self.is_worker_supplied, entries)):
                self.revisions.worker_supplied_ids.add(id(unit.value))
        return len(self.units) > count


def _is_literal_in_closure(value: object, variable: Global | None, user: Unit) -> bool:
    """Returns whether a closure's variable has a value that its module assigns to the same name as a literal."""
    if variable is None or not isinstance(variable.namespace, Cells) or user.source is None:
        return False
    return constants.is_atom(value) and (variable.name, repr(value)) in user.source.literals


def _is_constant(unit: Unit, origin: Origin) -> bool:
    """Returns whether a value is frozen: a literal always is, and a computed value if a coroutine reads it."""
    is_in_closure = unit.variable is not None and isinstance(unit.variable.namespace, Cells)
    # A container in a closure is usually filled later, like the list of a test or the cache of a decorator.
    if is_in_closure and isinstance(unit.value, (list, dict, set)):
        return False
    return origin is Origin.LITERAL or (unit.is_needed and origin is Origin.COMPUTED)


def _is_written(function: FunctionType) -> bool:
    """Returns whether a function is in the source, rather than made by a dataclass or for annotations."""
    return not function.__code__.co_filename.startswith("<") and function.__code__.co_name != "__annotate__"
