"""Finds the waits that are so long that the work of a run would be invisible beside them on a true time axis."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from littlehorse._runs.calls.model import Period

WAITS_MAX = 20
"""Maximum number of waits that an axis shortens. With more, each would be thinner than the mark that shows it."""
WAIT_MS_MIN = 1000
"""A shorter wait is the usual time in a queue."""


def long_waits(run: Period, work: Iterable[Period], now: int) -> list[Period]:
    """Returns the periods without work that are each longer than the rest of the run, in the order of time.

    The rest excludes all the returned periods, so a wait of days does not hide one of minutes.
    """

    def length(period: Period) -> int:
        return max(0, (now if period.ended is None else period.ended) - period.started)

    longest = sorted(_idle_periods(run, work), key=length, reverse=True)[:WAITS_MAX]
    rest = length(run)
    count = 0
    for number, wait in enumerate(longest, 1):
        rest -= length(wait)
        if rest > 0 and length(wait) > max(rest, WAIT_MS_MIN):
            count = number
    return sorted(longest[:count], key=lambda wait: wait.started)


def _idle_periods(run: Period, work: Iterable[Period]) -> Iterator[Period]:
    idle_since = run.started
    for started, ended in sorted(work, key=lambda period: period.started):
        if run.ended is not None and started >= run.ended:
            break
        if started > idle_since:
            yield Period(idle_since, started)
        if ended is None:
            return
        idle_since = max(idle_since, started, ended)
    yield Period(idle_since, run.ended)
