"""Builds the result of a replay: the new state of the run, and the operations that this state waits for.

A replay executes fixed code against the record of a run, and each such execution is a *play*. `decision.py` chooses the
play from whose end the run continues. `__init__.py` defines the other terms, such as withheld and adopted.
"""

from __future__ import annotations

import contextlib
import logging
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationResult,
    RecordedStep,
    ReplayedOperation,
    ReplayResult,
    StateChange,
)
from littlehorse.durable.activation.steps import call_path
from littlehorse.durable.machine import clock
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.migration.objects import CannotMove
from littlehorse.durable.replay.decision import decide
from littlehorse.durable.replay.matching import PlayedCall
from littlehorse.durable.replay.play import Play, Script, can_adopt, key_of
from littlehorse.durable.replay.record import RecordedCall, restart_arguments
from littlehorse.durable.replay.report import report_of
from littlehorse.durable.state.loading import DamagedRows
from littlehorse.durable.values.assignments import literal
from littlehorse.model import Node, VariableValue
from littlehorse.utils import sendable

_RECORDED_BYTES_MAX = 1 << 20
"""Size up to which the server keeps the recorded values of an activation."""


def replay(script: Script, read_state: Callable[[RecordedStep], Sequence[StateChange]]) -> ActivationResult:
    """Returns the result of a replay. `read_state` returns the changes that lead to the state of an activation."""
    choices = script.request.migration.replay
    try:
        with clock.stopped(), _without_logs():
            verdict = decide(script, read_state)
        result = _continuation(verdict.play)
        if choices.skips and not any(operation.is_retry for operation in result.migration.replay.operations):
            raise CannotMove("The new code does not wait for the failed step, so that cannot be skipped")
    except (CannotMove, DamagedRows, Fault) as error:
        return refusal(str(error))
    finally:
        scope.reset()
    report = report_of(verdict, result.migration.replay.operations, choices.is_forced)
    if report.needs_force and choices.signed_variables:
        report.refusal += " Because of its signed forms, force needs the right override-signatures."
    if report.refusal:
        result = ActivationResult()
    result.migration.replay.report.CopyFrom(report)
    return result


def refusal(reason: str) -> ActivationResult:
    """Returns the answer that leaves a run as it is."""
    return ActivationResult(migration={"replay": {"report": {"refusal": sendable(f"{reason[:2000]}.")}}})


@contextlib.contextmanager
def _without_logs() -> Iterator[None]:
    """Drops what this thread logs, which would show old steps and failures as if they had happened again."""
    thread = threading.get_ident()
    handlers = [*logging.getLogger().handlers, *logging.getLogger("littlehorse").handlers]
    handlers += [logging.lastResort] if logging.lastResort else []

    def is_of_other_thread(record: logging.LogRecord) -> bool:
        return record.thread != thread

    for handler in handlers:
        handler.addFilter(is_of_other_thread)
    try:
        yield
    finally:
        for handler in handlers:
            handler.removeFilter(is_of_other_thread)


def _continuation(play: Play) -> ActivationResult:
    """Returns the result with which the run continues from the end of a play. Its change is a whole state."""
    state = play.last_state
    loop = state.loop
    result = ActivationResult(call_trace=b"".join(played.call_trace for played in play.results))
    recorded_values = b"".join(played.tape for played in play.results)
    result.tape = recorded_values if len(recorded_values) <= _RECORDED_BYTES_MAX else b""
    result.begun_events.extend(task.event for task in loop.tasks.values() if task.event)
    result.unread_events.extend(name for name, key, *_ in loop.unread if key is None)
    _add_operations(result.migration.replay, play)
    # These notes assume a server that has followed the play. The real server takes no shortcut from this state, and
    # has other values in its Variables.
    state.notes.pop("is_behind", None)
    state.notes.pop("digests", None)
    state.notes.pop("clock", None)
    state.id = b""  # a state without an id is written whole
    state.write()
    state.add_change(result)
    return result


def _add_operations(replayed: ReplayResult, play: Play) -> None:
    """Adds the operations that the play waits for, and the idempotency keys of tasks that it has not retried yet.

    The new code may make such a call later, and the retry must then have its earlier key (03/E-3003).
    """
    waits: defaultdict[tuple[str, str], list[RecordedCall]] = defaultdict(list)
    for recorded in play.script.record.calls:
        if recorded.kind == RecordedStep.EVENT and recorded.last.is_open:
            waits[recorded.target, recorded.last.outcome.key].append(recorded)
    for call in play.pending_calls:
        if call.kind == RecordedStep.EVENT:
            same = waits[call.target, key_of(call)]
            call.recorded = next((recorded for recorded in same if can_adopt(call, recorded)), None)
            same[:] = [recorded for recorded in same if recorded is not call.recorded]
        replayed.operations.append(_operation(call, play))
    # A skip applies to the operations that are marked as retries. If there are several, only the cause of the failure
    # keeps the mark, so that the other failed steps are executed again.
    if play.script.request.migration.replay.skips:
        retries = [pair for pair in zip(replayed.operations, play.pending_calls, strict=True) if pair[0].is_retry]
        for operation, call in retries if len(retries) > 1 else ():
            operation.is_retry = call.recorded is not None and call.recorded.last.is_cause
    retried = {call.recorded for call in play.pending_calls if not call.differs or call.keeps_work}
    unanswered = play.script.withheld | {call for call in play.matcher.unused if not call.has_answer}
    tasks = (call.last for call in play.script.record.calls if call in unanswered and call not in retried)
    replayed.keys.extend(task.key for task in tasks if task.HasField("key"))


def _operation(call: PlayedCall, play: Play) -> ReplayedOperation:
    """Describes an open call for the server: as a new operation, as a retry, or as the adoption of an open step."""
    operation = ReplayedOperation(step=call.open.step)
    step = operation.step
    step.call_path[:] = call_path(play.last_state.loop.tasks.get(step.branch), play.program)
    recorded = call.recorded
    if recorded is None:
        return operation
    operation.is_retry = recorded in play.script.withheld
    if (call.differs and not call.keeps_work) or recorded.last.is_final:
        return operation
    operation.is_adopted = can_adopt(call, recorded) and not operation.is_retry
    operation.earlier.CopyFrom(recorded.last.outcome)
    operation.earlier.ClearField("value")
    # The child run exists already, so the branch goes straight to the node that waits for it.
    if recorded.kind == RecordedStep.CHILD:
        step.node_name = play.program.facts["nodes"][step.node_name]["awaited"]
        child = literal(VariableValue(wf_run_id=recorded.last.child))
        step.arguments = Node(wait_for_child_wf={"child_wf_run_id": child}).SerializeToString()
    elif not operation.is_adopted:
        step.replaced.extend(recorded.last.key.replaced)
        if recorded.last.has_late_result:
            step.arguments = restart_arguments(recorded)
    return operation
