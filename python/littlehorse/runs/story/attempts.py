"""Groups the attempts of a task, so that a hundred equal ones take one line."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import groupby

from littlehorse.runs.story.model import Attempt

_TIME = re.compile(r"^\[[-\d :.]{19,26}\] ", re.MULTILINE)
"""The start of a line in the log of a Python worker."""


def equal_attempts(attempts: Iterable[Attempt]) -> list[tuple[Attempt, ...]]:
    """Returns the series of consecutive attempts that differ in nothing but their times and workers."""
    return [tuple(series) for _, series in groupby(attempts, _content_of)]


def _content_of(attempt: Attempt) -> tuple[object, ...]:
    return attempt.status, attempt.problem, attempt.output, _TIME.sub("", attempt.log)
