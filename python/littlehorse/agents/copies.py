"""Chooses the tasks whose checkpoints a long run copies into one, so that a replay needs few reads (11/E-6623).

Without copies, each task reads every checkpoint before it, and the reads of a run grow with the square of its waits.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from littlehorse.model import VariableValue
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES

TASKS_PER_COPY = 8
"""Number of tasks in a first copy, and of copies in a larger one. Most runs have fewer tasks."""

COPY_BYTES_MAX = STORED_VALUE_MAX_BYTES // 3
"""Size up to which checkpoints are copied. To read larger ones costs more than their calls do."""


class Segment(NamedTuple):
    """The checkpoints of one task, or the copy of those of several."""

    task_count: int
    values: list[VariableValue]


def count_to_copy(segments: Sequence[Segment]) -> int:
    """Returns how many of the latest segments should now be merged into one copy."""
    chosen, goal = 0, TASKS_PER_COPY
    task_count = size = 0
    for count, segment in enumerate(reversed(segments), 1):
        size += sum(value.ByteSize() for value in segment.values)
        if segment.task_count >= goal or size > COPY_BYTES_MAX:
            break
        task_count += segment.task_count
        if task_count >= goal:
            chosen, goal = count, goal * TASKS_PER_COPY
    return chosen
