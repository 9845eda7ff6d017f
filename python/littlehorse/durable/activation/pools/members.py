"""Decides whether a branch has work left (03/E-7508).

A queue is *served* if a remaining branch takes its items. No item of such a queue may be on its way to a step:

| The item | The branch with the work |
|---|---|
| is yet to come | may still put it, whatever it waits for and however long |
| is in the queue | takes or finishes the items of that queue |
| has been taken | is in the middle of it, or holds it in a variable (`held_items.py`) |

Apart from these items, any branch has work left if it may still execute a step (`later_steps.py`), unless its `gather`
has failed.
"""

from __future__ import annotations

import ast
import enum
import functools
import itertools
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from types import CodeType
from typing import Any, NamedTuple

from littlehorse.durable.activation.pools.effects import STEP, Effect, effects_of_calls, is_queue, queues_in
from littlehorse.durable.activation.pools.held_items import HeldItems, Statements
from littlehorse.durable.activation.pools.later_steps import LaterStep, LaterSteps
from littlehorse.durable.activation.pools.paths import Paths, is_exit, is_return
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.repairs import dependants
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.loop import Handle, Loop
from littlehorse.durable.machine.operations import DEADLINE


class Remainder(enum.Enum):
    """A kind of work, as the end of a sentence about its branch."""

    PUTS = "may still put items on a queue"
    ITEMS = "has unfinished items of a queue"
    BATCH = "holds items that it has not passed on"
    STEP = "waits before a step"


class Work(NamedTuple):
    """The work that a branch has left."""

    branch: Task
    code: CodeType
    """Its outermost function of the user's code."""
    pc: int
    """The block before which that function waits. The frame forgets it when the branch is cancelled."""
    kind: Remainder
    queue: Any = None
    """The queue that has unfinished items, if that is the work."""
    queued: int = 0
    """Number of the items in that queue."""
    variable: str = ""
    """The variable that has the items of a batch, if it has a name."""
    flushers: Sequence[Task] = ()
    """The branches whose cleanup reads that variable."""
    is_endless: bool = False
    """Whether the branch will always have this work."""


def above(future: Future) -> list[Future]:
    """Returns a future, and those that wait for it directly or through others."""
    found = [future]
    for below in found:
        found += [it for it in dependants(below) if isinstance(it, Future) and it not in found]
    return found


class Pools:
    """The remaining branches of a run, as they are now."""

    def __init__(self, program: Program, loop: Loop) -> None:
        self.program = program
        self._loop = loop
        self.member = functools.cache(lambda branch: _Member(self, branch))

    def work_of(self, branches: Iterable[Task]) -> Iterator[Work]:
        """Yields the work that some branches have left."""
        return (work for branch in branches if (work := self.member(branch).work()) is not None)

    def may_get_work(self, branch: Task) -> bool:
        """Returns whether another branch may feed a queue that a branch serves, or fill a batch that it flushes."""
        if not self.served_queues:
            return False
        if queues := self.member(branch).served_queues:
            return any(it is not branch for queue in (*queues, None) for it in self._feeders.get(queue, ()))
        return self.held.is_flushing(branch)

    def may_release_step(self, branch: Task) -> bool:
        """Returns whether a branch may wake another one that has a step left, or open its guard."""
        return self.later_steps.changes_anything(branch) and any(it is not branch for it in self._first_with_steps)

    @functools.cached_property
    def _first_with_steps(self) -> list[Task]:
        """Up to two branches that have a step left, so that one of them differs from any given branch."""
        branches = (it for it in self._loop.tasks.values() if not it.cancels and self.member(it).later_step is not None)
        return list(itertools.islice(branches, 2))

    @functools.cached_property
    def _feeders(self) -> dict[Any, list[Task]]:
        found = defaultdict(list)
        for branch in self._loop.tasks.values():
            for queue in {it.subject for it in self.member(branch).effects if it.kind == "put"}:
                found[queue].append(branch)
        return found

    @functools.cached_property
    def served_queues(self) -> set[Any]:
        """The queues whose items a branch takes or finishes."""
        if not self.program.mentions("_getters"):
            return set()
        return {queue for branch in self._loop.tasks.values() for queue in self.member(branch).served_queues}

    @functools.cached_property
    def held(self) -> HeldItems:
        """The items in their variables."""
        calls = {branch: self.member(branch).calls for branch in self._loop.tasks.values()}
        return HeldItems(self.program, calls, self.served_queues)

    @functools.cached_property
    def timers(self) -> list[Handle]:
        """The open timeouts, and the calls of `call_later`."""
        deadlines = (it for it in self._loop.operations.values() if it.kind == DEADLINE)
        return [handle for it in deadlines for handle in it.callbacks if isinstance(handle, Handle)]

    @functools.cached_property
    def later_steps(self) -> LaterSteps:
        """The steps that they may still execute."""
        return LaterSteps(self.program, self._loop, self.timers)

    def is_fed_by(self, effects: Iterable[Effect]) -> bool:
        """Returns whether some effects may put an item on a served queue."""
        return any(it.kind == "put" and (it.subject is None or it.subject in self.served_queues) for it in effects)


class _Member:
    """A branch that may belong to a pool."""

    def __init__(self, pool: Pools, branch: Task) -> None:
        self._pool = pool
        self._program = program = pool.program
        self._branch = branch
        self._frames = frames_of(branch)
        own = [frame for frame in self._frames if program.is_in_own_code(frame)]
        self.calls = [Paths(program, frame) for frame in own]
        """Its calls of the user's code, outermost first."""
        self.effects = effects_of_calls(program, own) if program.mentions("_getters") else set()

    def work(self) -> Work | None:
        """Returns the work that it has left, if any."""
        if self.calls and self._pool.served_queues and (work := self._taken_work() or self._future_work()):
            return work
        step = self.later_step
        return None if step is None else self._described(Remainder.STEP, is_endless=step.is_endless)

    @functools.cached_property
    def later_step(self) -> LaterStep | None:
        """The step that it may still execute, apart from those for the items of its queues."""
        if any(map(_is_ended_gather, above(self._branch))):
            return None
        return self._pool.later_steps.of(self._branch, serves_queue=bool(self.served_queues))

    def _queues(self, *kinds: str) -> set[Any]:
        return {it.subject for it in self.effects if it.kind in kinds and it.is_own}

    @functools.cached_property
    def served_queues(self) -> list[Any]:
        """The queues whose items it takes or finishes."""
        queues = self._queues("get", "task_done")
        if None in queues:  # the code chooses the queue later, so it may be any that it does not fill
            held = (value for call in self.calls for value in call.names.maps[0].values())
            queues |= set(queues_in(held)) - self._queues("put", "discard")
        return [queue for queue in queues if queue is not None and not self._borrows_from(queue)]

    def _borrows_from(self, queue: object) -> bool:
        """Returns whether it always puts back what it takes, so that the queue is a store of resources."""
        taking, putting = Effect("get", queue), Effect("put", queue)
        for call in self.calls if putting in self.effects else ():
            if putting in call.effects(call.cleanup(self._program.sites(call.frame))):
                return True
            for start, statement in call.awaits().items():
                if call.has_effect(taking, statement):
                    passed = list(call.ahead(functools.partial(call.has_effect, putting), start))
                    if statement not in passed and not any(map(is_return, passed)):
                        return True
        return False

    def _described(self, kind: Remainder, **details: Any) -> Work:
        frame = self.calls[0].frame if self.calls else self._frames[0]
        return Work(self._branch, frame.step.__code__, frame.pc or 0, kind, **details)

    @functools.cached_property
    def _awaited_queues(self) -> list[Any]:
        """The queues for whose next item it waits."""
        return [it for it in self.served_queues if any(self._branch in above(getter) for getter in it._getters.futures)]

    def _taken_work(self) -> Work | None:
        """Returns its work if an item is in its queue or in its hands."""
        for queue in self.served_queues:
            if any(item is not None for item in queue._queue) or (  # None only tells a worker to end
                _has_taken(queue) and not self._awaited_queues and self._has_step_ahead(queue)
            ):
                return self._described(Remainder.ITEMS, queue=queue, queued=len(queue._queue))
        held, holder = self._pool.held, None
        if not self._awaited_queues:
            holder = held.in_hand(self._branch, self._before_next_item(), is_consumer=bool(self.served_queues))
        if holder is None and self.served_queues:
            holder = held.in_batch(self._branch)
        return holder and self._described(Remainder.BATCH, variable=holder.name, flushers=held.flushers(holder))

    def _future_work(self) -> Work | None:
        """Returns its work if it may put an item on a served queue without getting another one first."""
        pool, statements = self._pool, self._before_next_item()
        if self._awaited_queues:  # a batcher may flush after a timeout, but this one holds nothing
            statements = [it for it in statements if not pool.held.uses_items(*it)]
        effects = set[Effect]().union(*(call.effects([statement]) for call, statement in statements))
        if not self.served_queues:
            effects |= effects_of_calls(self._program, self._branch.callbacks)
        if pool.is_fed_by(effects):
            can_end = all(any(map(is_exit, call.ahead(catches=True))) for call in self.calls)
            is_repeating = bool(self._awaited_queues or not self.served_queues)
            return self._described(Remainder.PUTS, is_endless=is_repeating and not can_end)
        timed = effects_of_calls(self._program, (it.callback for it in pool.timers)) if self.served_queues else ()
        is_due = any(it.kind == "put" and it.subject in self.served_queues for it in timed)
        return self._described(Remainder.ITEMS) if is_due else None

    def _before_next_item(self) -> Statements:
        """Returns the statements that it may execute before it turns to a queue that it serves."""
        is_limited = any(it.limited is self._branch for it in self._pool.timers)
        found: list[tuple[Paths, ast.stmt]] = []
        for call in reversed(self.calls):

            def is_end(statement: ast.stmt, call: Paths = call) -> bool:
                return any(_turns_to(queue, call, statement) for queue in self.served_queues)

            if self._awaited_queues:
                statements = list(call.after_timeout(is_end)) if is_limited else []
            else:
                statements = list(call.ahead(is_end, catches=is_limited or not self.served_queues))
            found += [(call, statement) for statement in statements]
            if self.served_queues and not self._awaited_queues and not any(map(is_return, statements)):
                break
        return found

    def _has_step_ahead(self, queue: object) -> bool:
        """Returns whether it is in a step, or may reach one before it ends or turns to a queue again.

        Passing an item on and finishing it count as steps.
        """
        innermost, waiter = self.calls[-1], self._branch.waiter
        if isinstance(waiter, Task) or hasattr(waiter, "returns_exceptions"):
            return True
        if STEP in innermost.effects([innermost.waiting]):
            return True
        finishing = {Effect("task_done", queue)}
        if any(finishing & call.effects(call.cleanup([call.site])) for call in self.calls):
            return True
        for call in reversed(self.calls):
            statements = list(call.ahead(functools.partial(_turns_to, queue, call)))
            effects = call.effects(statements)
            if effects & {STEP, *finishing} or any(it.kind == "put" and is_queue(it.subject) for it in effects):
                return True
            if not any(map(is_return, statements)):
                break
        return False


def _is_ended_gather(future: Future) -> bool:
    """Returns whether a `gather` has passed on the exception of one branch. The code has then awaited the others."""
    return hasattr(future, "returns_exceptions") and future.done()


def _has_taken(queue: Any) -> bool:
    """Returns whether an item has left a queue, and has had no `task_done`."""
    return bool(queue._unfinished > len(queue._queue))


def _turns_to(queue: object, call: Paths, statement: ast.stmt) -> bool:
    """Returns whether a statement takes an item from a queue, or asks whether there is one."""
    uses = (it.subject for it in call.effects([statement]) if it.kind in ("get", "test") and it.is_own)
    return any(subject in (queue, None) for subject in uses)
