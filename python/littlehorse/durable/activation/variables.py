"""Shows the locals of the workflow function as the Variables of its run, and binds them to what the server has written."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import gc
import math
from types import CellType, ModuleType
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationVariable
from littlehorse.durable.activation.borders import json_value, read_value
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state.heap import Lost, Rows
from littlehorse.durable.values.annotations import annotation_of, type_of_value
from littlehorse.durable.values.passing import is_checked
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from littlehorse.values.converter.json_values import to_json_step
from littlehorse.values.converter.type_hints import type_definition, value_writer

SMALL_PARTS_MAX = 1_000
"""Number of items and fields up to which a variable is shown after every change."""

_CREDIT = 2_000
"""Number of items and fields of large variables that each activation pays for showing."""

_BYTES_MAX = 2 << 20
"""Size of the variables of one activation from which further ones are only described."""

_DEPTH_MAX = 32
_ERRORS = (SerdeException, TypeError, ValueError, RecursionError)


def _shown(value: Any, around: tuple[int, ...] = ()) -> Any:
    """Returns any object as JSON data, with a description in place of what has no such form."""
    if isinstance(value, enum.Enum):
        value = value.value
    if value is None or isinstance(value, (bool, str)):
        return value
    if isinstance(value, (int, float)):
        is_stored = value.bit_length() < 64 if isinstance(value, int) else math.isfinite(value)
        return (
            value
            if is_stored
            else f"{value:#x}"
            if isinstance(value, int) and value.bit_length() > 4_000
            else str(value)
        )
    if id(value) in around or len(around) > _DEPTH_MAX:
        return "..."
    around += (id(value),)
    if isinstance(value, dict):
        return {
            key if isinstance(key, str) else str(_shown(key, around)): _shown(item, around)
            for key, item in value.items()
        }
    if isinstance(value, (list, tuple)) or type(value).__name__ == "deque":
        return [_shown(item, around) for item in value]
    if isinstance(value, BaseException):
        return f"{type(value).__name__}: {value}"
    if not (
        callable(value)
        or isinstance(value, (Tracked, Lost, ModuleType))
        or type(value).__module__.startswith(("logging", "_littlehorse_library"))
    ):
        with contextlib.suppress(Exception):  # a serializer of a model may raise anything
            data = to_json_step(value)
            is_plain = (
                isinstance(data, dict) and not dataclasses.is_dataclass(value) and not hasattr(value, "model_dump")
            )
            return _shown({key: item for key, item in data.items() if key[0] != "_"} if is_plain else data, around)
    return (
        f"<function {value.__name__}>"
        if callable(value) and hasattr(type(value), "__code__")
        else f"<{type(value).__name__}>"
    )


class Variables:
    """The Variables of one run."""

    def __init__(self, state: RunState, masks: Masks) -> None:
        self._state, self._masks, self._facts = state, masks, state.program.facts
        self._annotations = state.program.types | {it[0]: it[3] for it in state.program.signature.parameters}
        self._parameters = {each[0] for each in state.program.signature.parameters}
        self._bound: set[str] = set()

    def annotation_of(self, name: str) -> Any:
        """Returns the annotation by which a variable is read."""
        return self._annotations.get(name, Any)

    def read(self, variable: ActivationVariable, cell: CellType | None) -> Any:
        """Returns what the server has written, as the type that the source shows, or else that of the present value."""
        name = self._facts["variables"][variable.name]
        annotation = self.annotation_of(name)
        self._bound.add(name)  # the server has another value, even if the activation restores the stored one
        if variable.is_corrected and cell is not None and annotation in (Any, list, dict):
            with contextlib.suppress(ValueError, IndexError):
                present = type_of_value(gc.get_referents(cell)[0])
                annotation = (
                    annotation_of(present)
                    if is_checked(annotation_of(present)) and present.kind not in ("none", "int", "str", "bool")
                    else Any
                )
        value = read_value(variable.value, annotation, f"the variable {name}", variable.is_masked)
        if variable.is_masked:
            self._masks.on_variable(name, variable.value)
        else:
            self._masks.on_public(variable.value)
        return value

    def changed(
        self, cells: dict[str, CellType], rows: Rows | None, is_resting: bool, is_last: bool
    ) -> list[ActivationVariable]:
        """Returns the variables that changed rows belong to; all of them without rows.

        A large value that changes in place is shown only when the run rests or ends, and described until then.
        """
        state, found, total = self._state, [], 0
        withheld: list[str] = state.notes.get("withheld", [])
        credit = state.notes.get("credit", 0) + _CREDIT
        for stored, name in self._facts["variables"].items():
            entry = state.heap.by_id.get(id(cells.get(name)))
            if entry is None or (name not in withheld and rows is not None and not self._is_changed(name, entry, rows)):
                continue
            is_free = rows is None or entry.number in rows or is_last or name in self._facts["searchable"]
            if name in withheld and not (is_free or is_resting):
                continue
            size = self._measure(name, entry, None if is_free else credit if is_resting else SMALL_PARTS_MAX)
            value = next(iter(gc.get_referents(entry.value)), None)
            if size is None and name in withheld:
                continue
            credit -= 0 if is_free or size is None or size <= SMALL_PARTS_MAX else size
            withheld = [each for each in withheld if each != name] + [name] * (size is None)
            shown = (
                VariableValue(str=f"<{type(value).__name__}, shown when the run waits or ends>")
                if size is None
                else self.value_of(name, value)
            )
            if (total := total + shown.ByteSize()) > _BYTES_MAX and name not in self._facts["searchable"]:
                total, shown = (
                    total - shown.ByteSize(),
                    VariableValue(str=f"<{type(value).__name__}, too large to show>"),
                )
            found.append(
                ActivationVariable(name=stored, value=shown, is_masked=self._masks.hides_variable(name, value))
            )
        state.notes.pop("withheld", None)
        state.notes.pop("credit", None)
        state.notes |= {"withheld": withheld, "credit": credit} if withheld else {}
        return found

    def _is_changed(self, name: str, entry: Any, rows: Rows) -> bool:
        if entry.number not in rows and name not in self._state.reach:
            self._measure(name, entry, None)
        return entry.number in rows or name in self._bound or not rows.keys().isdisjoint(self._state.reach[name])

    def _measure(self, name: str, entry: Any, limit: int | None) -> int | None:
        """Records the rows of a variable, and returns the number of its parts; None if they are more than `limit`."""
        size, numbers = 0, set()
        for each in self._state.heap.reached(
            [id(entry.value)], lambda it: [] if callable(it.value) or isinstance(it.value, Tracked) else it.parts
        ):
            size += len(each.parts)
            numbers.add(each.number)
            if limit is not None and size > limit:
                self._state.reach.pop(name, None)
                return None
        self._state.reach[name] = numbers
        return size

    def value_of(self, name: str, value: Any) -> VariableValue:
        """Returns a variable as the server gets it."""
        if name in self._parameters and value is not None:
            annotation = self._annotations[name]
            with contextlib.suppress(*_ERRORS):  # the workflow has assigned something else
                return value_writer(annotation, type_definition(annotation))(value)
        try:
            return json_value(_shown(value))
        except _ERRORS:  # such as a text with surrogates
            return VariableValue(str=f"<{type(value).__name__}>")
