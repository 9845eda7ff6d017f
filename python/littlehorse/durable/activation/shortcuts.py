"""Allows the server to take shortcuts, and moves the workflow function to where they have led (03/E-1132, E-1133)."""

from __future__ import annotations

import base64
import contextlib
import functools
import gc
import hashlib
import json
from collections.abc import Callable
from types import NoneType
from typing import Any, cast

from littlehorse.connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    BranchStep,
    OperationOutcome,
)
from littlehorse.definitions.spec_extensions import ACTION_VARIABLE, CANCELLING, ERROR_VARIABLE, OPERAND_VARIABLE
from littlehorse.durable.activation import failures
from littlehorse.durable.activation.borders import json_value, read_value
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.activation.variables import Variables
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
from littlehorse.durable.machine.scope import Fault, Request, scope
from littlehorse.durable.machine.tracking import touch
from littlehorse.model import VariableValue
from littlehorse.values.converter.reflection import members_of
from littlehorse.values.passing.differences import differences

HIDDEN = "_@"
"""Prefix of the variables that have the cursors and temporaries of the function."""

_BYTES_MAX = 1 << 20
"""Size of the variables that shortcuts read, above which a worker does not allow them."""

_BYTES_PER_ACTIVATION = 8 << 10
"""Size of the variables whose check each activation pays for. Larger ones are checked less often."""

_EARLIER_OPERATION = 2**64 - 1
"""Stands for an operation whose failure shortcuts have caught, so that no rescue can retry it."""

_CANCELLATION = OperationOutcome(kind=OperationOutcome.RUN_CANCELLED, branch=MAIN_BRANCH)
_SCALARS = (NoneType, bool, int, float, str)


class _Inexact(Exception):
    """The server cannot have a value as the workflow sees it."""


def _digest(value: VariableValue) -> str:
    return hashlib.blake2b(value.SerializeToString(), digest_size=8).hexdigest()


class Shortcuts:
    """The shortcuts around one activation. The run's notes have digests of what the server's variables hold."""

    def __init__(self, state: RunState, request: ActivationRequest, variables: Variables, masks: Masks) -> None:
        self._state, self._request, self._variables, self._masks = state, request, variables, masks
        self._loop, self._program, self._notes = state.loop, state.program, state.notes
        self._facts = state.program.facts["shortcuts"]
        self._exceptions: dict[str, BaseException] = {}

    def outcomes(self, start: Callable[[], None]) -> list[OperationOutcome]:
        """Returns the outcomes to deliver, after moving the function. Named variables must have been bound.

        A request may lack the outcome that says where the function is. What depends on that is kept until then.
        """
        request, notes = self._request, self._notes
        hidden, is_due, own = [], False, None
        for each in request.variables[:]:
            hidden += [each] * each.name.startswith(HIDDEN)
            is_due |= each.name == CANCELLING and each.value == VariableValue(int=0)
        if "hidden" in notes:
            hidden += [ActivationVariable.FromString(base64.b64decode(each)) for each in notes.pop("hidden")]
        outcomes = [_CANCELLATION] * (notes.pop("is_cancelled", False) or is_due) + request.outcomes[:]
        for outcome in reversed(outcomes):
            own = outcome if outcome.branch == MAIN_BRANCH and outcome.kind != _CANCELLATION.kind else own
        if own is None and request.branch == MAIN_BRANCH and (notes.get("is_behind") or self._loop.main is None):
            notes |= {"hidden": [base64.b64encode(it.SerializeToString()).decode() for it in hidden]} if hidden else {}
            notes |= {"is_cancelled": True} if _CANCELLATION in outcomes else {}
            return [each for each in outcomes if each != _CANCELLATION]
        if own is not None:
            notes.pop("is_behind", None)
        if own is not None and own.follows_shortcuts:
            if self._loop.main is None:
                self._begin(start)
            self._move(own, {each.name: each for each in reversed(hidden)})
        return outcomes

    def catch_up(self, start: Callable[[], None]) -> None:
        """Moves the function to the node that a request for a migration names, and forgets the old version.

        Raises Fault if the state would stay behind the run, since the new version would then repeat steps.
        """
        request, shortcut = self._request, self._request.migration.shortcut
        has_hidden = any(it.name.startswith(HIDDEN) and not it.is_corrected for it in request.variables)
        has_moved = request.migration.HasField("shortcut") or has_hidden or "hidden" in self._notes
        if shortcut.follows_shortcuts and (point := self._facts.get("points", {}).get(shortcut.node_name)):
            if point.get("is_timed"):
                raise Fault("The server keeps the timeout of its step: migrate it again at a later step")
            request.outcomes.append(shortcut)
            self.outcomes(start)
        elif has_moved and (self._loop.main is None or self._notes.get("is_behind")):
            raise Fault("Its worker cannot tell which step it has reached: migrate it again at a later step")
        for name in ("is_behind", "digests", "pause"):
            self._notes.pop(name, None)

    def _begin(self, start: Callable[[], None]) -> None:
        start()
        scope.ready.clear()
        if self._facts["has_definitions"] and (frame := self._loop.frame) is not None:
            frame.step(frame, None)

    def _move(self, outcome: OperationOutcome, hidden: dict[str, ActivationVariable]) -> None:
        loop, point = self._loop, self._facts["points"][outcome.node_name]
        main, frame = touch(cast(Task, loop.main)), touch(cast(Frame, loop.frame))
        if isinstance(main.waiter, Operation):
            loop.remove_operation(main.waiter)
        call, frame.inner = self._call(outcome, point)
        main.waiter = call.operation = operation = Operation(call, MAIN_BRANCH, Request(outcome.node_name, b""))
        loop.operations[outcome.operation] = loop.operations.pop(operation.number)
        operation.number, main.node = outcome.operation, outcome.node_name
        operation.add_done_callback(main)
        handlers = enumerate(point["handlers"])
        frame.blocks = tuple(
            self._interrupted(frame, at, hidden) if it[1] is None else tuple(it) for at, it in handlers
        )
        if CANCELLING in hidden and (count := hidden[CANCELLING].value.int):
            main.cancels, main.deferral = 1, count
        for each in (it for name, it in hidden.items() if name.startswith(ERROR_VARIABLE) and it.value.json_obj):
            self._bind(each.name.removeprefix(ERROR_VARIABLE), self._exception(each))
        frame.pc, frame.is_awaiting = point["pc"], True
        for name, source in point["kept"].items():
            if source in hidden:
                self._bind(name, self._read(hidden[source]))
        for name in sorted(point["loops"], key=lambda it: int(it.strip("_t"))):  # outer loops first
            self._advance(name, hidden, *point["loops"][name])
        for name, source in point["copies"].items():
            self._bind(name, self._value(source))

    def _interrupted(self, frame: Frame, at: int, hidden: dict[str, ActivationVariable]) -> tuple[str, Any]:
        """Returns the entry of `Frame.blocks` for a running handler. The frame has one that a worker has entered."""
        if (shape := hidden.get(f"{ACTION_VARIABLE}{at}")) is None:
            return frame.blocks[at]
        action = json.loads(shape.value.str)
        if action[0] == "raise":
            action.append(self._exception(hidden[f"{OPERAND_VARIABLE}{at}"]))
        elif action[0] == "return":
            action.append(self._read(hidden[f"{OPERAND_VARIABLE}{at}"], self._program.signature.result))
        return "interrupted", tuple(action)

    def _exception(self, variable: ActivationVariable) -> BaseException:
        if (text := variable.value.json_obj) not in self._exceptions:
            outcome = OperationOutcome(operation=_EARLIER_OPERATION, value=variable.value, is_masked=variable.is_masked)
            self._exceptions[text] = failures.exception_of(outcome, None, self._program)
            if variable.is_masked:
                self._masks.on_variable(variable.name, variable.value)
        return self._exceptions[text]

    def _call(self, outcome: OperationOutcome, point: dict[str, Any]) -> tuple[Call, Any]:
        """Returns the call that a node has executed, and what the frame waits for."""
        node = self._program.facts["nodes"].get(outcome.node_name, {})
        annotation = self._program.types.get(f"_@output{point['pc']}")
        if point.get("entry"):
            definition = self._program.entry(point["entry"])
            return (call := Call(definition.kind, definition, ())), call
        if node.get("kind") == RECEIVE:
            return (call := Call(RECEIVE, node["target"], (outcome.key or None,))), Converted(call, annotation)
        if node.get("kind") == ASK:
            return (call := Call(ASK, annotation, ())), Converted(call, annotation)
        if node.get("kind") == EMIT:
            return (call := Call(EMIT, node["target"], ())), call
        if annotation is not None:
            call = Call(TASK, Definition(TASK, ("gather", "gather"), ((), annotation), True), ())
            return call, Converted(call, annotation)
        return (call := Call(SLEEP, None, (0,))), call

    def _read(self, variable: ActivationVariable, default: Any = Any) -> Any:
        annotation = self._program.types.get(variable.name, default)
        value = read_value(variable.value, annotation, "a value in the workflow", variable.is_masked)
        if variable.is_masked:
            self._masks.on_variable(variable.name, value)
        return value

    def _value(self, name: str) -> Any:
        """Returns a variable of the function; `_Inexact` itself if it has no value."""
        return next(iter(gc.get_referents(self._cells[name])), _Inexact)

    @functools.cached_property
    def _cells(self) -> dict[str, Any]:
        return self._loop.frame.cells() if self._loop.frame is not None else {}

    def _bind(self, name: str, value: Any) -> None:
        self._cells[name].cell_contents = value
        scope.changed.add(id(self._cells[name]))

    def _advance(
        self, name: str, hidden: dict[str, Any], stored: str, step: int, origin: list[str], target: str
    ) -> None:
        """Rebuilds the cursor of a loop. Its list and its item are the objects that the variables have."""
        if stored not in hidden:
            return
        names = self._program.facts["variables"]
        corrected = {names.get(each.name) for each in self._request.variables if each.is_corrected}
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

    def allow(self, result: ActivationResult, steps: list[BranchStep]) -> None:
        """Allows shortcuts if they are exact, and adds the variables that they read and the server lacks."""
        points, notes = self._facts.get("points", {}), self._notes
        if not points:
            return
        digests = {} if self._request.is_rescued else notes.pop("digests", {})
        if needed := _needed(self._program):
            known = self._request.variables[:] + result.variables[:]
            digests |= {it.name: _digest(it.value) for it in known if it.name in needed}
        notes["digests"] = digests
        point = points.get(self._awaited_node(steps))
        if point is None or point["needs"] is None or notes.get("withheld"):
            return
        if point["needs"] and (pause := notes.pop("pause", 0)):
            notes |= {"pause": pause - 1} if pause > 1 else {}
            return
        try:
            variables = self._exact(point)
        except _Inexact:
            return
        for each in (it for it in variables if digests.get(it.name, _digest(VariableValue())) != _digest(it.value)):
            digests[each.name] = _digest(each.value)
            others = [it for it in result.variables if it.name != each.name]
            del result.variables[:]
            result.variables.extend([*others, each])
        result.allows_shortcuts = notes["is_behind"] = True

    def _awaited_node(self, steps: list[BranchStep]) -> str | None:
        """Returns the node that the workflow function has just entered, if nothing else can happen while it waits."""
        loop, main = self._loop, self._loop.main
        if main is None or len(loop.tasks) != 1 or len(loop.operations) != 1 or loop.conditions or loop.unread:
            return None
        if (
            loop.neglected
            or main.callbacks
            or main.cancels
            or main.must_cancel
            or main.deferral is not None
            or not isinstance(main.waiter, Operation)
        ):
            return None
        point = self._facts["points"].get(main.waiter.node, {})
        is_new = any(it.operation == main.waiter.number and it.action == BranchStep.ENTER for it in steps)
        return main.waiter.node if is_new and loop.frame is not None and loop.frame.pc == point.get("pc") else None

    def _exact(self, point: dict[str, Any]) -> list[ActivationVariable]:
        """Returns the variables that the shortcuts from a point read. Raises _Inexact."""
        for name, source in point["copies"].items():
            copy, value = self._value(name), self._value(source)
            if copy is not value and (type(copy) not in _SCALARS or differences(copy, value)):
                raise _Inexact
        values = {hidden: self._value(name) for name, hidden in point["kept"].items()}
        for name, (stored, step, *_) in point["loops"].items():
            values[stored], values[f"{stored}-end"] = _position(self._value(name), step)
        found, size = [], 0
        for stored in point["needs"]:
            name = self._program.facts["variables"].get(stored, stored)
            if name.startswith(HIDDEN) and self._masks.has_sources:  # it is unknown what such a one derives from
                raise _Inexact
            value = values[name] if name in values else self._value(name)
            value = None if value is _Inexact and name in self._facts["unbound"] else value
            try:
                written = self._written(name, value)
                size += written.ByteSize()
                again = read_value(written, annotation := self._variables.annotation_of(name), name)
            except (Exception, Fault) as error:  # the code of a class may raise anything
                raise _Inexact from error
            self._notes |= {"pause": size // _BYTES_PER_ACTIVATION} if size >= _BYTES_PER_ACTIVATION else {}
            is_scalar = any(each in _SCALARS[1:] for each in members_of(annotation))
            if size > _BYTES_MAX or differences(value, again) or (is_scalar and type(value) not in _SCALARS):
                raise _Inexact
            found.append(
                ActivationVariable(name=stored, value=written, is_masked=self._masks.hides_variable(name, value))
            )
        return found

    def _written(self, name: str, value: Any) -> VariableValue:
        if not name.startswith(HIDDEN):
            return self._variables.value_of(name, value)
        is_list = name.endswith("-end") and isinstance(value, list)  # reading an item of an Array takes constant time
        return VariableValue(array={"items": [json_value(each) for each in value]}) if is_list else json_value(value)


def _position(cursor: Any, step: int | None) -> tuple[int, Any]:
    """Returns the next number and the stop of a range, or the next index and the items."""
    if type(cursor) is not Cursor or type(items := cursor.items) not in ((range,) if step else (list, tuple)):
        raise _Inexact
    return (items.start + cursor.index * step, items.stop) if step else (cursor.index, list(items))


@functools.lru_cache(maxsize=256)
def _needed(program: Any) -> frozenset[str]:
    return frozenset(name for point in program.facts["shortcuts"]["points"].values() for name in point["needs"] or ())
