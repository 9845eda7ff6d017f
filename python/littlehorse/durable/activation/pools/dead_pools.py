"""Finds out that a run waits for a queue whose workers have died (03/E-7506).

    workers = [asyncio.create_task(work(queue)) for _ in range(2)]
    await queue.join()      # a worker has failed before its `task_done()`

Timers and handlers keep such a run busy, and may add items that the other workers finish. The `join` still never ends.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from littlehorse.durable.activation.pools.effects import effects_of_calls, is_of_library, is_queue, names_of
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.loop import Handle
from littlehorse.durable.machine.operations import DEADLINE

_AWAITED_EFFECTS = {"join": ("task_done",), "put": ("get", "discard")}
"""What a worker must do to end the wait in a method of its queue."""


def waits_for_dead_pool(state: RunState) -> bool:
    """Returns whether the workflow function waits for a queue that no branch or handler would serve."""
    if state.loop.main is None or not state.program.mentions("_getters"):
        return False
    timers = (operation for operation in state.loop.operations.values() if operation.kind == DEADLINE)
    limited = {handle.limited for timer in timers for handle in timer.callbacks if isinstance(handle, Handle)}
    for branch in _needed_branches(state.loop.main, limited):
        for frame in frames_of(branch):
            if is_of_library(frame.step) and is_queue(queue := names_of(frame).get("self")):
                awaited = _AWAITED_EFFECTS.get(frame.step.__code__.co_qualname.split(".")[1])
                if awaited and not _is_served(state, queue, awaited, branch, limited):
                    return True
    return False


def _needed_branches(future: Future | None, limited: set[Task | None]) -> Iterator[Task]:
    """Yields a branch, and those whose end it awaits without a timeout."""
    if future is None or future.done() or future in limited:
        return
    if isinstance(future, Task):
        yield future
    for child in [future.waiter] if isinstance(future, Task) else getattr(future, "children", ()):
        yield from _needed_branches(child, limited)


def _is_served(state: RunState, queue: Any, awaited: tuple[str, ...], waiting: Task, limited: set[Task | None]) -> bool:
    """Returns whether any code may still end a wait for a queue. An idle worker only finishes later items."""
    loop = state.loop
    getters = set(queue._getters.futures)
    busy = (it for it in loop.tasks.values() if it is not waiting and (it.waiter not in getters or it in limited))
    callees: list[object] = [frame for branch in busy if branch is not loop.main for frame in frames_of(branch)]
    callees += [callback for branch in loop.tasks.values() for callback in branch.callbacks]
    for listener in loop.listeners():
        (take,) = listener.detail
        callees += [cell.cell_contents for cell in take.__closure__]
    effects = effects_of_calls(state.program, callees)
    return any(it.kind in (*awaited, "shutdown", "cancel") and it.subject in (queue, None) for it in effects)
