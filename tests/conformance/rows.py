"""Draws rows in which every possible pair of entries from two tables occurs."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from functools import cache
from random import Random
from typing import NamedTuple

from tests.conformance.disturbances import DISTURBANCES, Moment
from tests.conformance.interfaces import INTERFACES
from tests.conformance.operations import OPERATIONS
from tests.conformance.scenes import SCENES

Pair = tuple[str, str]
_SEPARATOR = ","


class Row(NamedTuple):
    """One entry of each table. No name occurs in two tables."""

    scene: str
    operation: str
    interface: str
    disturbance: str

    def __str__(self) -> str:
        return _SEPARATOR.join(self)

    @classmethod
    def parse(cls, text: str) -> Row:
        """Reads a row as `str` writes it. Raises ValueError."""
        row = cls(*(name.strip() for name in text.split(_SEPARATOR)))
        for name, table in zip(row, (SCENES, OPERATIONS, INTERFACES, DISTURBANCES), strict=True):
            if name not in table:
                raise ValueError(f"{name!r} is none of {', '.join(table)}")
        if reason := obstacle(row):
            raise ValueError(f"there is no row {text!r}: {reason}")
        return row

    def pairs(self) -> Iterator[Pair]:
        """Yields its six pairs."""
        return itertools.combinations(self, 2)


def obstacle(row: Row) -> str | None:
    """Returns why the product has nothing that a row could do, or None."""
    scene, operation, disturbance = SCENES[row.scene], OPERATIONS[row.operation], DISTURBANCES[row.disturbance]
    if not INTERFACES[row.interface].supports(operation.method):
        return "the interface lacks the operation"
    if scene.operations is not None and row.operation not in scene.operations:
        return "the scene cannot wait for the operation"
    if scene.waits_in_child and row.operation == "event before the start":
        return "a child has no id before its start"
    if scene.waits_in_child and (row.interface, row.operation) == ("outbox", "event to a run"):
        return "an outbox names a run by its key, and the key of a child is local"
    if (row.interface, row.operation) == ("another workflow", "start") and not scene.is_python_workflow:
        return "workflows call tasks instead of starting jobs, and the scene `awaited agent` calls an agent"
    if scene.target.is_job and row.operation == "supplied result" and disturbance.moment is Moment.EFFECT:
        return "a job whose result is supplied has no effect during which an outage could begin"
    if (row.scene, row.operation, row.interface) == ("external job", "schedule", "released client"):
        return "that client writes no aliases in a schedule, and the server has no schema from which to add them"
    if row.operation == "search" and not scene.searchable:
        return "jobs and agents have no searchable values"
    return None


@cache
def possible_rows() -> list[Row]:
    """Returns all rows without an obstacle."""
    rows = itertools.starmap(Row, itertools.product(SCENES, OPERATIONS, INTERFACES, DISTURBANCES))
    return [row for row in rows if obstacle(row) is None]


def covering_rows(seed: int) -> list[Row]:
    """Returns rows with all possible pairs. Each next row is one of those that add the most pairs."""
    candidates = possible_rows().copy()
    Random(seed).shuffle(candidates)
    missing = {pair for row in candidates for pair in row.pairs()}
    rows = []
    for wanted in range(len([*candidates[0].pairs()]), 0, -1):
        for row in candidates:
            if len(missing.intersection(row.pairs())) >= wanted:
                rows.append(row)
                missing.difference_update(row.pairs())
    return rows
