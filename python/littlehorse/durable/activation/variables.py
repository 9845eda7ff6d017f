"""Shows the locals of the workflow function as the Variables of its run, and reads what the server has written."""

from __future__ import annotations

import collections
import contextlib
import enum
import functools
import gc
import json
import logging
import math
import sys
from datetime import datetime
from types import CellType, FunctionType, ModuleType
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationVariable
from littlehorse.definitions.spec_extensions import FROZEN_MODULE
from littlehorse.durable.activation.borders import json_value, read_value, writer_of
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state.heap import Lost, Rows
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from littlehorse.values.converter import UnsupportedAnnotation
from littlehorse.values.converter.json_values import to_json_step
from littlehorse.values.passing.annotations import annotation_of, type_of_value
from littlehorse.values.passing.exactness import exact_model_texts
from littlehorse.values.passing.passage import is_checked
from littlehorse.worker.calling.exception_data import is_record, text_of

SMALL_PARTS_MAX = 1_000
"""Number of items and fields up to which a variable is shown after every change."""

_CREDIT = 2_000
"""Number of items and fields of large variables that each activation pays for showing."""

_DEBT_MAX = 300_000
"""Number of them that a run may show before it has paid for them."""

_VALUE_BYTES_MAX = 3_000_000
"""Size from which a variable is only described. The server accepts 3 MiB."""

_BYTES_MAX = 12 << 20
"""Size of the variables of one activation from which further ones are only described."""

_DEPTH_MAX = 32
_COLLECTIONS = (list, tuple, collections.deque, set, frozenset)
_ERRORS = (SerdeException, TypeError, ValueError, RecursionError)


_PARTS_MAX = 400_000
"""Number of items and fields from which a value is cut off. An object counts once for each way to it."""

_DESCRIBED = ("_littlehorse_library", "littlehorse.durable", "logging", "random", "asyncio", "contextlib")
"""The packages whose objects are only named, because their attributes say nothing to people."""


_encode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, check_circular=False).encode
"""Writes JSON as the server does, so that a value that it already has is recognised."""

_log = logging.getLogger("littlehorse.workflow")


@functools.lru_cache(maxsize=256)
def _log_description(cls: str, error: str, is_data: bool) -> None:
    """Logs once why variables show only the class of a value. The text of the error could quote a masked one."""
    text = "Variables show a value only as <%s>, because its conversion to JSON has raised %s"
    _log.log(logging.WARNING if is_data else logging.DEBUG, text, cls, error)


@functools.lru_cache(maxsize=1024)
def _is_described(cls: Any) -> bool:
    module = getattr(sys.modules.get(cls.__module__), FROZEN_MODULE, cls.__module__)
    return issubclass(cls, (Tracked, Lost, ModuleType)) or module.startswith(_DESCRIBED)


class _Rendering:
    """Turns one object into JSON data, with a description in place of what has no such form."""

    def __init__(self) -> None:
        self._remaining = _PARTS_MAX

    def data(self, value: Any, around: tuple[int, ...] = ()) -> Any:
        """Returns the data of a value inside those with some ids."""
        self._remaining -= 1
        cls = type(value)
        if value is None or cls is str or cls is bool or (cls is float and math.isfinite(value)):
            return value
        if cls is int or cls is float:
            bits = value.bit_length() if cls is int else 64
            return value if bits < 64 else str(value) if bits < 4_000 else f"{value:#x}"
        if id(value) in around or len(around) > _DEPTH_MAX or self._remaining < 0:
            return "..."
        around += (id(value),)
        if issubclass(cls, dict):
            return {
                key if type(key) is str else str(self._key(key, around)): self.data(item, around)
                for key, item in dict.items(value)
            }
        for base in _COLLECTIONS if issubclass(cls, _COLLECTIONS) else ():
            if issubclass(cls, base):
                items = [self.data(item, around) for item in base.__iter__(value)]
                return sorted(items, key=repr) if base in (set, frozenset) else items
        return self.data(self._simpler(value), around)

    def _key(self, key: Any, around: tuple[int, ...]) -> str:
        data = self.data(key, around)
        return data if isinstance(data, str) else json.dumps(data)

    def _simpler(self, value: Any) -> Any:
        """Returns the fields, the text or the description of an object."""
        cls: Any = type(value)
        if issubclass(cls, BaseException):
            return f"{cls.__name__}: {text_of(value)}"
        if callable(value) or _is_described(cls):
            return f"<function {value.__name__}>" if cls is FunctionType else f"<{cls.__name__}>"
        for base in () if issubclass(cls, enum.Enum) else (str, int, float):
            if issubclass(cls, base):
                return base.__getnewargs__(value)[0]
        try:
            data = to_json_step(value)
        except Exception as error:  # it has no attributes, or the serializer of a model has failed
            _log_description(cls.__name__, type(error).__name__, is_record(cls))
            return f"<{cls.__name__}>"
        is_plain = isinstance(data, dict) and not is_record(cls)
        return {name: each for name, each in data.items() if not name.startswith("_")} if is_plain else data


def _annotation_of(value: Any) -> Any:
    """Returns the annotation that reads values like this one; Any if JSON does, or none can."""
    try:
        annotation = annotation_of(type_of_value(value))
    except (UnsupportedAnnotation, RecursionError):
        return Any
    return annotation if is_checked(annotation) and annotation not in (bool, int, str) else Any


def _described(value: Any, reason: str) -> VariableValue:
    return VariableValue(str=f"<{type(value).__name__}, {reason}>")


@functools.lru_cache(maxsize=256)
def _declarations(program: Program) -> tuple[dict[str, Any], frozenset[str]]:
    """Returns the annotations of the variables, and the names of the parameters."""
    parameters = {it[0]: it[3] for it in program.signature.parameters}
    return program.types | parameters, frozenset(parameters)


class Variables:
    """The Variables of one run."""

    def __init__(self, state: RunState, masks: Masks) -> None:
        self._state, self._masks, self._facts = state, masks, state.program.facts
        self._annotations, self._parameters = _declarations(state.program)
        self._bound: set[str] = set()
        self._received: dict[str, VariableValue] = {}
        """The values that the server has, as far as this activation has got them without a mask."""
        self._shown: dict[str, tuple[Any, VariableValue]] = {}
        """What `value_of` has returned. No code of the workflow runs after that."""

    def annotation_of(self, name: str) -> Any:
        """Returns the annotation by which a variable is read."""
        return self._annotations.get(name, Any)

    def read(self, variable: ActivationVariable, cell: CellType | None) -> Any:
        """Returns what the server has written, as the type that the source shows, or else that of the present value."""
        name = self._facts["variables"][variable.name]
        annotation = self.annotation_of(name)
        self._bound.add(name)  # the server has another value, even if the activation restores the stored one
        for present in gc.get_referents(cell) if variable.is_corrected and name not in self._parameters else ():
            # The source may show a narrower type, as with `total = 0`.
            is_other = annotation in (bool, int, float, str) and type(present) is not annotation
            annotation = _annotation_of(present) if is_other or annotation in (Any, list, dict, set) else annotation
        value = read_value(variable.value, annotation, f"the variable {name}", variable.is_masked)
        if variable.is_masked:
            self._masks.on_variable(name, variable.value)
        else:
            self._masks.on_public(variable.value)
            self._received[name] = variable.value
        return value

    def changed(
        self, cells: dict[str, CellType], rows: Rows | None, is_resting: bool, is_last: bool
    ) -> list[ActivationVariable]:
        """Returns the variables that changed rows belong to; all of them without rows.

        A large value that changes in place is only described until the run rests or ends, and then too if the run has
        shown too many of them: each is a copy in its history.
        """
        notes, found, total = self._state.notes, [], 0
        by_id, is_first = self._state.heap.by_id, not self._state.id
        withheld: set[str] = set(notes.pop("withheld", ()))
        debt = max(notes.pop("debt", 0) - _CREDIT, 0)
        skips_empty = is_first and rows is not None and not self._masks.has_sources
        for stored, name in self._facts["variables"].items():
            entry = by_id.get(id(cells.get(name)))
            if skips_empty and entry is not None and not entry.parts and name not in self._bound:
                continue
            if entry is None or (name not in withheld and rows is not None and not self._is_changed(name, entry, rows)):
                continue
            is_searchable = name in self._facts["searchable"]
            is_free = rows is None or entry.number in rows or is_last or is_searchable
            is_due = is_free or (is_resting and debt < _DEBT_MAX)
            if name in withheld and not is_due:
                continue
            size = self._measure(name, entry, None if is_due else SMALL_PARTS_MAX)
            value = next(iter(gc.get_referents(entry.value)), None)
            if size is None:
                shown = _described(value, "shown when the run waits or ends")
                withheld.add(name)
            else:
                shown = self.value_of(name, value)
                withheld.discard(name)
                debt += 0 if is_free or size <= SMALL_PARTS_MAX else size
            if (length := shown.ByteSize()) > min(_VALUE_BYTES_MAX, _BYTES_MAX - total * (not is_searchable)):
                length = (shown := _described(value, "too large to show")).ByteSize()
            total += length
            is_masked = self._masks.hides_variable(name, value)
            is_still_null = is_first and not length and name not in self._bound
            if is_masked or rows is None or not (is_still_null or shown == self._received.get(name)):
                found.append(ActivationVariable(name=stored, value=shown, is_masked=is_masked))
        if withheld or debt:
            notes |= {key: each for key, each in (("withheld", sorted(withheld)), ("debt", debt)) if each}
        return found

    def _is_changed(self, name: str, entry: Any, rows: Rows) -> bool:
        if entry.number in rows or name in self._bound:
            return True
        if name not in self._state.reach:
            self._measure(name, entry, None)
        return not rows.keys().isdisjoint(self._state.reach[name])

    def _measure(self, name: str, entry: Any, limit: int | None) -> int | None:
        """Records the rows of a variable, and returns the number of its parts; None if they are more than `limit`."""
        if not entry.parts or id(entry.parts[0]) not in self._state.heap.by_id:  # the cell's row has the whole value
            self._state.reach[name] = {entry.number}
            return len(entry.parts)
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
        shown = self._shown.get(name)
        if shown is None or shown[0] is not value:
            shown = self._shown[name] = value, self._render(name, value)
        return shown[1]

    def _render(self, name: str, value: Any) -> VariableValue:
        annotation = self.annotation_of(name)
        if texts := exact_model_texts([value], annotation):  # in the server's form, so an input is not sent back
            return VariableValue(json_obj=texts[0])
        # JSON would change these results of tasks.
        is_native = type(value) in (bytes, datetime) or (type(value) is dict and type(next(iter(value), "")) is int)
        if value is not None and (name in self._parameters or (is_native and name in self._facts["results"])):
            with contextlib.suppress(*_ERRORS):  # the workflow has assigned something else
                return writer_of(annotation)(value)
        fault = scope.fault
        try:
            if type(value) is list and value and (texts := exact_model_texts(value, type(value[0]))):
                return VariableValue(json_arr=f"[{','.join(texts)}]")
            data = value if value is None or type(value) is str else _Rendering().data(value)
            if type(data) is dict:
                return VariableValue(json_obj=_encode(data))
            return VariableValue(json_arr=_encode(data)) if type(data) is list else json_value(data)
        except (*_ERRORS, Fault) as error:  # a text has surrogates, or code of the workflow has read what it lacks
            _log_description(type(value).__name__, type(error).__name__, True)
            scope.fault = fault
            return VariableValue(str=f"<{type(value).__name__}>")
