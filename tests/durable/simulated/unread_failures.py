"""Predicts from what happens in a simulated run whether it must fail for an error that no code reads.

It watches steps fail, and branches being cancelled and ending. It does not look at the run's own list of unread
exceptions, or at its marks. The workflow names its branches: "background", "race" or "gather", and a number.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import Operation
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.tracking import touch


def _leaves(error: BaseException) -> Iterator[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        yield from itertools.chain.from_iterable(map(_leaves, error.exceptions))
    else:
        yield error


class UnreadFailures:
    """The observations of one run, whose steps all fail with different texts."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, workflow: str) -> None:
        self._clock = itertools.count(1)
        self._failed_at: dict[str, int] = {}
        self._timed_out_at: dict[int, int] = {}
        self._stopped: set[str] = set()
        self._cancelled_at: dict[int, int] = {}
        self._run_cancelled_at: int | None = None
        self._branches_before_cleanup = 0
        self.ended_gatherings: set[str] = set()
        self._winners: list[tuple[str, object]] = []
        self._losers: list[tuple[tuple[str, object], BaseException]] = []
        """Each race is given by its name and by an object of the activation in which the branch has ended."""
        self._unread: list[tuple[int, bool, BaseException]] = []
        for cls, name, watch in (
            (Operation, "settle", self._on_settled),
            (Task, "cancel", self._on_cancelled),
            (Task, "_end", self._on_ended),
        ):
            monkeypatch.setattr(cls, name, watched(getattr(cls, name), watch, workflow))

    def _on_settled(self, operation: Operation, state: str, value: object, error: BaseException | None) -> None:
        if error is not None:
            self._failed_at[str(error)] = next(self._clock)
            if operation.is_stopping:
                self._stopped.add(str(error))

    def _on_cancelled(self, task: Task, *_: object) -> None:
        if scope.is_deadline:
            self._timed_out_at[task.branch] = next(self._clock)
        elif not task.done():
            self._cancelled_at.setdefault(task.branch, next(self._clock))
        if scope.is_run_cancelled and self._run_cancelled_at is None:
            self._run_cancelled_at, self._branches_before_cleanup = next(self._clock), scope.loop.count

    def _on_ended(self, task: Task, state: str, value: object, error: BaseException | None) -> None:
        name, is_cancelled = task.get_name(), task.cancelling() > 0
        errors = [error] if isinstance(error, Exception) else []
        cells = task.get_coro().cells()
        caught = cells["failures"].cell_contents[-1:] if "_pool_" in cells and error is None else []
        for it in (*errors, *caught):
            if isinstance(it, TimeoutError) and not hasattr(it, "raised_at"):
                vars(touch(it))["raised_at"] = self._timed_out_at[task.branch]
        if name.startswith("gather"):
            # A `gather` raises its first error. It drops the later ones, which matters after a cancellation.
            errors = errors if is_cancelled and name in self.ended_gatherings else []
            if error is not None or state == "cancelled":
                self.ended_gatherings.add(name)
        elif is_cancelled and caught:  # a cancelled `each` raises no error
            errors = caught
        elif not name.startswith(("background", "race")):
            errors = []
        if name.startswith("race") and state == "finished" and error is None:
            self._winners.append((name, scope.races))
        elif name.startswith("race") and not is_cancelled:
            self._losers += [((name, scope.races), it) for it in errors]
        for it in errors:
            if not is_cancelled or self._is_after(it, self._cancelled_at.get(task.branch)):
                self._unread.append(
                    (next(self._clock), is_cancelled or task.branch > self._branches_before_cleanup, it)
                )

    def _is_after(self, error: BaseException, cancelled_at: int | None) -> bool:
        """Returns whether an error has come up after a cancellation, and not in a step that this has stopped."""
        return any(
            str(leaf) not in self._stopped
            and (vars(leaf).get("raised_at") or self._failed_at[str(leaf)]) > (cancelled_at or 0)
            for leaf in _leaves(error)
        )

    @property
    def is_cancelled(self) -> bool:
        """Whether the run has got a cancellation."""
        return self._run_cancelled_at is not None

    def errors(self) -> list[BaseException]:
        """Returns the errors for which the run must be in ERROR. A cancellation leaves only those of its cleanup."""
        at = self._run_cancelled_at
        return [
            error
            for ended_at, is_cleanup, error in self._unread
            if at is None or (is_cleanup and ended_at > at and self._is_after(error, at))
            if not self._has_lost_to_a_result(error)
        ]

    def _has_lost_to_a_result(self, error: BaseException) -> bool:
        races = (race for race, it in self._losers if it is error)
        return any(name == won and moment is then for name, moment in races for won, then in self._winners)


def watched(method: Any, watch: Any, workflow: str) -> Any:
    """Returns a method that first calls `watch` in the runs of a workflow."""

    def call(*arguments: Any) -> Any:
        if scope.host.program.signature.name == workflow:  # the runs of children have their own numbers
            watch(*arguments)
        return method(*arguments)

    return call
