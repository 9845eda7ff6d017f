"""Ends a pass through a loop that cannot continue: it waits for people, has left its recorded path, or hangs.

A *pass* is one execution of an agent's loop from its start, in which recorded steps are replayed. Steps may run in
parallel asyncio tasks, the *branches*. A pass may end only when no branch runs a step, so a timer starts whenever the
last running step ends. The *scope* of a step is the part of the agent that is replayed as a whole (`loop.py`).
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

from littlehorse.agents.approvals import Review
from littlehorse.agents.failures import Diverged
from littlehorse.agents.paths import enclosing_step, is_inner, scope_of
from littlehorse.agents.steps import Steps

REPLAY_SECONDS = 10.0
"""How long a new step waits for a parallel branch to reach its next recorded step. A replay takes milliseconds."""

GATHER_SECONDS = 0.02
"""How long the pass waits for the forms of parallel branches. A later form opens after the first are answered."""


class Supervisor:
    """Knows what the branches of a loop are doing.

    Parameters: `recorded` has the keys of the steps that a replay must reach. Each key begins with its scope.
    """

    def __init__(self, steps: Steps, recorded: Iterable[str], idle_seconds: float) -> None:
        self._steps = steps
        self._idle_seconds = idle_seconds
        self._unvisited = defaultdict[str, set[str]](set)
        for key in recorded:
            self._unvisited[scope_of(key)].add(key)
        self._has_only_requests = {scope for scope, keys in self._unvisited.items() if all(map(_is_request, keys))}
        for scope in filter(is_inner, self._has_only_requests):
            self.allow_other_requests(scope)
        self._replayed = defaultdict[str, asyncio.Event](asyncio.Event)
        self._reached = defaultdict[str, dict[str, None]](dict)
        self._running: set[asyncio.Task[object]] = set()
        self._blocked: dict[asyncio.Task[object], str] = {}
        self._reviews: dict[asyncio.Task[object], Review] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._is_closed = False

    def visit(self, key: str) -> None:
        """Notes that the loop has reached a step or a form."""
        scope = scope_of(key)
        self._unvisited[scope].discard(key)
        self._reached[scope][key] = None
        if not self._unvisited[scope]:
            self._replayed[scope].set()

    def is_replaying(self, scope: str) -> bool:
        """Returns whether a scope has recorded steps that the loop has yet to reach."""
        return bool(self._unvisited[scope])

    def reached(self, scope: str) -> list[str]:
        """Returns the keys of the steps and forms that the loop has reached in a scope, in their order."""
        return list(self._reached[scope])

    def allow_other_requests(self, scope: str) -> None:
        """Lets a scope ask its model other questions than before, unless a tool call has depended on the responses.

        The inner steps of a tool always may, because a tool cannot wait for a person.
        """
        if scope in self._has_only_requests:
            self._unvisited[scope].clear()

    async def admit(self, key: str) -> None:
        """Holds a new step back until the loop has reached all recorded steps of its scope (11/E-5602)."""
        scope = scope_of(key)
        if key in self._unvisited[scope] or not self._unvisited[scope]:
            self.visit(key)
            return
        if is_inner(key):  # the timer does not run, because the enclosing tool does
            with suppress(TimeoutError):
                await asyncio.wait_for(self._replayed[scope].wait(), REPLAY_SECONDS)
            if self._unvisited[scope]:
                await self._steps.interrupt(self._divergence(key))
            return
        with self._branch() as task:
            self._blocked[task] = key
            self.restart_timer()
            await self._replayed[scope].wait()
        self.visit(key)

    def require_visited(self, scope: str) -> None:
        """Raises Diverged if a loop has ended without one of its recorded tool calls or answers."""
        if skipped := [key for key in self._unvisited[scope] if not _is_request(key)]:
            raise Diverged(f"it has ended without {_describe(min(skipped))}")

    @contextmanager
    def running(self) -> Iterator[None]:
        """Keeps the pass alive during a step. An enclosing step already does so."""
        if (outer := enclosing_step.get()) is not None and outer.records_steps:
            yield
            return
        with self._branch() as task:
            self._running.add(task)
            self.restart_timer()
            yield

    async def wait_for_person(self, review: Review) -> None:
        """Blocks until the pass is cancelled or resumed. A library would hand an exception to its model."""
        with self._branch() as task:
            self._reviews[task] = review
            self.restart_timer()
            await self._steps.wait_for_answers()

    async def close(self) -> None:
        """Ends the branches that have outlived the loop, such as background tasks of a library."""
        self._is_closed = True
        self.restart_timer()
        for task in (*self._running, *self._blocked, *self._reviews):
            if not task.cancelling():
                task.cancel()
        if self._running:
            await asyncio.wait(self._running)

    def restart_timer(self) -> None:
        """Schedules the end of the pass, for the case that nothing else happens."""
        if self._timer is not None:
            self._timer.cancel()
        if self._running or self._is_closed:
            return
        seconds = REPLAY_SECONDS if self._blocked else GATHER_SECONDS if self._reviews else self._idle_seconds
        self._timer = asyncio.get_running_loop().call_later(min(seconds, self._idle_seconds), self._end_pass)

    def _end_pass(self) -> None:
        if self._reviews and not self._blocked:
            self._steps.suspend(list(self._reviews.values()))
            return
        reason: Exception = TimeoutError(f"The agent has spent more than {self._idle_seconds} seconds between steps")
        for key in self._blocked.values():
            if self._unvisited[scope_of(key)]:
                reason = self._divergence(key)
        self._steps.cancel_loop(reason)

    def _divergence(self, new: str) -> Diverged:
        skipped = min(self._unvisited[scope_of(new)])
        return Diverged(f"{_describe(new)} is new, and it has not repeated {_describe(skipped)}")

    @contextmanager
    def _branch(self) -> Iterator[asyncio.Task[object]]:
        task = asyncio.current_task()
        if task is None or self._is_closed:
            raise asyncio.CancelledError
        try:
            yield task
        finally:
            self._running.discard(task)
            self._blocked.pop(task, None)
            self._reviews.pop(task, None)
            self.restart_timer()


def _is_request(key: str) -> bool:
    return key.split("/")[1] == "model"


def _describe(key: str) -> str:
    _, kind, name, *_ = key.split("/")
    return {"model": "a model request", "tool": f"a call of {name}", "approval": f"the approval of {name}"}.get(
        kind, "a question"
    )
