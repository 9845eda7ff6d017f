"""Decides whether a waiting branch may still execute a step (03/E-7508).

Any step on any path counts, also in helpers. Only these do not:

* A step behind a guard that is known to skip it (`known_values.py`), or behind an event that no code can set.
* A step in a block that the cancellation executes, or in an `except` clause that no timeout or `raise` leads to.
* The steps that an *endless loop* repeats, while it is between two rounds. A loop is endless if only other code can
  end it, like that of a heartbeat or a listener. A round begins with its first step or input.
* The steps that the loop of a queue's worker repeats. `members.py` decides whether that worker has an item.
"""

from __future__ import annotations

import ast
import functools
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from typing import NamedTuple

from littlehorse.durable.activation.pools.effects import is_of_library, unwrapped
from littlehorse.durable.activation.pools.known_values import (
    Changes,
    KnownValues,
    Namespace,
    content_of,
    namespace_of_frame,
)
from littlehorse.durable.activation.pools.outlooks import Outlook, OutlookReader, ProgramCode
from littlehorse.durable.activation.pools.paths import successors_of
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.format.handlers import Blocks
from littlehorse.durable.machine.frames import Coroutine, Frame
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.loop import Handle, Loop
from littlehorse.durable.machine.operations import SLEEP

_SELF_REPORTING = frozenset(("_handle", "_answer", "_remind"))
"""The outermost functions of the branches with other rules: handlers (03/E-7504), and the reminders of a form."""

Walk = dict[int, Outlook]
Edges = Mapping[int, set[int]]


class LaterStep(NamedTuple):
    """A step that a branch may still execute."""

    is_endless: bool = False
    """Whether the branch would have one at each of its waits."""


class _OpenLoop(NamedTuple):
    """A loop inside which a frame waits."""

    frame: Frame
    head: int
    body: set[int]
    """Its other blocks."""


class _Round(NamedTuple):
    """What each round of an endless loop may do."""

    takes_work: bool
    """Whether it empties a collection that has items now, resets a value that other code has set, or catches up."""
    waits: int
    """Number of the awaits at which the end of the run could cancel it."""


def _reached(starts: Iterable[int], edges: Edges, within: Container[int] | None = None) -> set[int]:
    """Returns the blocks that follow some blocks, directly or through those `within` a part."""
    found, pending = set[int](), list(starts)
    for number in pending:
        new = edges.get(number, set()) - found
        pending += (it for it in new if within is None or it in within)
        found |= new
    return found


def _loops_around(frame: Frame, edges: Edges) -> Iterator[_OpenLoop]:
    """Yields the loops inside which a frame waits, innermost first.

    Lowering numbers the head of a loop, then the two blocks that follow the loop, and then the blocks of its body.
    """
    for head in sorted({it for number, targets in edges.items() for it in targets if it <= number}, reverse=True):
        later = {it for it in edges if it > head + 2}
        body = _reached([head], edges, later) & later
        if frame.pc in body and any(head in edges[it] for it in body):
            yield _OpenLoop(frame, head, body)


class _RoundReader(OutlookReader):
    """Reads a round of a loop as if other code never asked the loop to end."""

    def __init__(self, code: ProgramCode, values: KnownValues, loop: _OpenLoop, *, may_raise: bool) -> None:
        super().__init__(code, values, may_raise=may_raise)
        self._loop = loop

    def _decide(self, statement: ast.If, names: Namespace) -> bool | None:
        truth = super()._decide(statement, names)
        match statement.body[-1]:
            case ast.Return(ast.Tuple([ast.Constant("jump"), ast.Constant(int(number)), _])):
                leaves = number != self._loop.head and number not in self._loop.body
            case last:
                leaves = isinstance(last, ast.Return)
        return False if truth and leaves and not self._depth else truth

    def _continues_after(self, operand: ast.AST) -> bool:
        """Stops at a wait for an event under a timeout, which serves as a sleep that other code can cut short."""
        calls = (it.func for it in ast.walk(operand) if isinstance(it, ast.Call) and not it.args)
        return bool(self._depth) or not (self.may_raise and any(getattr(it, "attr", "") == "wait" for it in calls))


class _UnguardedReader(OutlookReader):
    """Reads every path, as for code that was executed when its guards may have had other values."""

    def _decide(self, statement: ast.If, names: Namespace) -> bool | None:
        return None


def _until_stable[R: OutlookReader, T](
    changes: Changes, new_reader: Callable[[bool], R], read: Callable[[R], T]
) -> tuple[R, T]:
    """Repeats a pass until it finds no further change or exception. Returns the last reader, and its result."""
    emptied: list[tuple[object, str]] = []
    reset = set[str]()
    may_raise = False
    while True:
        count, reader = changes.count(), new_reader(may_raise)
        may_raise, result = reader.may_raise, read(reader)
        reader.emptied = emptied = [*emptied, *reader.emptied]
        reader.reset = reset = reset | reader.reset
        if (count, may_raise) == (changes.count(), reader.may_raise):
            return reader, result
        may_raise = reader.may_raise


def _has_step(*walks: Walk) -> bool:
    return any(outlook.has_step for walk in walks for outlook in walk.values())


class LaterSteps:
    """The remaining branches of a run, as they are now. `timers` are its open timeouts and calls of `call_later`."""

    def __init__(self, program: Program, loop: Loop, timers: Collection[Handle]) -> None:
        self._program = program
        self._loop = loop
        self._timers = timers
        self._limited = {timer.limited for timer in timers}
        self._code = ProgramCode(program)
        self._edges: dict[int, Edges] = {}

    def of(self, branch: Task, *, serves_queue: bool) -> LaterStep | None:
        """Returns the step that a branch may still execute, if any."""
        frames = frames_of(branch)
        if frames and is_of_library(frames[0].step) and frames[0].__name__ in _SELF_REPORTING:
            return None
        reader = _UnguardedReader(self._code, KnownValues(self._program, Changes()), may_raise=True)
        if self._has_library_step(reader, branch):
            return LaterStep()
        if not _has_step(*self._ahead(reader, self._own_frames(branch)).values()):
            return None
        # The changes of other branches can only add steps, and finding these changes means reading all branches.
        step = self._step_with(KnownValues(self._program, Changes()), branch, serves_queue)
        return self._step_with(self._values, branch, serves_queue) if step is None else step

    def _step_with(self, values: KnownValues, branch: Task, serves_queue: bool) -> LaterStep | None:
        """As `of`, if the branch may rely on some values."""
        if self._is_blocked(branch, values):
            return None
        own = self._own_frames(branch)
        reader, ahead = _until_stable(
            values.changes,
            lambda may_raise: OutlookReader(self._code, values, may_raise=may_raise or branch in self._limited),
            lambda it: self._ahead(it, own),
        )
        if not _has_step(*ahead.values()):
            return None
        loops = [loop for frame in own for loop in _loops_around(frame, self._edges_of(frame))]
        if serves_queue and loops:
            return LaterStep() if self._has_final_step(loops[-1], own, ahead) else None
        for loop in loops:
            if (found := self._endless_round(branch, loop)) is not None:
                if self._has_final_step(loop, own, ahead) or found.takes_work:
                    return LaterStep()
                return LaterStep(is_endless=found.waits <= 1) if self._is_in_round(reader, loop, own, ahead) else None
        return LaterStep()

    def changes_anything(self, branch: Task) -> bool:
        """Returns whether a branch may change a variable or an object, on which the steps of others may depend."""
        reader = OutlookReader(self._code, KnownValues(self._program, changes := Changes()), may_raise=True)
        self._ahead(reader, self._own_frames(branch))
        return changes.count() > 0

    def _own_frames(self, branch: Task) -> list[Frame]:
        """Returns the calls of the user's code in which a branch waits, innermost first."""
        return [frame for frame in reversed(frames_of(branch)) if self._program.is_in_own_code(frame)]

    def _edges_of(self, frame: Frame) -> Edges:
        blocks = self._program.blocks(frame)
        if id(blocks) not in self._edges:
            self._edges[id(blocks)] = _edges_in(blocks)
        return self._edges[id(blocks)]

    @functools.cached_property
    def _values(self) -> KnownValues:
        """The values that no branch, handler, timer or callback may change, not even in its cleanup."""
        values = KnownValues(self._program, Changes())
        branches = self._loop.tasks.values()
        callees: list[object] = [it for timer in self._timers for it in (timer.callback, *timer.arguments)]
        callees += (callback for branch in branches for callback in branch.callbacks)
        callees += (content_of(cell) for it in self._loop.listeners() for cell in it.detail[0].__closure__)

        def read(reader: OutlookReader) -> None:
            reader.follow_all(callees, Outlook())
            for branch in branches:
                self._has_library_step(reader, branch)
                if not self._is_blocked(branch, values):
                    self._ahead(reader, self._own_frames(branch), has_cleanup=True)

        _until_stable(values.changes, lambda _: OutlookReader(self._code, values, may_raise=True), read)
        return values

    def _has_library_step(self, reader: OutlookReader, branch: Task) -> bool:
        """Returns whether a branch is to make further calls for `each`, or sleeps before a decorator repeats a step."""
        frames, callees = frames_of(branch), list[object]()
        if frames and (cells := frames[0].cells()).keys() >= {"_pool_", "started", "listed", "failures"}:
            listed, started, failures = (cells[it].cell_contents for it in ("listed", "started", "failures"))
            callees += () if failures else listed[started:]
        if getattr(branch.waiter, "kind", None) == SLEEP:
            for frame in reversed(frames):
                if not is_of_library(frame.step):
                    break
                callees += map(content_of, frame.cells().values()) if frame.__name__ != "sleep" else ()
        reader.follow_all(callees, outlook := Outlook())
        return outlook.has_step

    def _is_blocked(self, branch: Task, values: KnownValues) -> bool:
        """Returns whether a branch waits without a timeout for an event or a condition that no code can bring about."""
        if branch in self._limited:
            return False
        for frame in (it for it in frames_of(branch) if is_of_library(it.step)):
            name, cells = frame.step.__code__.co_qualname, frame.cells()
            if name in ("Event.wait", "Condition.wait"):
                return values.changes.methods_of(content_of(cells["self"])).isdisjoint(("set", "notify", "notify_all"))
            if name == "until":
                names = Namespace(cells, {}, {})
                return values.truth(ast.Call(ast.Name("condition"), [], []), names) is False
        return False

    def _walk(
        self, reader: OutlookReader, frame: Frame, starts: Iterable[int], within: Collection[int] | None = None
    ) -> Walk:
        return reader.walk(self._program.blocks(frame), namespace_of_frame(self._program, frame), starts, within)

    def _ahead(self, reader: OutlookReader, frames: list[Frame], has_cleanup: bool = False) -> dict[Frame, Walk]:
        """Returns the blocks that the frames of a branch may execute."""
        found, is_resumed = {}, True
        for frame in frames:
            found[frame] = self._walk(reader, frame, _starts_of(frame, reader.may_raise, is_resumed, has_cleanup))
            actions = {action[0] for kind, action in frame.blocks if kind == "interrupted"}
            reader.may_raise |= "raise" in actions
            has_return = "return" in actions or any(it.returns for it in found[frame].values())
            is_resumed = has_return or type(frame) is not Coroutine  # the caller of a generator continues at a `yield`
        return found

    def _endless_round(self, branch: Task, loop: _OpenLoop) -> _Round | None:
        """Returns a round of a loop that only other code can end; None for any other loop."""
        values = KnownValues(self._program, Changes(), has_time_passed=False)
        reader, walk = _until_stable(
            values.changes,
            lambda may_raise: _RoundReader(self._code, values, loop, may_raise=may_raise or branch in self._limited),
            lambda it: self._walk(it, loop.frame, [loop.head], loop.body),
        )
        if any(it.returns or it.successors.keys() - loop.body - {loop.head} for it in walk.values()):
            return None
        # A collection that the loop both fills and takes single items from is a window of recent values.
        takes_work = any(how == "clear" or "append" not in values.changes.methods_of(it) for it, how in reader.emptied)
        waits = set[ast.AST]().union(*(it.waits for it in walk.values()))
        takes_work |= bool(reader.reset - reader.refilled) or any(self._is_behind(it, loop, values) for it in waits)
        return _Round(takes_work, len(waits))

    def _is_behind(self, wait: ast.AST, loop: _OpenLoop, in_rounds: KnownValues) -> bool:
        """Returns whether a wait is for a condition that holds now, and that the rounds of its loop may end."""
        names, now = namespace_of_frame(self._program, loop.frame), KnownValues(self._program, Changes())
        match wait:
            case ast.Call(callee, [condition, *_]) if getattr(now.value(callee, names), "__name__", "") == "until":
                test = (
                    lambda_.body
                    if isinstance(lambda_ := unwrapped(condition), ast.Lambda)
                    else ast.Call(condition, [], [])
                )
                return now.truth(test, names) is True and in_rounds.truth(test, names) is None
        return False

    def _has_final_step(self, loop: _OpenLoop, frames: list[Frame], ahead: Mapping[Frame, Walk]) -> bool:
        """Returns whether a step may follow a loop, or lies on a way out of it."""
        edges, blocks = self._edges_of(loop.frame), self._program.blocks(loop.frame)
        for number in (number for number, outlook in ahead[loop.frame].items() if outlook.has_step):
            following = _reached([number], edges, loop.body)
            is_in_cleanup = any(_ends_handler(blocks[it]) for it in following & loop.body)
            if number not in (loop.head, *loop.body) or not (loop.head in following or is_in_cleanup):
                return True
        return _has_step(*(ahead[it] for it in frames[frames.index(loop.frame) + 1 :]))

    def _is_in_round(
        self, reader: OutlookReader, loop: _OpenLoop, frames: list[Frame], ahead: Mapping[Frame, Walk]
    ) -> bool:
        """Returns whether the present round of a loop may have had a step or an input, and may have a step left."""
        inner = frames[: frames.index(loop.frame)]
        starts = loop.body.intersection(_starts_of(loop.frame, reader.may_raise))
        if not _has_step(self._walk(reader, loop.frame, starts, loop.body), *(ahead[it] for it in inner)):
            return False
        return self._has_begun(loop.frame, loop.head, loop.body) or any(self._has_begun(it, 0, None) for it in inner)

    def _has_begun(self, frame: Frame, first: int, within: Collection[int] | None) -> bool:
        """Returns whether a step or an input lies on a path from a block to the `await` of a frame."""
        values = KnownValues(self._program, Changes())
        walk = self._walk(_UnguardedReader(self._code, values, may_raise=True), frame, [first], within)
        edges = {number: outlook.successors.keys() - {first} for number, outlook in walk.items()}
        waiting = {number for number in walk if frame.pc in edges[number]}
        busy = (number for number, outlook in walk.items() if outlook.has_step or outlook.has_input)
        return not waiting.isdisjoint(_reached(busy, edges))


def _edges_in(blocks: Blocks) -> Edges:
    edges = {number: set(successors_of(block)) for number, block in blocks.items()}
    return {number: targets & edges.keys() for number, targets in edges.items()}


def _ends_handler(block: Iterable[ast.stmt]) -> bool:
    """Returns whether a block continues what its `finally` clause has interrupted."""
    last = next((it for it in block if isinstance(it, ast.Return)), None)
    return last is not None and isinstance(last.value, ast.Call)


def _starts_of(frame: Frame, may_raise: bool, is_resumed: bool = True, has_cleanup: bool = False) -> list[int]:
    """Returns the blocks at which a frame may continue."""
    starts = [frame.pc or 0] if is_resumed else []
    for kind, detail in frame.blocks:
        if kind == "interrupted":
            starts += detail[1:2] if detail[0] == "jump" else ()
        elif has_cleanup if kind == "finally" else may_raise:
            starts.append(detail)
    return starts
