"""Writes the constants of a workflow as rows, in the form in which a run stores its own objects."""

from __future__ import annotations

import ast
import functools
import re
import typing
from collections.abc import Collection
from types import BuiltinFunctionType, FunctionType, MappingProxyType, ModuleType
from typing import TYPE_CHECKING, Any

from littlehorse.durable.compiler.freezing.classes import has_async_methods, is_async_function
from littlehorse.durable.compiler.freezing.origins import Global, is_record_class
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.machine.operations import CHILD, TASK, Definition
from littlehorse.durable.options import task_overrides
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.shapes import BY_CLASS, NotStorable, Shape
from littlehorse.durable.state.table import Table
from littlehorse.values.passing.annotations import plain_annotation
from littlehorse.worker.calling.task_function import is_coroutine_function
from littlehorse.worker.task_definition import input_name

if TYPE_CHECKING:
    from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit

_CODE = (type, FunctionType, ModuleType, TaskDefinition, WorkflowDefinition)


def is_annotation(value: Any) -> bool:
    """Returns whether a value is a type that is no class, such as a union or a type variable."""
    return type(value).__module__ in ("typing", "typing_extensions") or typing.get_origin(value) is not None


def is_atom(value: Any) -> bool:
    """Returns whether it depends on the interpreter if equal values of this kind are the same object."""
    return type(value) in (type(None), bool, int, float, complex, str, bytes, tuple, frozenset)


def is_table(value: Any) -> bool:
    """Returns whether a value has nothing but code, so that it is frozen however it was filled."""
    items = _items(value)
    return bool(items) and all(isinstance(each, _CODE) for each in items)


def holds_coroutines(value: Any, depth: int = 3) -> bool:
    """Returns whether a value has tasks or `async` functions, which a run can await only if it is frozen."""
    if isinstance(value, (TaskDefinition, WorkflowDefinition)) or is_async_function(value):
        return True
    return (
        has_async_methods(value)
        if isinstance(value, type)
        else depth > 0
        and any(holds_coroutines(each, depth - 1) for each in _items(value) if type(each) not in (str, int, float))
    )


def _items(value: Any) -> Collection[Any]:
    cls = type(value)
    if cls is functools.partial:
        return [value.func, *value.args, *value.keywords.values()]
    if issubclass(cls, (dict, MappingProxyType)):
        return list(value.values())
    return value if issubclass(cls, (list, tuple)) else vars(value).values() if _is_record(value) else ()


def _is_record(value: Any) -> bool:
    return is_record_class(type(value)) and hasattr(value, "__dict__")


def type_expression(statements: list[ast.stmt]) -> ast.AST | None:
    """Returns the tree that makes a type, if these statements are one assignment or `type` statement."""
    match statements:
        case [ast.Assign(targets=[ast.Name()], value=value) | ast.AnnAssign(value=value)]:
            return value
        case [statement] if type(statement).__name__ == "TypeAlias":
            return statement
    return None


def stand_in(definition: TaskDefinition[..., Any] | WorkflowDefinition[..., Any]) -> Definition:
    """Returns what frozen code calls in place of a task or a workflow."""
    known: dict[Any, Any] = {}
    parameters = tuple(
        (
            it.name,
            int(it.kind),
            input_name(it),
            plain_annotation(it.annotation, known),
            *([] if it.default is it.empty else [it.default]),
        )
        for it in definition.signature.parameters.values()
    )
    is_task = isinstance(definition, TaskDefinition)
    is_interruptible = (
        isinstance(definition, TaskDefinition)
        and not definition.is_external
        and is_coroutine_function(definition.function)
    )
    signature = parameters, plain_annotation(definition.signature.return_annotation, known)
    found = Definition(TASK if is_task else CHILD, (definition.name, definition.__name__), signature, is_interruptible)
    # A node without retries has no backoff, which a call with retries needs.
    needs_backoff = isinstance(definition, TaskDefinition) and not definition.options.retries
    backoff = task_overrides(backoff=definition.options.backoff) if needs_backoff else {}  # type: ignore[union-attr]
    found.options = tuple((backoff | definition.overrides).items())
    return found


class ConstantTable(Table):
    """Has the classes and functions frozen that a constant refers to."""

    def __init__(self, freezer: Freezer, unit: Unit, variable: Global | None = None) -> None:
        super().__init__()
        self._freezer, self._unit = freezer, unit
        namespace = variable.namespace if variable else {}
        self._siblings = {
            id(it): Global(namespace, name)
            for name, it in namespace.items()
            if it is not unit.value and name[:2] != "__"
        }

    def rows(self, value: Any) -> list[Any] | None:
        """Returns the rows of a list with the value; None if it is no data."""
        heap = Heap(self)
        rows = heap.write_all([value])
        return None if heap.lost else [rows[number] for number in sorted(rows)]

    def signature_rows(self, definition: Definition) -> list[Any]:
        """Returns the rows of a stand-in. A default that is no data is left to the function."""
        rows = self.rows(definition)
        if rows is None:
            definition.parameters = tuple(
                each[:4] if self.rows(each) is None else each for each in definition.parameters
            )
        return rows or self.rows(definition) or []

    def own_name(self, value: Any) -> str | None:
        """Returns the entry of code, or of another constant of the same module."""
        is_builtin = isinstance(value, BuiltinFunctionType) and isinstance(value.__self__, (ModuleType, type(None)))
        is_special = is_annotation(value) and not typing.get_origin(value)
        is_wrapper = callable(value) and "__wrapped__" in getattr(value, "__dict__", ())
        is_sibling = id(value) in self._siblings and not (is_atom(value) or isinstance(value, re.Pattern))
        if value is self._unit.value and is_special:
            raise NotStorable("a type variable")
        if value is not self._unit.value and (
            isinstance(value, _CODE) or is_builtin or is_special or is_wrapper or is_sibling
        ):
            return self._freezer.entry_of(value, self._siblings.get(id(value)), self._unit, True)
        return None

    def shape_of(self, cls: type) -> Shape:
        """Returns the stored form, unless the instances are services rather than data."""
        shape = super().shape_of(cls)
        if cls in (set, frozenset):  # their order differs between processes
            return shape._replace(parts=lambda items: sorted(items, key=repr))
        if cls not in BY_CLASS and cls is not Definition and shape is INSTANCE:
            is_data = is_record_class(cls) or cls.__module__.startswith(("pydantic.", "ipaddress"))
            self.name_of(cls)
            is_decorator = type(self._unit.value) is cls and "__wrapped__" in getattr(self._unit.value, "__dict__", ())
            if not (is_data or is_decorator or self._freezer.has_methods(cls)):
                raise NotStorable(cls.__name__)
        if cls.__name__ in ("Random", "Context", "Logger", "RootLogger", "LoggerAdapter", "KeyWrapper"):
            raise NotStorable(cls.__name__)
        return shape
