"""Builds the call trace of an activation, from which the dashboard draws the tree of calls (03/E-2601).

Each step has a *call path*: the call sites of the awaits that lead to it. If a loop calls a helper twice, both steps
have the same path, so paths cannot tell one call from two. Nor do they show which call has started a branch. The trace
adds these facts, and the exceptions with which the calls of branches have ended. In its events, `kept_calls` is the
number of outer calls that the branch has not left since its previous event.
"""

from __future__ import annotations

from collections.abc import Mapping

from littlehorse._connection.admin.workflow_activation_pb2 import CallTrace
from littlehorse._values.raised.writer import text_of
from littlehorse.durable.activation.failures import is_own
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.starts import FailedCall, is_library
from littlehorse.durable.state import tracebacks

_FAILED_CALLS_MAX = 500
"""Number of failed calls that one activation reports. With their texts, they fit into the trace that is stored."""
_ERROR_LENGTH_MAX = 1_000
"""Maximum number of characters in the error text of a failed call."""


def call_trace(program: Program, masks: Masks) -> bytes:
    """Returns the serialized CallTrace of the current activation. It counts only the calls of the user's functions."""
    current = scope.current
    if not current.starts and _has_only_new_tasks(current.moved, current.begun):
        return b""
    trace = CallTrace()
    call_sites = program.await_call_sites
    failed_calls = 0
    for noted in current.starts:
        if isinstance(noted, FailedCall):
            if failed_calls < _FAILED_CALLS_MAX and is_own(noted.error):
                failed_calls += 1
                _add_failed_call(trace, noted, masks)
            continue
        starter, positions, kept, line, started = noted
        event = trace.events.add(branch=starter, started=started)
        for depth, (code, pc) in enumerate(positions, 1):
            if line and depth == len(positions):
                if is_library(code):
                    break
                event.function = code.co_name
                event.line = line
            elif (place := call_sites.get((id(code), pc))) is not None:
                event.call_path.append(place)
            else:
                continue
            event.kept_calls += depth <= kept
    begun = current.begun
    for branch, task in current.moved.items() if begun else ():
        # All calls of a task that has only just begun are new, which needs no event.
        if isinstance(task, Task) and isinstance(task.coroutine, Frame) and id(task.coroutine) not in begun:
            _add_return(trace, branch, frames_of(task), program)
    return trace.SerializeToString()


def _has_only_new_tasks(moved: Mapping[int, object], begun: set[int]) -> bool:
    """Returns whether all branches that have run have only just begun, as in the first activation of a run."""
    for task in moved.values():  # noqa: SIM110  # a generator costs more than the test
        if type(task) is not Task or id(task.coroutine) not in begun:
            return False
    return True


def has_failed_call() -> bool:
    """Returns whether a call has raised an exception of the workflow's own code, which only the trace would show."""
    return any(isinstance(noted, FailedCall) and is_own(noted.error) for noted in scope.starts)


def _add_failed_call(trace: CallTrace, call: FailedCall, masks: Masks) -> None:
    function = call.code.co_name
    lines = (line for _, line, name in tracebacks.entries_of(call.error.__traceback__) if name == function)
    text = "*****" if masks.hides_error(call.error) else text_of(call.error)[:_ERROR_LENGTH_MAX]
    raised = f"{type(call.error).__name__}: {text}".removesuffix(": ")
    trace.events.add(
        branch=call.branch,
        kept_calls=0 if call.is_new else 1,
        function=function,
        line=next(lines, 0),
        raised=raised.encode(errors="backslashreplace").decode(),
    )


def _add_return(trace: CallTrace, branch: int, frames: list[Frame], program: Program) -> None:
    """Adds an event if a branch now waits inside a new call, which it has made since its previous event.

    The call path alone would not show that the branch has returned from a helper and called it again.
    """
    kept = 0
    has_new_call = False
    for frame in frames:
        has_new_call |= id(frame) in scope.begun
        if (id(frame.step.__code__), frame.pc) not in program.await_call_sites:
            continue
        if has_new_call:
            trace.events.add(branch=branch, kept_calls=kept)
            return
        kept += 1
