"""Names the threads of a resumable WfSpec, and finds the steps at which they began. All have the same ThreadSpec."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace

from littlehorse._runs.story.model import Step, Thread, ThreadOrigin
from littlehorse._runs.story.program import Program


def without_repeated_waits(steps: Sequence[Step]) -> list[Step]:
    """Hides each wait that its thread has left only to execute an activation, and has then entered again."""
    shown = list(steps)
    for at, (wait, between, again) in enumerate(zip(steps, steps[1:], steps[2:], strict=False)):
        is_same = (wait.node, wait.frames) == (again.node, again.frames) and between.role == "activation"
        if is_same and wait.role in ("join", "condition") and not wait.failures:
            shown[at] = replace(wait, passes_on=True)
    return shown


def branch_title(steps: Sequence[Step], function: str, program: Program | None) -> str:
    """Returns the function that a branch executes, or its one operation. `function` has raised its exception."""
    first = next((it for it in steps if it.role != "activation" and it.kind not in ("entrypoint", "exit")), None)
    if first is None:
        return function or "branch"
    if first.role == "handler":
        return f"on {first.name}"
    if not (first.is_in_call and first.frames):
        return first.name
    # A frame names the outermost function around its line.
    outer = first.frames[0]
    blocks = program.blocks_around(outer) if program is not None and program.has_frame(outer) else ()
    heads = (it.removeprefix("async def ") for it in blocks if it.startswith("async def "))
    return next(heads, outer.function).partition("(")[0]


def arranged(threads: Sequence[Thread]) -> Iterator[Thread]:
    """Yields the threads that have something to show. Each branch begins at a step of thread 0, if that is known."""
    main = next((it for it in threads if it.number == 0), None)
    # Only these steps can have started a branch. At any other step, thread 0 waits for an operation of its own.
    starts = [it for it in main.steps if it.role == "join" or it.passes_on] if main else []
    times = [it.arrived.ToNanoseconds() for it in starts]
    for thread in threads:
        if not thread.is_branch:
            yield thread
        elif thread.raised or thread.error or not all(it.passes_on for it in thread.steps):
            at = bisect_right(times, thread.started.ToNanoseconds())
            origin = ThreadOrigin(0, starts[at - 1].position) if at else thread.origin
            # The end of the run halts all branches.
            yield replace(thread, origin=origin, halted_by=() if main and main.ended else thread.halted_by)
