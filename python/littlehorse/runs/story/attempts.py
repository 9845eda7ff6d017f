"""Groups the attempts of a task, so that a hundred equal ones take one line."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import groupby

from littlehorse.runs.story.model import Attempt


def equal_attempts(attempts: Iterable[Attempt]) -> list[tuple[Attempt, ...]]:
    """Returns the series of consecutive attempts that differ in nothing but their times and workers."""
    return [tuple(series) for _, series in groupby(attempts, lambda it: (it.status, it.problem, it.output, it.log))]
