"""Sums up the visits of each step, so that two runs or two versions of a workflow can be compared."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import Any, NamedTuple

from littlehorse._runs.fallback.names import is_internal, node_number, node_title
from littlehorse._runs.story.program import thread_title
from littlehorse._web.dashboard.comparison.recording import EXCEPTED, FAILED, NodeKey, Recording

# Kinds of nodes that do nothing themselves.
PASSING = ("entrypoint", "exit", "nop")


@dataclass(slots=True)
class StepTotals:
    """The visits of a step: their number, their duration in ms (in total, or the median), and how many failed.

    `retries` is the number of attempts after the first of each visit.
    """

    times: int = 0
    ms: int = 0
    failed: int = 0
    retries: int = 0


class StepName(NamedTuple):
    """What identifies a step across versions."""

    thread_spec: str
    title: str
    number: int
    """Its number among the steps with the same title."""


def totals_of(recording: Recording) -> dict[StepName, StepTotals]:
    """Returns the visits of each step of a run, with their duration in total."""
    found: dict[StepName, StepTotals] = {}
    names = step_names(recording.keys)
    for times in recording.threads.values():
        for node, arrived, ended, state in zip(times.nodes, times.arrived, times.ended, times.states, strict=True):
            name = names.get(node)
            if name is not None:
                totals = found.setdefault(name, StepTotals())
                totals.times += 1
                totals.ms += max(0, ended - arrived) if ended else 0
                totals.failed += state in (FAILED, EXCEPTED)
    for (thread, position), attempts in recording.attempts.items():
        if name := names.get(recording.threads[thread].nodes[position]):
            found[name].retries += len(attempts) - 1
    return found


def step_names(keys: list[NodeKey]) -> dict[int, StepName]:
    """Returns for the index of each key a name that identifies its step across versions, without node numbers."""
    seen: Counter[tuple[str, str]] = Counter()
    found = {}
    for index in sorted(
        range(len(keys)), key=lambda index: (keys[index].thread_spec, node_number(keys[index].node) or 0)
    ):
        thread, node, kind = keys[index]
        if kind not in PASSING and not is_internal(node):
            title = node_title(node)
            found[index] = StepName(thread, title, seen[thread, title])
            seen[thread, title] += 1
    return found


def compare_totals(one: dict[StepName, StepTotals], other: dict[StepName, StepTotals]) -> list[dict[str, Any]]:
    """Returns a row for each step, those with the largest difference first."""

    def rows() -> Iterator[dict[str, Any]]:
        for name in dict.fromkeys([*one, *other]):
            sides = [side.get(name) for side in (one, other)]
            fields = [None if side is None else asdict(side) for side in sides]
            yield {
                "thread": thread_title(None, name.thread_spec),
                "title": name.title,
                "one": fields[0],
                "other": fields[1],
            }

    def difference(row: dict[str, Any]) -> int:
        return abs(int((row["one"] or {"ms": 0})["ms"]) - int((row["other"] or {"ms": 0})["ms"]))

    return sorted(rows(), key=difference, reverse=True)
