"""Keeps a workflow from using the result of a step that a rescue has skipped (03/E-7505).

    if any(await asyncio.gather(is_fraud(payee), is_sanctioned(payee))): ...

If a check is skipped, no value can stand for its result. A statement of the user's code that awaits the step directly
is left out if it ignores the result, or only assigns it to variables (`repairs.py`). These are then unbound, whatever
they held, and the run fails when it reads one. If the step is a branch of its own, or a call of `each`, the run
continues only as long as the result goes to an `await` that ignores it. A helper's `return await` only passes the
result on, so its caller decides.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator

from littlehorse._definitions.missing_results import Remedy
from littlehorse.durable.activation.failures import SkipFault
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.format.notes import Notes
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.operations import Call
from littlehorse.durable.machine.scope import scope


def _targets(program: Program, frame: Frame) -> list[ast.expr] | None:
    """Returns the targets of the statement in which a frame waits; None if it does more than assign the result."""
    site = program.site(frame)
    if site is None or site["after"] is None:
        return None
    block = program.blocks(frame)[frame.pc or 0]
    # Any other assignment in that block clears a temporary variable.
    assignments = (it for it in block if isinstance(it, ast.Assign) and "_v_" in _reads(it.value))
    return [target for assignment in assignments for target in assignment.targets]


def _reads(node: ast.AST) -> Iterator[str]:
    return (it.id for it in ast.walk(node) if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Load))


def assigned_variables(program: Program, frame: Frame) -> set[str]:
    """Returns the variables that get the result for which a frame waits, or a part of it."""
    parts = (part for target in _targets(program, frame) or () for part in ast.walk(target))
    return {part.id for part in parts if isinstance(part, ast.Name)}


def ignores_result(program: Program, task: Task) -> bool:
    """Returns whether the user's code in a task waits in a statement that consists only of its `await`."""
    return is_ignored_by(program, [frame for frame in frames_of(task) if program.is_in_own_code(frame)])


def receiving_frames(program: Program, task: Task) -> list[Frame]:
    """Returns the frames of a task, without the innermost ones that only return the result of its step."""
    frames = frames_of(task)
    awaited = frames[-1].inner if frames else None
    if type(awaited) is Call:
        while frames and frames[-1].inner is awaited and _returns_result(program, frames[-1]):
            awaited = frames.pop()
        if (frames[-1].inner if frames else task.coroutine) is awaited:  # no adapter, as of `async for`, lies between
            return frames
    return frames_of(task)


def _returns_result(program: Program, frame: Frame) -> bool:
    """Returns whether a frame waits in a `return await` of the user's code."""
    block = program.blocks(frame)[frame.pc or 0] if program.is_in_own_code(frame) else ()
    match [statement for statement in block if "_v_" in _reads(statement)]:
        case [ast.Return(ast.Tuple([ast.Constant("return"), ast.Name("_v_")]))]:
            return True
    return False


def is_ignored_by(program: Program, frames: list[Frame]) -> bool:
    """Returns whether a result that reaches the innermost of some frames is dropped there."""
    return bool(frames) and program.is_in_own_code(frames[-1]) and _targets(program, frames[-1]) == []


def can_leave_out(program: Program, frame: Frame) -> bool:
    """Returns whether a frame can continue without the statement in which it waits, and would notice a missing result.

    An item or an attribute would silently be absent, or keep its earlier value. A variable that the compiler has added
    stands for a part of an expression, which nobody could correct later.
    """
    if (targets := _targets(program, frame)) is None:
        return False
    if any(isinstance(part, ast.Subscript | ast.Attribute) for target in targets for part in ast.walk(target)):
        return False
    names = assigned_variables(program, frame)
    added = {name for name in names if name.strip("_") and name.startswith("_") and name.endswith("_")}
    statements = (statement for block in program.blocks(frame).values() for statement in block)
    return not added or all(added.isdisjoint(_reads(statement)) for statement in statements)


def unbound_name(error: NameError) -> str:
    """Returns the variable that an error is about. An UnboundLocalError has it only in its text."""
    return error.name or "".join(str(error).split("'")[1:2])


def refuse_skipped_variable(notes: Notes, error: NameError) -> None:
    """Records a Fault in the scope if an error comes from reading a variable that a skip has unbound."""
    name = unbound_name(error)
    if (skipped := notes.get("skipped", {}).get(name)) is not None:
        remedy: Remedy = "retry" if name in scope.unbound else "correction" if skipped["can_correct"] else "rerun"
        fault = SkipFault(skipped["step"], name, remedy)
        fault.__cause__ = error
        fault.with_traceback(error.__traceback__)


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


def may_use_results(program: Program, future: Future) -> bool:
    """Returns whether code may read the result of a `gather` or a branch. That is unknown while nothing awaits it."""
    waiters = (isinstance(callback, Task) or gathering_of(callback) for callback in future.callbacks)
    return not future.callbacks or not all(waiters) or is_result_awaited(program, future)
