"""Sums up what a piece of code does with sleeps, steps and branches, for `deferred_work.py`."""

from __future__ import annotations

import ast
from dataclasses import dataclass, fields, replace

Starts = frozenset[ast.Call]
"""Calls that start a branch which sleeps before a step."""


@dataclass(frozen=True, slots=True)
class Summary:
    """What some code may do, including the functions that it calls."""

    sleeps: bool = False
    has_step: bool = False
    has_last_step: bool = False
    """Whether a step lies on a path that then leaves its loop or its function."""
    defers: bool = False
    """Whether a step follows a sleep. The steps that a heartbeat repeats do not count."""
    is_disarmed: bool = False
    """Whether it tests a flag, as a watchdog does to learn that it is no longer needed."""
    signals: bool = False
    """Whether it changes something by which other code can learn of its progress."""
    joins: bool = False
    """Whether it awaits something that may be a branch, or such a change."""
    returns: bool = False
    """Whether it may return before it joins."""
    pending: Starts = frozenset()
    """Those that later code may still join."""
    skipped: Starts = frozenset()
    """Those that a `return` leaves behind."""
    dropped: Starts = frozenset()
    """Those that no code can wait for."""

    def beside(self, other: Summary) -> Summary:
        """Returns the summary of code that does either."""
        return Summary(*(getattr(self, it.name) | getattr(other, it.name) for it in fields(self)))

    def then(self, later: Summary) -> Summary:
        """Returns the summary of code that does both, in this order."""
        both = self.beside(later)
        return replace(
            both,
            defers=both.defers or (self.sleeps and later.has_step),
            returns=self.returns or (later.returns and not self.joins),
            pending=later.pending if later.joins else both.pending,
            skipped=both.skipped | self.pending if later.returns else both.skipped,
        )

    def before_cleanup(self, cleanup: Summary) -> Summary:
        """Like `then`, for code that also follows a `return`."""
        return (self.as_called() if cleanup.joins else self).then(cleanup)

    def as_called(self) -> Summary:
        """Returns the summary of a call of a function with this code. Its caller continues after a `return`."""
        pending = self.pending | self.skipped
        return replace(self, has_last_step=False, returns=False, pending=pending, skipped=frozenset())


NOTHING = Summary()
JOIN = Summary(joins=True, signals=True)
"""That of code which the source does not show."""
