"""Shows the locals of the workflow function as the Variables of its run, and reads what the server has written.

The rows are the run's state, and the Variables only show it to people, searches and shortcuts. An activation sends the
Variables whose data has a changed row. Writing a large value after each step would take quadratic time, which two rules
prevent:

* A long value that changes in place or *grows*, as with `report += line`, is sent as pieces (`pieces.py`).
* A value with many items that changes in place is *withheld*: it is only described until the run rests or ends.

A run *rests* when it waits for no task, for example during a sleep. A loop may rest in every round, so showing a value
with many items also adds their number to the run's *debt*, of which each activation pays off a fixed amount. While the
debt is too high, such values stay withheld.
"""

from __future__ import annotations

import gc
import zlib
from collections.abc import Collection
from datetime import datetime
from types import CellType
from typing import Any

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
)
from littlehorse._text.described_values import IN_PIECES, TOO_LARGE, WITHHELD, description
from littlehorse._values.compiled import variable_encoder
from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.passing.annotations import annotation_of, type_of_value
from littlehorse._values.passing.entrances import is_from_own_step, read_entering
from littlehorse._values.passing.passage import is_checked
from littlehorse.durable.activation.arguments.inputs import has_worker_default
from littlehorse.durable.activation.boundaries import (
    CONVERSION_ERRORS,
    raise_conversion_fault,
    raise_reading_fault,
    read_value,
)
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.masks.worker_objects import WorkerObjects
from littlehorse.durable.activation.new_members import leave_to_newer_worker
from littlehorse.durable.activation.pieces import VALUE_BYTES_MAX, Pieces
from littlehorse.durable.activation.plan import VariablePlan
from littlehorse.durable.activation.rendering import rendered
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.operations import TASK
from littlehorse.model import VariableValue

SMALL_PARTS_MAX = 1_000
"""Number of items and fields up to which a variable is shown after every change."""

SMALL_BYTES_MAX = 16 << 10
"""Size up to which a variable is sent as a whole after every change."""

_SAMPLE_BYTES = 1 << 10
"""Size of the part of a large value by which the next value of its variable is recognised as its continuation."""

_CREDIT = 2_000
"""Number of items and fields by which each activation reduces the debt of its run."""

_DEBT_MAX = 300_000
"""Debt, in items and fields, from which a resting run no longer shows its large variables."""

_RESTING_OPERATIONS_MAX = 64
"""Number of operations from which a run never counts as resting, because they would all have to be looked at."""

_BYTES_MAX = 12 << 20
"""Size of the variables of one activation from which further ones are only described."""


class Variables:
    """The Variables of a run during one activation."""

    def __init__(self, state: RunState, request: ActivationRequest, masks: Masks) -> None:
        self._state = state
        self._request = request
        self._masks = masks
        self._received: dict[str, bytes | None] = {}
        """The values that the server has written, by the names of the locals; None for a masked one."""
        self._shown: dict[str, tuple[Any, bytes]] = {}
        """The results of `serialized`, each with its value. They stay valid because the workflow has stopped
        running."""
        self._withheld: set[str] | None = None
        """The locals that the server has only as a description. `add_changed` reads and writes them as a note."""
        self._pieces: Pieces | None = None
        self._debt = 0
        self._total_bytes = 0
        self.worker_objects: WorkerObjects | None = None

    def read(self, variable: VariablePlan, written: ActivationVariable, cell: CellType | None, is_input: bool) -> Any:
        """Converts a value that the server has written to a Python value, and records whether it is masked.

        The type is the one that the source shows. A correction may instead get the type of the present value in `cell`.
        `is_input` says that the workflow function has not been called yet.
        """
        what = f"the variable {variable.name}"
        if written.is_corrected and not variable.is_parameter:
            value = read_value(written.value, _corrected_annotation(variable, cell), what, written.is_masked)
        elif variable.validated and (written.is_corrected or (is_input and not is_from_own_step(written.value))):
            try:
                value = read_entering(written.value, variable.validated, variable.read)
            except Exception as error:
                leave_to_newer_worker(error, what, variable.annotation)
                raise_conversion_fault(error, "Invalid input", written.is_masked)
        else:
            try:
                value = variable.read(written.value)
            except Exception as error:
                leave_to_newer_worker(error, what, variable.annotation)
                raise_reading_fault(error, what, variable.annotation, written.is_masked)
        if written.is_masked:
            record = self._masks.on_masked_fields if written.is_partly_masked else self._masks.on_variable
            record(variable.name, written.value)
            self._received[variable.name] = None
        else:
            if self._masks.is_active:
                self._masks.on_public(written.value)
            self._received[variable.name] = written.value.SerializeToString()
        return value

    def remember_pieced(self) -> None:
        """Records the values that the server has as pieces, before the workflow can change them."""
        self._pieces = Pieces(self._state, self._request)
        self._pieces.remember_values()

    def add_changed(self, result: ActivationResult, is_last: bool) -> None:
        """Adds the variables whose data the latest write of the heap has changed."""
        state = self._state
        notes = state.notes
        if state.program.has_worker_objects or "taken" in notes:
            self.worker_objects = WorkerObjects(state)
        variables, cells = state.shown_variables or state.find_shown_variables()
        watched: tuple[CellType | None, ...] = cells
        outdated: Collection[str] = self._received
        if "withheld" in notes:
            pieced = set(notes.pop("pieced", ()))
            self._withheld = set(notes.pop("withheld")) - pieced
            # A run ends with ordinary values. After a rerun or a correction, the server no longer has the pieces.
            kept = set() if is_last or self._pieces is None else self._pieces.names
            outdated = self._received.keys() | self._withheld | (pieced - kept)
            watched = tuple(None if variables[at].name in self._withheld else cell for at, cell in enumerate(cells))
        if "debt" in notes:
            self._debt = max(notes.pop("debt") - _CREDIT, 0)
        changed = state.heap.changed_cells(watched)
        if outdated and len(changed) < len(variables):
            # For a received or withheld variable, the server's value differs from the rows. So it must be sent even if
            # its rows have not changed.
            changed = [at for at, variable in enumerate(variables) if variable.name in outdated or at in changed]
        skips_empty = not state.id and not self._masks.is_active  # a new run's Variables are null
        for position in changed:
            variable = variables[position]
            contents = gc.get_referents(cells[position])
            if contents or not skips_empty or variable.name in self._received:
                value = contents[0] if contents else None
                is_small = state.heap.measure(cells[position], SMALL_PARTS_MAX) is not None
                # A withheld variable may have become small, and only `_add_large` takes it out of `_withheld`. It also
                # avoids converting all of a variable that has pieces.
                is_usual = is_small and not self._withheld and self._pieces is None
                shown = self.serialized(variable, value) if is_usual else None
                if shown is not None and len(shown) <= SMALL_BYTES_MAX:
                    self._add(result, variable, value, shown)
                else:
                    self._add_large(result, variable, cells[position], value, is_last)
        if self._pieces is not None and self._pieces.names:
            notes["pieced"] = sorted(self._pieces.names)
            notes["withheld"] = sorted(self._pieces.names.union(self._withheld or ()))
        elif self._withheld:
            notes["withheld"] = sorted(self._withheld)
        if self._debt:
            notes["debt"] = self._debt

    def add_all(self, result: ActivationResult) -> None:
        """Adds all variables, because the server may show those of another state."""
        self._state.notes.pop("withheld", None)
        self._state.notes.pop("pieced", None)
        self.worker_objects = WorkerObjects(self._state)
        variables, cells = self._state.find_shown_variables()
        for variable, cell in zip(variables, cells, strict=True):
            self._state.heap.measure(cell, None)  # so that the heap knows the rows of its present data
            value = next(iter(gc.get_referents(cell)), None)
            self._add(result, variable, value, self.serialized(variable, value), is_forced=True)

    def without_settings(self, value: object) -> object:
        """Returns a value with class names in place of the worker's objects in it; the value itself if it has none."""
        return value if self.worker_objects is None else self.worker_objects.named_in(value)

    def _add_large(
        self, result: ActivationResult, variable: VariablePlan, cell: CellType, value: Any, is_last: bool
    ) -> None:
        """Adds a variable that may be large, or withholds it.

        A value with many items is always shown if the run ends, or if the variable is searchable, signed or was just
        assigned. Otherwise it is shown only if the run rests and its debt allows it.
        """
        heap = self._state.heap
        withheld = self._withheld = self._withheld or set()
        must_be_whole = is_last or variable.is_compared
        is_assigned = heap.is_written(cell)
        is_free = must_be_whole or is_assigned
        is_due = is_free or (self._debt < _DEBT_MAX and self._is_resting())
        if variable.name in withheld and not is_due:
            return
        size = heap.measure(cell, None if is_due else SMALL_PARTS_MAX)
        if size is None:
            withheld.add(variable.name)
            self._add(result, variable, value, _described(value, WITHHELD))
            return
        withheld.discard(variable.name)
        if size > SMALL_PARTS_MAX and not is_free:
            self._debt += size
            must_be_whole = True
        if must_be_whole or not self._request.accepts_long_texts:
            self._add(result, variable, value, self.serialized(variable, value))
        elif not self._add_new_end(result, variable, value):
            shown = self.serialized(variable, value)
            keeps_changing = len(shown) > SMALL_BYTES_MAX and (not is_assigned or self._has_grown(variable, shown))
            self._add(result, variable, value, shown, as_piece=keeps_changing)

    def _add_new_end(self, result: ActivationResult, variable: VariablePlan, value: Any) -> bool:
        """Adds a piece if a variable has only grown at its end, and returns whether it did.

        A run with secrets cannot do so, because it must search the whole value for them.
        """
        pieces = self._pieces
        if pieces is None or self._masks.is_active or (end := pieces.new_end(variable.name, value)) is None:
            return False
        if not pieces.add_end(result, variable, type(value), self.serialized(variable, end)):
            return False
        result.variables.add(name=variable.stored_name).value.MergeFromString(_described(value, IN_PIECES))
        return True

    def _has_grown(self, variable: VariablePlan, shown: bytes) -> bool:
        """Returns whether a large assigned value continues the large value that was assigned before it.

        It does if it is longer, and has the same bytes where the middle of that value was. A mistake only changes how
        the value is sent.
        """
        samples = self._state.notes.setdefault("samples", {})
        length, checksum = samples.get(variable.name, (len(shown), 0))
        samples[variable.name] = [len(shown), _checksum(shown, len(shown) // 2)]
        return length < len(shown) and checksum == _checksum(shown, length // 2)

    def _is_resting(self) -> bool:
        """Returns whether the run waits for something else than tasks."""
        operations = self._state.loop.operations
        if len(operations) >= _RESTING_OPERATIONS_MAX:
            return False
        return all(operation.kind != TASK for operation in operations.values())

    def _add(
        self,
        result: ActivationResult,
        variable: VariablePlan,
        value: Any,
        shown: bytes,
        is_forced: bool = False,
        as_piece: bool = False,
    ) -> None:
        """Adds a variable, unless the server has that value already."""
        is_default = "defaults" in self._state.notes and has_worker_default(self._state, variable.name, value)
        if is_default and not variable.is_searchable:
            return
        space = VALUE_BYTES_MAX if variable.is_compared else _BYTES_MAX - self._total_bytes
        if len(shown) > space or len(shown) > VALUE_BYTES_MAX:
            shown = _described(value, TOO_LARGE)
        self._total_bytes += len(shown)
        is_masked = False
        if self._masks.is_active:
            shown, is_masked = self._masks.shown_variable(variable.name, value, shown)
        if as_piece or self._pieces is not None:
            self._pieces = self._pieces or Pieces(self._state, self._request)
            if as_piece and len(shown) > SMALL_BYTES_MAX and self._pieces.add_whole(result, variable, shown):
                shown = _described(value, IN_PIECES)
            else:
                self._pieces.end(variable.name)
        # The variables of a new run are null, which serializes as b"". None means that the server's value is unknown.
        at_server = self._received.get(variable.name, None if self._state.id else b"")
        if is_forced or is_masked or shown != at_server:
            added = result.variables.add()
            added.name = variable.stored_name
            added.value.MergeFromString(shown)
            if is_masked:
                added.is_masked = True

    def serialized(self, variable: VariablePlan, value: Any) -> bytes:
        """Returns a variable as the serialized VariableValue that the server gets."""
        known = self._shown.get(variable.name)
        if known is not None and known[0] is value:
            return known[1]
        cls: type = type(value)
        shown = None
        # JSON would change bytes, datetimes and integer keys, so such a task result is written in its declared type.
        is_native = cls is bytes or cls is datetime or (cls is dict and type(next(iter(value), "")) is int)
        if value is not None and (variable.is_parameter or (is_native and variable.is_task_result)):
            try:  # noqa: SIM105  # `suppress` would cost three calls for each input of each run
                shown = variable.write_declared(value)
            except CONVERSION_ERRORS:
                pass  # the workflow has assigned something else
        if shown is None:
            shown = variable_encoder(cls)(value)
        if shown is None:
            shown = rendered(value).SerializeToString()
        if self.worker_objects is not None:
            is_public = variable.is_searchable or shown == self._received.get(variable.name)
            if not is_public and (named := self.without_settings(value)) is not value:
                shown = rendered(named).SerializeToString()
        if variable.is_compared and len(shown) > VALUE_BYTES_MAX:
            shown = rendered(value, has_long_texts=False).SerializeToString()
        self._shown[variable.name] = value, shown
        return shown


def _corrected_annotation(variable: VariablePlan, cell: CellType | None) -> Any:
    """Returns the annotation that reads a correction. The source may show a narrower type, as with `total = 0`."""
    declared = variable.annotation
    for present in gc.get_referents(cell):
        is_other_scalar = declared in (bool, int, float, str) and type(present) is not declared
        if is_other_scalar or declared in (Any, list, dict, set):
            return _annotation_of(present)
    return declared


def _annotation_of(value: Any) -> Any:
    """Returns an annotation that reads values of this value's type; Any if plain JSON suffices, or if there is none."""
    try:
        annotation = annotation_of(type_of_value(value))
    except UnsupportedAnnotation, RecursionError:
        return Any
    return annotation if is_checked(annotation) and annotation not in (bool, int, str) else Any


def _checksum(shown: bytes, offset: int) -> int:
    return zlib.crc32(shown[offset : offset + _SAMPLE_BYTES])


def _described(value: Any, reason: str) -> bytes:
    return VariableValue(str=description(type(value), reason)).SerializeToString()
