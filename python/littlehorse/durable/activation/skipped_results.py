"""Keeps a workflow from using the result of a step that a rescue has skipped (03/E-7505).

    if any(await asyncio.gather(is_fraud(payee), is_sanctioned(payee))): ...

If a check is skipped, no value can stand for its result. A statement of the user's code that awaits the step directly
is simply left out (`repairs.py`). This module is for a step that is a branch of its own, or a call of `each`. The run
continues only as long as the result goes to an `await` that ignores it.
"""

from __future__ import annotations

import dis

from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.futures import Future, Task


def ignores_result(program: Program, task: Task) -> bool:
    """Returns whether the user's code in a task waits in a statement that consists only of its `await`."""
    frames = [frame for frame in frames_of(task) if program.is_in_own_code(frame)]
    site = program.site(frames[-1]) if frames else None
    if site is None or site["after"] is None:
        return False
    # `format/corrections.py` has put this call into such statements.
    code = frames[-1].step.__code__
    line = program.line(code, frames[-1].pc or 0)
    discarding = sum(each.argval == "discarded" and each.line_number == line for each in dis.get_instructions(code))
    return discarding >= program.awaits_in_line(code, line) > 0


def is_result_awaited(program: Program, future: Future) -> bool:
    """Returns whether code already waits for a future, directly or through `gather`, and would use its result."""
    for callback in future.callbacks:
        if isinstance(callback, Task):
            if not ignores_result(program, callback):
                return True
        elif (gathering := gathering_of(callback)) is not None and may_use_results(program, gathering):
            return True
    return False


def gathering_of(callback: object) -> Future | None:
    """Returns the `gather` that a callback belongs to. Each version has its own frozen class for it."""
    owner = getattr(callback, "__self__", None)
    return owner if isinstance(owner, Future) and hasattr(owner, "returns_exceptions") else None


def may_use_results(program: Program, gathering: Future) -> bool:
    """Returns whether code may read the list of a `gather`. That is unknown while nothing awaits it."""
    waiters = (isinstance(callback, Task) or gathering_of(callback) for callback in gathering.callbacks)
    return not gathering.callbacks or not all(waiters) or is_result_awaited(program, gathering)
