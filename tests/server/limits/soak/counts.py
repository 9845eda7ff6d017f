"""Counts how many attempts and runs were active at the same time, from what the workers have written."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True)
class Attempt:
    """An attempt, from its arrival at a worker until its report, or until the server may give it to another one."""

    run: str
    task_def: str
    customer: str
    received_ns: int
    ended_ns: int


def most_at_once(spans: Iterable[tuple[int, int]]) -> int:
    """Returns the largest number of spans that contain the same moment."""
    # At the same moment, ends precede beginnings.
    changes = sorted(change for begin, end in spans for change in ((begin, 1), (end, -1)))
    most = now = 0
    for _, change in changes:
        now += change
        most = max(most, now)
    return most


def most_in_a_period(times: Iterable[int], period: int) -> int:
    """Returns the largest number of times within a period, wherever it begins."""
    ordered = sorted(times)
    first = most = 0
    for last, time in enumerate(ordered):
        while time - ordered[first] >= period:
            first += 1
        most = max(most, last - first + 1)
    return most


def by_customer(attempts: Iterable[Attempt]) -> dict[str, list[tuple[int, int]]]:
    """Returns the spans of the attempts of each customer."""
    spans: dict[str, list[tuple[int, int]]] = defaultdict(list)
    for attempt in attempts:
        spans[attempt.customer].append((attempt.received_ns, attempt.ended_ns))
    return spans


def runs_by_customer(attempts: Iterable[Attempt]) -> dict[str, list[tuple[int, int]]]:
    """Returns the spans of the runs of each customer: a run is active at least from its first attempt to its last."""
    runs: dict[tuple[str, str], tuple[int, int]] = {}
    for attempt in attempts:
        key = (attempt.customer, attempt.run)
        begin, end = runs.get(key, (attempt.received_ns, attempt.ended_ns))
        runs[key] = (min(begin, attempt.received_ns), max(end, attempt.ended_ns))
    spans: dict[str, list[tuple[int, int]]] = defaultdict(list)
    for (customer, _), span in runs.items():
        spans[customer].append(span)
    return spans
