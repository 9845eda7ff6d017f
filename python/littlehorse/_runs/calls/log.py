"""Merges what a workflow and its tasks have logged into one log, in the order of time."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._runs.calls.records import AttemptRecord, RunRecords, StepKey, StepRecord, TaskRecord
from littlehorse._text.colour_codes import without_colour_codes
from littlehorse._text.ignored_fields import ignored_field_text
from littlehorse._values.readers.timestamps import from_milliseconds

_LINE_START = re.compile(
    r"^\[(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d{1,6})?)\] (?:(DEBUG|INFO|WARNING|ERROR|CRITICAL) )?", re.MULTILINE
)
"""What a Python worker writes before each entry: its local time, and the level of a record."""

_ZONE_STEP_MS = 15 * 60 * 1000
"""Time zones differ by multiples of this."""


@dataclass(frozen=True, slots=True)
class LogEntry:
    """What one call of a logger has written. `task` is empty for the workflow's own code, and `level` if unknown."""

    time: int
    """In milliseconds since the epoch."""
    level: str
    text: str
    task: str
    step: StepKey
    attempt: int
    """From 1."""

    def to_json(self) -> dict[str, str | int]:
        """Returns the entry for programs. `step` is the id of its row in the tree of calls."""
        return {
            "time": from_milliseconds(self.time).ToJsonString(),
            "level": self.level,
            "text": self.text,
            "task": self.task,
            "step": f"{self.step[0]}-{self.step[1]}",
            "attempt": self.attempt,
        }


def run_log(records: RunRecords) -> list[LogEntry]:
    """Returns the entries of all attempts that have ended and the server's warnings, the oldest first."""
    steps = records.steps
    logging_steps = [key for key, task in records.tasks.items() if any(attempt.log for attempt in task.attempts)]
    # Entries of the same millisecond stay in the order in which their steps have begun.
    logging_steps.sort(key=lambda key: steps[key].arrival if key in steps else 0)
    entries: list[LogEntry] = []
    for key in logging_steps:
        if key in steps:
            entries += _entries_of_task(key, records.tasks[key], is_workflow=steps[key].node == ACTIVATION_NODE)
    return sorted(_with_ignored_fields(entries, steps.values()), key=lambda entry: entry.time)


def _with_ignored_fields(entries: list[LogEntry], steps: Iterable[StepRecord]) -> list[LogEntry]:
    """Adds a warning for each value that the server has seen a step ignore. It replaces that of a worker."""
    warnings: list[LogEntry] = []
    endings: set[str] = set()
    for step in steps:
        if step.ignored is None:
            continue
        for ending in map(ignored_field_text, step.ignored.paths):
            text = f"The event {step.ignored.event}{ending}"
            warnings.append(LogEntry(step.ended or step.arrived, "WARNING", text, "", step.key, 1))
            endings.add(ending)
    repeated = tuple(endings)
    return warnings + [entry for entry in entries if entry.task or not entry.text.endswith(repeated)]


def _entries_of_task(key: StepKey, task: TaskRecord, *, is_workflow: bool) -> Iterator[LogEntry]:
    for number, attempt in enumerate(task.attempts, 1):
        for time, level, text in _entries_of_attempt(attempt):
            yield LogEntry(time, level, text, "" if is_workflow else task.name, key, number)


class _AttemptEntry(NamedTuple):
    """A line that an attempt has logged."""

    time_ms: int
    level: str
    text: str


def _entries_of_attempt(attempt: AttemptRecord) -> Iterator[_AttemptEntry]:
    """Yields time, level and text. The times are by the server's clock, and within the attempt."""
    first = attempt.started or attempt.scheduled
    last = max(attempt.ended or first, first)
    preamble, *parts = _LINE_START.split(without_colour_codes(attempt.log))
    if preamble.strip():
        yield _AttemptEntry(first, "", preamble.rstrip())
    # The pattern has two groups, so `parts` has three items for each entry: time, level and text.
    local_times = [_local_time(text) for text in parts[::3]]
    offset = _zone_offset([time for time in local_times if time is not None], first, last)
    time = first
    for local_time, level, text in zip(local_times, parts[1::3], parts[2::3], strict=True):
        if local_time is not None:
            time = min(max(local_time - offset, time), last)
        yield _AttemptEntry(time, level or "", text.rstrip())


def _local_time(text: str) -> int | None:
    try:
        return round(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp() * 1000)
    except ValueError:  # the task has logged something that only looks like a time
        return None


def _zone_offset(local_times: list[int], first: int, last: int) -> int:
    """Returns the offset of the worker's time zone: the one that puts its entries into the middle of the attempt."""
    if not local_times:
        return 0
    difference = (local_times[0] + local_times[-1] - first - last) / 2
    return round(difference / _ZONE_STEP_MS) * _ZONE_STEP_MS
