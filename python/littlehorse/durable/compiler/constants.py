"""Writes the constants of a workflow as rows, in the form in which a run stores its own objects."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import re
import typing
from collections.abc import Mapping
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from littlehorse.durable.compiler.origins import Global, defining
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.machine.operations import CHILD, TASK, Definition
from littlehorse.durable.options import task_overrides
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.shapes import BY_CLASS, NotStorable, Shape
from littlehorse.durable.state.table import Table
from littlehorse.worker.calling.task_function import is_coroutine_function
from littlehorse.worker.task_definition import input_name

if TYPE_CHECKING:
    from littlehorse.durable.compiler.freezing import Freezer, Unit

_CODE = (type, FunctionType, ModuleType, TaskDefinition, WorkflowDefinition)


def holds_code(value: Any) -> bool:
    """Returns whether a value is a table of functions or tasks, which must be frozen however it was filled."""
    if isinstance(value, functools.partial):
        return isinstance(value.func, (FunctionType, TaskDefinition, WorkflowDefinition))
    items = value.values() if isinstance(value, dict) else value if isinstance(value, (list, tuple)) else ()
    return any(isinstance(it, (FunctionType, TaskDefinition, WorkflowDefinition)) for it in items)


def _plain(annotation: Any) -> Any:
    """Returns an annotation without what conversions ignore, which may not be storable."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated:
        return _plain(arguments[0])
    if isinstance(annotation, typing.NewType):
        return _plain(annotation.__supertype__)
    if type(annotation).__name__ == "TypeAliasType":
        return _plain(annotation.__value__)
    if origin is None or origin is typing.Literal or not arguments:
        return Any if annotation is inspect.Signature.empty else annotation
    plain = tuple(map(_plain, arguments))
    return typing.Union[plain] if origin is typing.Union or origin is type(int | str) else origin[plain]  # noqa: UP007


def stand_in(definition: TaskDefinition[..., Any] | WorkflowDefinition[..., Any]) -> Definition:
    """Returns what frozen code calls in place of a task or a workflow."""
    parameters = tuple(
        (
            it.name,
            int(it.kind),
            input_name(it),
            _plain(it.annotation),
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
    signature = parameters, _plain(definition.signature.return_annotation)
    found = Definition(TASK if is_task else CHILD, (definition.name, definition.__name__), signature, is_interruptible)
    # A node without retries has no backoff, which a call with retries needs.
    needs_backoff = isinstance(definition, TaskDefinition) and not definition.options.retries
    backoff = task_overrides(backoff=definition.options.backoff) if needs_backoff else {}  # type: ignore[union-attr]
    found.options = tuple((backoff | definition.overrides).items())
    return found


class ConstantTable(Table):
    """Has the classes and functions frozen that a constant refers to."""

    def __init__(self, freezer: Freezer, unit: Unit, variable: Global | None) -> None:
        super().__init__()
        self._freezer, self._unit = freezer, unit
        namespace: Mapping[str, Any] = defining(variable).namespace if variable else {}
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
        is_special = type(value).__module__ in ("typing", "typing_extensions") and not typing.get_origin(value)
        is_wrapper = callable(value) and "__wrapped__" in getattr(value, "__dict__", ())
        is_sibling = id(value) in self._siblings and not isinstance(value, (tuple, frozenset, str, re.Pattern))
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
            is_model = hasattr(cls, "model_fields") and "Settings" not in repr(cls.__mro__)
            is_data = dataclasses.is_dataclass(cls) or is_model or cls.__module__.startswith(("pydantic", "ipaddress"))
            self.name_of(cls)
            if not (is_data or self._freezer.has_lowered_methods(cls)):
                raise NotStorable(cls.__name__)
        if cls.__name__ in ("Random", "Context"):
            raise NotStorable(cls.__name__)
        return shape
