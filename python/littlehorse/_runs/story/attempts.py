"""Groups the attempts of a task, so that a hundred equal ones take one line."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import groupby

from littlehorse._runs.fallback.messages import is_repeated
from littlehorse._runs.story.model import Attempt, Problem, Step, Task

_TIME = re.compile(r"^\[[-\d :.]{19,26}\] ", re.MULTILINE)
"""The start of a line in the log of a Python worker."""


def equal_attempts(attempts: Iterable[Attempt]) -> list[tuple[Attempt, ...]]:
    """Returns the series of consecutive attempts that differ in nothing but their times and workers."""
    return [tuple(series) for _, series in groupby(attempts, _content_of)]


def _content_of(attempt: Attempt) -> tuple[object, ...]:
    return attempt.status, attempt.problem, attempt.output, _TIME.sub("", attempt.log)


def repeats_attempt(step: Step, found: Problem) -> bool:
    """Returns whether the last attempt of the step's task has this message, which the server repeats as failure."""
    attempts = step.detail.attempts if isinstance(step.detail, Task) and not step.is_internal else ()
    last = attempts[-1].problem if attempts else None
    return last is not None and is_repeated(found.told, last.told)
