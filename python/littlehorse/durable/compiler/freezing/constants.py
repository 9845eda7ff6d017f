"""Writes the constants of a workflow as rows, in the form in which a run stores its own objects.

    LIMITS = [Decimal("9.99"), Tier.GOLD]     ["list", ["decimal", "9.99"], ["member", ["@", "u:4"], "GOLD"]]

The classes and functions that a constant refers to become units in turn. An object that is a service rather than data,
such as a client, has no rows, so the constant that holds it stays worker-supplied.
"""

from __future__ import annotations

import ast
import re
import typing
from contextvars import ContextVar
from dataclasses import replace
from inspect import Parameter
from types import BuiltinFunctionType, ModuleType

from littlehorse._definitions.calls import PLAIN_CALLS, WORKER_DEFAULT, CallRules, null_selects_default
from littlehorse._values.passing.annotations import plain_annotation
from littlehorse._values.passing.conditions import has_validators
from littlehorse._values.schemas.settings import stores_settings
from littlehorse.durable.analysis.variables import CODE_CLASSES, Global, is_record_class, items_of
from littlehorse.durable.compiler.freezing.classes import has_async_methods, is_async_function
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyDefinition, TaskDefinition
from littlehorse.durable.format.nodes import CHILD, TASK
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.machine import operations
from littlehorse.durable.options import task_overrides
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.instances import INSTANCE, MAPPED_MODEL, built_in_shape
from littlehorse.durable.state.shapes import BY_CLASS, NotStorable, Shape
from littlehorse.durable.state.shapes.registered import REGISTERED
from littlehorse.durable.state.table import Table
from littlehorse.worker.calling.traits import is_coroutine_function
from littlehorse.worker.task_definition import input_name

_STATEFUL_CLASSES = ("Random", "Context", "Logger", "RootLogger", "LoggerAdapter", "KeyWrapper")
"""A run can store instances of these classes, but a global with such an instance belongs to the worker."""

compiled_application: ContextVar[str | None] = ContextVar("compiled_application", default=None)
"""The application of the workflow that is being compiled."""

_HOLDING_DEPTH_MAX = 3
"""Number of levels of containers in which coroutine functions are looked for."""


def is_annotation(value: object) -> bool:
    """Returns whether a value is a type that is no class, such as a union or a type variable."""
    return type(value).__module__ in ("typing", "typing_extensions") or typing.get_origin(value) is not None


def is_atom(value: object) -> bool:
    """Returns whether a value has an immutable built-in type, for which Python may or may not share equal objects.

    The `id` of such a value must not influence the bundle, because it would differ between interpreters.
    """
    return type(value) in (type(None), bool, int, float, complex, str, bytes, tuple, frozenset)


def holds_coroutines(value: object, depth: int = _HOLDING_DEPTH_MAX) -> bool:
    """Returns whether a value is or contains a task or `async` code, which a run can await only if it is frozen."""
    if isinstance(value, DEFINITION_CLASSES) or is_async_function(value):
        return True
    if isinstance(value, type):
        return has_async_methods(value)
    if not depth:
        return False
    return any(holds_coroutines(item, depth - 1) for item in items_of(value) if type(item) not in (str, int, float))


def type_expression(statements: list[ast.stmt]) -> ast.AST | None:
    """Returns the tree that defines a type, if `statements` is a single assignment or `type` statement."""
    match statements:
        case [ast.Assign(targets=[ast.Name()], value=value) | ast.AnnAssign(value=value)]:
            return value
        case [statement] if type(statement).__name__ == "TypeAlias":
            return statement
    return None


def _is_imported(definition: AnyDefinition) -> bool:
    return bool(definition.application) and compiled_application.get() not in (None, definition.application)


def has_validated_result(definition: AnyDefinition) -> bool:
    """Returns whether the result of a callee enters the version that is being compiled, and has validators."""
    is_foreign = definition.is_external or _is_imported(definition)
    return is_foreign and has_validators(definition.signature.return_annotation)


def call_rules(definition: AnyDefinition) -> CallRules:
    """Returns the rules for calling a task or a workflow in the version that is being compiled."""
    rules = PLAIN_CALLS if stores_settings.get() else definition.call_rules
    if definition.is_external or not _is_imported(definition):
        return rules
    # The owner may have deployed other defaults than this copy has (04/E-4265).
    optional = [it.name for it in definition.signature.parameters.values() if _can_be_omitted(it, definition)]
    return replace(rules, owner_defaults=tuple(optional))


def _can_be_omitted(parameter: Parameter, definition: AnyDefinition) -> bool:
    """Returns whether a caller can leave a parameter out, so that the callee's deployed default applies.

    The parameter needs a default. For a child workflow that is not always enough, because the server may require the
    input nevertheless (03/E-1400).
    """
    if parameter.default is parameter.empty:
        return False
    if isinstance(definition, TaskDefinition) or parameter.default is None or null_selects_default(parameter):
        return True
    may_be_masked = parameter.name in definition.options.masked or hasattr(parameter.annotation, "__metadata__")
    return type(parameter.default) in (bool, int, float, str) and not may_be_masked


def _stand_in(definition: AnyDefinition) -> operations.Definition:
    """Returns the object that frozen code calls in place of a task or a workflow: its name, signature and options."""
    plain_annotations: dict[object, object] = {}

    def described(parameter: Parameter) -> tuple[object, ...]:
        annotation = plain_annotation(parameter.annotation, plain_annotations)
        fields = parameter.name, int(parameter.kind), input_name(parameter), annotation
        if parameter.name in call_rules(definition).worker_defaults:
            return *fields, WORKER_DEFAULT
        return fields if parameter.default is parameter.empty else (*fields, parameter.default)

    parameters = tuple(map(described, definition.signature.parameters.values()))
    result = definition.signature.return_annotation
    is_validated = has_validated_result(definition)
    signature = parameters, plain_annotation(result, {} if is_validated else plain_annotations, is_validated)
    names = definition.name, definition.__name__
    options = definition.overrides
    if isinstance(definition, TaskDefinition):
        is_interruptible = not definition.is_external and is_coroutine_function(definition.function)
        stand_in = operations.Definition(TASK, names, signature, is_interruptible)
        if not definition.options.retries:  # its node has no backoff, which a call with retries needs
            options = task_overrides(backoff=definition.options.backoff) | options
    else:
        stand_in = operations.Definition(CHILD, names, signature, False)
    stand_in.options = tuple(options.items())
    return stand_in


class ConstantTable(Table):
    """Writes the constant of a unit as rows. `variable` is the global that defines the constant."""

    def __init__(self, units: UnitTable, unit: Unit, variable: Global | None = None) -> None:
        super().__init__()
        self._units = units
        self._unit = unit
        namespace = variable.namespace if variable else {}
        self._siblings = {
            id(value): Global(namespace, name)
            for name, value in namespace.items()
            if value is not unit.value and not name.startswith("__")
        }
        """The other globals of that module, by the ids of their objects. Rows refer to these objects by entry."""

    def rows(self, value: object) -> ConstantRows | None:
        """Returns the rows of a list whose only item is the value, or None if the value cannot be stored."""
        heap = Heap(self)
        rows = heap.write_all([value])
        return None if heap.lost else [rows[number] for number in sorted(rows)]

    def signature_rows(self, definition: AnyDefinition) -> ConstantRows:
        """Returns the rows that stand for a task or a workflow. A default that cannot be stored is left out."""
        stand_in = _stand_in(definition)
        rows = self.rows(stand_in)
        if rows is not None:
            return rows
        stand_in.parameters = tuple(
            # The fifth item of a parameter is its default.
            parameter[:4] if self.rows(parameter) is None else parameter
            for parameter in stand_in.parameters
        )
        return self.rows(stand_in) or []

    def own_name(self, value: object) -> str | None:
        """Returns the entry by which rows refer to an object, or None if the object is stored by value.

        Code has an entry. So has the object of another global of the same module, which thereby keeps its identity,
        unless it is an atom or a compiled pattern.
        """
        is_builtin = isinstance(value, BuiltinFunctionType) and isinstance(value.__self__, (ModuleType, type(None)))
        is_special_form = is_annotation(value) and not typing.get_origin(value)
        if value is self._unit.value:
            if is_special_form:
                raise NotStorable("a type variable")
            return None
        is_wrapper = callable(value) and "__wrapped__" in getattr(value, "__dict__", ())
        is_sibling = id(value) in self._siblings and not (is_atom(value) or isinstance(value, re.Pattern))
        if isinstance(value, CODE_CLASSES) or is_builtin or is_special_form or is_wrapper or is_sibling:
            return self._units.entry_of(value, self._siblings.get(id(value)), self._unit, is_needed=True)
        return None

    def shape_of(self, cls: type) -> Shape:
        """Returns how instances of a class are stored. Raises NotStorable if they are not data, like a client."""
        shape = super().shape_of(cls)
        if shape in (REGISTERED, MAPPED_MODEL):  # a registration must not change the digest of a version
            shape = built_in_shape(cls)
        if cls in (set, frozenset):  # their order differs between processes
            return shape._replace(parts=lambda items: sorted(items, key=repr))
        if shape is INSTANCE and cls not in BY_CLASS and cls is not operations.Definition:
            self.name_of(cls)  # freezes the class, so that its methods are known
            if not self._is_frozen_with_instances(cls):
                raise NotStorable(cls.__name__)
        if cls.__name__ in _STATEFUL_CLASSES:
            raise NotStorable(cls.__name__)
        return shape

    def _is_frozen_with_instances(self, cls: type) -> bool:
        constant = self._unit.value
        is_data = is_record_class(cls) or cls.__module__.startswith(("pydantic.", "ipaddress"))
        is_decorator = type(constant) is cls and "__wrapped__" in getattr(constant, "__dict__", ())
        return is_data or is_decorator or self._units.has_methods(cls)
