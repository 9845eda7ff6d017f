"""Allows the server to take shortcuts, and moves the workflow function to where they have led (03/E-1132, E-1133).

A *shortcut* is an edge of the WfSpec that does what the workflow's code between two awaits would do. With

    first = await fetch(key)
    second = await parse(first)

the server can assign `first` and start `parse` without a worker. The stored frame then still waits for `fetch`. The
next activation gets the Variables that the server has written, and an outcome that `follows_shortcuts`. It sets the
frame to the *point* of that outcome's node: the block, the open `try` statements and the cursors of the loops.

The server computes with Variables, which are JSON. So an activation allows shortcuts only if each variable that they
read gives exactly the workflow's value when it is read back.

`Shortcuts.outcomes` moves the frame at the start of an activation, and `Shortcuts.allow` makes that check at its end.
They use these notes of the run (`format/notes.py`):

* "is_behind": shortcuts were allowed, so the server may be ahead of the stored frame.
* "digests": a digest of the value that the server has for each variable that shortcuts read.
* "pause": the number of activations that skip the check, and allow no shortcuts, because the variables are large.
* "hidden", "is_cancelled": what has arrived before the outcome that says where the function is.
"""

from __future__ import annotations

import base64
import contextlib
import functools
import gc
import hashlib
import json
from collections.abc import Callable, Sequence
from types import CellType, NoneType
from typing import Any, cast

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    OperationOutcome,
)
from littlehorse._definitions.spec_extensions import ACTION_VARIABLE, CANCELLING, ERROR_VARIABLE, OPERAND_VARIABLE
from littlehorse._values.compiled import converter_for
from littlehorse._values.converter.reflection import members_of
from littlehorse._values.converter.type_hints import json_value
from littlehorse._values.passing.differences import differences
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.boundaries import read_value
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.new_members import leave_to_newer_worker
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.activation.variables import Variables
from littlehorse.durable.format.shortcuts import StoredLoop, StoredPoint
from littlehorse.durable.machine.cursors import Cursor, iterate
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import (
    ASK,
    EMIT,
    RECEIVE,
    SLEEP,
    TASK,
    Call,
    Converted,
    Definition,
    Operation,
)
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import mark_changed, touch
from littlehorse.model import VariableValue

HIDDEN = "_@"
"""Prefix of the *hidden* variables of the WfSpec, which hold the positions of loops and other temporary values."""

_BYTES_MAX = 1 << 20
"""Size of the variables that shortcuts read, above which a worker does not allow them."""

_BYTES_PER_ACTIVATION = 8 << 10
"""Size of the variables whose check each activation pays for. Larger ones are checked less often."""

_EARLIER_OPERATION = 2**64 - 1
"""Stands for an operation whose failure shortcuts have caught, so that no rescue can retry it."""

_RUN_CANCELLED = OperationOutcome.RUN_CANCELLED
_CANCELLATION = OperationOutcome(kind=_RUN_CANCELLED, branch=MAIN_BRANCH)
_SCALARS = (NoneType, bool, int, float, str)


class _Inexact(Exception):
    """A value would not survive the conversion to a Variable and back, so no shortcut may compute with it."""


def _digest(value: bytes) -> str:
    return hashlib.blake2b(value, digest_size=8).hexdigest()


_DIGEST_OF_NULL = _digest(b"")


class Shortcuts:
    """The shortcuts around one activation. The run's notes have digests of what the server's variables hold."""

    def __init__(self, state: RunState, request: ActivationRequest, variables: Variables, masks: Masks) -> None:
        self._state = state
        self._request = request
        self._variables = variables
        self._masks = masks
        self._loop = state.loop
        self._program = state.program
        self._notes = state.notes
        self._facts = state.program.facts["shortcuts"]
        self._exceptions: dict[str, BaseException] = {}
        self._cells: dict[str, CellType] = {}

    def outcomes(
        self, requested: list[OperationOutcome], variables: Sequence[ActivationVariable], start: Callable[[], None]
    ) -> list[OperationOutcome]:
        """Moves the workflow function to where shortcuts have led, and returns the outcomes to deliver.

        The caller must already have bound the variables that are not hidden. `start` calls the workflow function.

        Only an outcome of the main branch says where the function is. If the request lacks such an outcome, the hidden
        variables and a cancellation of the run are kept in the notes until it arrives.
        """
        notes = self._notes
        hidden: list[ActivationVariable] = []
        is_cancelled = notes.pop("is_cancelled", False)
        for variable in variables:
            if variable.name.startswith(HIDDEN):
                hidden.append(variable)
                is_cancelled |= variable.name == CANCELLING and variable.value == VariableValue(int=0)
        for stored in notes.pop("hidden", ()):
            hidden.append(ActivationVariable.FromString(base64.b64decode(stored)))
        outcomes = [_CANCELLATION, *requested] if is_cancelled else requested
        for outcome in requested:
            if outcome.branch == MAIN_BRANCH and outcome.kind != _RUN_CANCELLED:
                notes.pop("is_behind", None)
                if outcome.follows_shortcuts:
                    self._move(outcome, {variable.name: variable for variable in reversed(hidden)}, start)
                return outcomes
        # No outcome says where the function is, and shortcuts may have moved it, or may have taken its first steps.
        if self._request.branch == MAIN_BRANCH and (notes.get("is_behind") or self._loop.main is None):
            return self._keep_for_later(outcomes, hidden)
        return outcomes

    def _keep_for_later(
        self, outcomes: list[OperationOutcome], hidden: list[ActivationVariable]
    ) -> list[OperationOutcome]:
        """Notes the hidden variables and a cancellation of the run, and returns the other outcomes."""
        if hidden:
            self._notes["hidden"] = [base64.b64encode(variable.SerializeToString()).decode() for variable in hidden]
        if _CANCELLATION in outcomes:
            self._notes["is_cancelled"] = True
        return [outcome for outcome in outcomes if outcome != _CANCELLATION]

    def catch_up(self, start: Callable[[], None]) -> None:
        """Moves the function to the node that the request for a migration names, and drops the notes on shortcuts.

        These notes describe the old version. Raises Fault if the state would stay behind the run, since the new version
        would then repeat steps.
        """
        request = self._request
        shortcut = request.migration.shortcut
        has_hidden = any(
            variable.name.startswith(HIDDEN) and not variable.is_corrected for variable in request.variables
        )
        has_moved = request.migration.HasField("shortcut") or has_hidden or "hidden" in self._notes
        if shortcut.follows_shortcuts and (point := self._facts.get("points", {}).get(shortcut.node_name)):
            if point.get("is_timed"):
                raise Fault("The server keeps the timeout of its step: migrate it again at a later step")
            self.outcomes([*request.outcomes, shortcut], request.variables, start)
        elif has_moved and (self._loop.main is None or self._notes.get("is_behind")):
            raise Fault("Its worker cannot tell which step it has reached: migrate it again at a later step")
        self._notes.pop("is_behind", None)
        self._notes.pop("digests", None)
        self._notes.pop("pause", None)

    def _begin(self, start: Callable[[], None]) -> None:
        """Calls the workflow function without scheduling it, for a run whose first steps shortcuts have taken."""
        start()
        scope.ready.clear()
        if self._facts["has_definitions"] and (frame := self._loop.frame) is not None:
            frame.step(frame, None)

    def _move(
        self, outcome: OperationOutcome, hidden: dict[str, ActivationVariable], start: Callable[[], None]
    ) -> None:
        """Makes the workflow function wait for the operation of an outcome, as if it had got there by itself.

        It replaces the operation that the stored frame waits for. It then rebuilds the open `try` statements, the
        caught exceptions, the temporary values and the cursors of loops from the point and the `hidden` variables.
        """
        loop = self._loop
        if loop.main is None:
            self._begin(start)
        self._cells = self._state.cells()
        point = self._facts["points"][outcome.node_name]
        main = touch(cast(Task, loop.main))
        frame = touch(cast(Frame, loop.frame))
        if isinstance(main.waiter, Operation):
            del mark_changed(loop.operations)[main.waiter.number]
        call, frame.inner = self._call(outcome, point)
        # A new operation registers itself under the next free number, but this one must have the number of the outcome.
        operation = Operation(call, MAIN_BRANCH, (outcome.node_name, b""))
        call.operation = operation
        loop.operations[outcome.operation] = loop.operations.pop(operation.number)
        operation.number = outcome.operation
        operation.add_done_callback(main)
        main.waiter = operation
        main.node = outcome.node_name
        blocks = []
        for depth, (kind, block) in enumerate(point["handlers"]):
            blocks.append(self._interrupted(frame, depth, hidden) if block is None else (kind, block))
        frame.blocks = tuple(blocks)
        # A value above 0 is the deferral of a postponed cancellation. For 0, `outcomes` delivers the cancellation now.
        if CANCELLING in hidden and hidden[CANCELLING].value.int:
            main.cancels = 1
            main.deferral = hidden[CANCELLING].value.int
        for name, variable in hidden.items():
            if name.startswith(ERROR_VARIABLE) and variable.value.json_obj:
                self._bind(name.removeprefix(ERROR_VARIABLE), self._exception(variable))
        frame.pc = point["pc"]
        frame.is_awaiting = True
        for name, source in point["kept"].items():
            if source in hidden:
                self._bind(name, self._read(hidden[source]))
        for name in sorted(point["loops"], key=lambda cursor: int(cursor.strip("_t"))):  # outer loops first
            self._advance(name, hidden, point["loops"][name])
        for name, source in point["copies"].items():
            self._bind(name, self._value(source))

    def _interrupted(self, frame: Frame, depth: int, hidden: dict[str, ActivationVariable]) -> tuple[str, object]:
        """Returns the entry of `Frame.blocks` for a handler that is running at a point.

        If a shortcut has entered the handler, hidden variables describe the interrupted action. Otherwise a worker has
        entered it, and the frame still has the entry.
        """
        if (shape := hidden.get(f"{ACTION_VARIABLE}{depth}")) is None:
            return frame.blocks[depth]
        action = json.loads(shape.value.str)
        if action[0] == "raise":
            action.append(self._exception(hidden[f"{OPERAND_VARIABLE}{depth}"]))
        elif action[0] == "return":
            action.append(self._read(hidden[f"{OPERAND_VARIABLE}{depth}"], self._program.signature.result))
        return "interrupted", tuple(action)

    def _exception(self, variable: ActivationVariable) -> BaseException:
        if (text := variable.value.json_obj) not in self._exceptions:
            outcome = OperationOutcome(operation=_EARLIER_OPERATION, value=variable.value, is_masked=variable.is_masked)
            self._exceptions[text] = failures.exception_of(outcome, None, self._program)
            if variable.is_masked:
                self._masks.on_variable(variable.name, variable.value)
        return self._exceptions[text]

    def _call(self, outcome: OperationOutcome, point: StoredPoint) -> tuple[Call, Call | Converted]:
        """Returns the call that a node has executed, and what the frame waits for."""
        annotation = self._program.types.get(f"_@output{point['pc']}")
        if entry := point.get("entry"):
            definition = self._program.entry(entry)
            call = Call(definition.kind, definition, ())
            return call, call
        node = self._program.facts["nodes"].get(outcome.node_name)
        if node is not None and node["kind"] == EMIT:
            call = Call(EMIT, node["target"], ())
            return call, call
        if node is not None and node["kind"] == RECEIVE:
            call = Call(RECEIVE, node["target"], (outcome.key or None,))
        elif node is not None and node["kind"] == ASK:
            call = Call(ASK, annotation, ())
        elif annotation is not None:  # the server has executed a whole fan-out
            call = Call(TASK, Definition(TASK, ("gather", "gather"), ((), annotation), True), ())
        else:
            call = Call(SLEEP, None, (0,))
            return call, call
        return call, Converted(call, annotation)

    def _read(self, variable: ActivationVariable, default: Any = Any) -> Any:
        annotation = self._program.types.get(variable.name, default)
        try:
            value = read_value(variable.value, annotation, "a value in the workflow", variable.is_masked)
        except Fault as fault:
            leave_to_newer_worker(fault, "a value in the workflow", annotation)
            raise
        if variable.is_masked:
            self._masks.on_variable(variable.name, value)
        return value

    def _value(self, name: str) -> Any:
        """Returns a variable of the function. For an unassigned variable, the class `_Inexact` serves as a sentinel."""
        return next(iter(gc.get_referents(self._cells[name])), _Inexact)

    def _bind(self, name: str, value: object) -> None:
        mark_changed(self._cells[name]).cell_contents = value

    def _advance(self, name: str, hidden: dict[str, ActivationVariable], stored_loop: StoredLoop) -> None:
        """Rebuilds the cursor of a `for` loop at the position that the server has reached.

        Where possible, the cursor iterates over the workflow's own list instead of the server's copy, and the loop
        variable is an item of that list. A change to the item then reaches the list, as in plain Python.
        """
        stored, step, origin, target = stored_loop
        if stored not in hidden:
            return
        names = self._program.facts["variables"]
        corrected = {names.get(variable.name) for variable in self._request.variables if variable.is_corrected}
        # `end` is the stop of a range, or else the list. A range has a `step`, and a list has none. If the server has
        # not written `end`, the frame's old cursor still has it.
        if f"{stored}-end" not in hidden:
            end = self._value(name).items.stop if step else self._value(name).items
        else:
            end = self._read(hidden[f"{stored}-end"])
            with contextlib.suppress(AttributeError, IndexError):  # the list has no variable, or a client has set that
                own = functools.reduce(getattr, origin[1:], self._value(origin[0]))
                end = end if origin[0] in corrected and differences(own, end) else own
        index = self._read(hidden[stored])
        self._bind(name, iterate(range(index, end, step)) if step else Cursor(end, index))
        if target and target not in corrected and index:
            self._bind(target, end[index - 1])

    def allow(self, result: ActivationResult, entered: Sequence[Operation]) -> None:
        """Allows shortcuts if they are exact, and adds the variables that they read and the server lacks.

        `entered` has the operations that the server gets with the result.
        """
        if self._program.plan.shortcut_operands:
            self._note_digests(result)
        # While large variables are "withheld", the server has outdated values.
        if len(entered) != 1 or (point := self._point_of(entered[0])) is None or "withheld" in self._notes:
            return
        # `_exact` sets "pause" after checking large variables, and each activation that skips the check counts it down.
        if point["needs"] and (pause := self._notes.pop("pause", 0)):
            if pause > 1:
                self._notes["pause"] = pause - 1
            return
        if point["needs"] or point["copies"] or point["loops"]:
            try:
                self._add_operands(result, self._exact(point))
            except _Inexact:
                return
        result.allows_shortcuts = self._notes["is_behind"] = True

    def _note_digests(self, result: ActivationResult) -> None:
        """Records digests of the values that the server will have after this result in the variables of shortcuts."""
        digests = self._notes["digests"] = {} if self._request.is_rescued else self._notes.get("digests", {})
        for variable in self._request.variables[:] + result.variables[:]:
            if variable.name in self._program.plan.shortcut_operands:
                digests[variable.name] = _digest(variable.value.SerializeToString())

    def _add_operands(self, result: ActivationResult, operands: list[ActivationVariable]) -> None:
        """Adds to a result the variables that shortcuts read, unless the server already has their values."""
        for operand in operands:
            digests = self._notes["digests"]
            digest = _digest(operand.value.SerializeToString())
            if digests.get(operand.name, _DIGEST_OF_NULL) != digest:
                digests[operand.name] = digest
                others = [variable for variable in result.variables if variable.name != operand.name]
                del result.variables[:]
                result.variables.extend([*others, operand])

    def _point_of(self, operation: Operation) -> StoredPoint | None:
        """Returns the point at which the workflow awaits an operation, if nothing else can happen meanwhile."""
        point = self._facts.get("points", {}).get(operation.node)
        loop = self._loop
        main = loop.main
        if point is None or point["needs"] is None or main is None or main.waiter is not operation:
            return None
        is_alone = len(loop.tasks) == len(loop.operations) == 1 and not main.callbacks
        has_duties = loop.conditions or loop.unread or loop.neglected or (operation.kind == TASK and operation.detail)
        is_cancelled = main.cancels or main.must_cancel or main.deferral is not None
        if not is_alone or has_duties or is_cancelled or loop.frame is None or loop.frame.pc != point["pc"]:
            return None
        return point

    def _exact(self, point: StoredPoint) -> list[ActivationVariable]:
        """Returns the variables that the shortcuts from a point read, as the server must have them.

        Each value is written and read back. Raises _Inexact if that changes a value, or if the values are too large.
        """
        self._cells = self._state.cells()
        for name, source in point["copies"].items():
            copy = self._value(name)
            value = self._value(source)
            if copy is not value and (type(copy) not in _SCALARS or differences(copy, value)):
                raise _Inexact
        values = {hidden: self._value(name) for name, hidden in point["kept"].items()}
        for name, (stored, step, *_) in point["loops"].items():
            values[stored], values[f"{stored}-end"] = _position(self._value(name), step)
        operands = []
        size = 0
        for stored in point["needs"] or ():
            name = self._program.facts["variables"].get(stored, stored)
            if name.startswith(HIDDEN) and self._masks.has_sources:  # a hidden variable might reveal a masked value
                raise _Inexact
            value = values[name] if name in values else self._value(name)
            if value is _Inexact and name in self._facts["unbound"]:
                value = None
            # A task may change an object that the run shares with its worker, and the server's copy would miss that.
            if self._state.aliases is not None and self._state.aliases.are_in(value):
                raise _Inexact
            annotation = self._program.plan.annotations.get(name, Any)
            try:
                written = self._written(stored, value)
                if type(value) not in _SCALARS:
                    written = converter_for(annotation).with_unset_fields(written, value)
                again = read_value(VariableValue.FromString(written), annotation, name)
            except (Exception, Fault) as error:  # the code of a class may raise anything
                raise _Inexact from error
            size += len(written)
            if size >= _BYTES_PER_ACTIVATION:
                self._notes["pause"] = size // _BYTES_PER_ACTIVATION
            is_scalar = any(member in _SCALARS[1:] for member in members_of(annotation))
            if size > _BYTES_MAX or differences(value, again) or (is_scalar and type(value) not in _SCALARS):
                raise _Inexact
            is_masked = False
            if self._masks.is_active:
                written, is_masked = self._masks.shown_variable(name, value, written)
            operand = ActivationVariable(name=stored, is_masked=is_masked)
            operand.value.MergeFromString(written)
            operands.append(operand)
        return operands

    def _written(self, stored: str, value: object) -> bytes:
        """Returns an operand as a serialized VariableValue."""
        if not stored.startswith(HIDDEN):
            return self._variables.serialized(self._program.plan.variables[stored], value)
        if self._variables.without_settings(value) is not value:
            raise _Inexact
        if stored.endswith("-end") and isinstance(value, list):  # reading an item of an Array takes constant time
            return VariableValue(array={"items": [json_value(item) for item in value]}).SerializeToString()
        return json_value(value).SerializeToString()


def _position(cursor: object, step: int | None) -> tuple[int, object]:
    """Returns the next number and the stop of a range, or the next index and the items."""
    if type(cursor) is not Cursor or type(items := cursor.items) not in ((range,) if step else (list, tuple)):
        raise _Inexact
    return (items.start + cursor.index * step, items.stop) if step else (cursor.index, list(items))
