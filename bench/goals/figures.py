"""Defines the goals, compares setups with each other, and formats the table."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from bench.table import aligned


@dataclass(frozen=True)
class Goal:
    """A bound of a figure."""

    bound: float
    is_minimum: bool = False

    def __str__(self) -> str:
        return f"{'at least' if self.is_minimum else 'at most'} {self.bound:,g}"

    def is_met_by(self, value: float) -> bool:
        """Returns whether a value is within the bound."""
        return value >= self.bound if self.is_minimum else value <= self.bound


TASKS_PER_SECOND = Goal(15_000, is_minimum=True)
GAP_P50_MS = Goal(12)
GAP_P99_MS = Goal(20)
AT_MOST_TWICE = Goal(2)
MEDIAN_GAP = "ms between tasks, p50"
CAPACITY = "derived tasks/s"
TWELVE_TO_THREE = {MEDIAN_GAP: AT_MOST_TWICE, CAPACITY: Goal(3.5, is_minimum=True)}
"""Goals for the figures of twelve servers, divided by those of three."""


@dataclass(frozen=True)
class Figure:
    """A measured value."""

    case: str
    name: str
    value: float
    goal: Goal | None = None


def gap_figures(case: str, p50_ms: float, p99_ms: float, count: int) -> list[Figure]:
    """Returns the figures about the time from the completion of a task to the next task."""
    return [
        Figure(case, MEDIAN_GAP, p50_ms, GAP_P50_MS),
        Figure(case, "ms between tasks, p99", p99_ms, GAP_P99_MS),
        Figure(case, "gaps measured", count),
    ]


def ratios(twelve: Sequence[Figure], three: Sequence[Figure]) -> Iterator[Figure]:
    """Yields the figures that show how a cluster scales."""
    base = {(figure.case, figure.name): figure.value for figure in three}
    for figure in twelve:
        if figure.name in TWELVE_TO_THREE and (divisor := base.get((figure.case, figure.name))):
            yield Figure(figure.case, figure.name, figure.value / divisor, TWELVE_TO_THREE[figure.name])


def render(title: str, figures: Sequence[Figure]) -> str:
    """Returns a table with a row for each figure."""
    rows = [["case", "figure", "measured", "goal", ""]]
    for figure in figures:
        is_whole = isinstance(figure.value, int) or figure.value >= 100
        row = [figure.case, figure.name, format(figure.value, ",.0f" if is_whole else ".2f")]
        if figure.goal is None:
            row += ["", ""]
        else:
            row += [str(figure.goal), "met" if figure.goal.is_met_by(figure.value) else "MISSED"]
        rows.append(row)
    return f"{title}\n{aligned(rows, 2)}\n"
