"""The rows of a run's tree of calls. They contain no formatting, because pages and terminals show them differently."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from littlehorse._runs.calls.records import StepKey, StepRecord
from littlehorse._runs.story.program import Frame

Kind = Literal["workflow", "helper", "thread", "loop", "group", "step", "attempt", "intervention"]

FAILED = ("ERROR", "EXCEPTION")


class Period(NamedTuple):
    """Two times in milliseconds since the epoch. `ended` is None while the period lasts."""

    started: int
    ended: int | None


@dataclass(eq=False, slots=True)
class CallNode:
    """One row of the tree. Times are in milliseconds since the epoch.

    `status` is one of the contract for a run or a task, or else WAITING, CANCELLED, EXPIRED or PENDING. A row that is
    no step gets its times, its status and its counts from the rows below it.
    """

    kind: Kind
    name: str
    parent: CallNode | None = None
    frame: Frame | None = None
    """The line that has made the call, or the first line of the loop or the group."""
    children: list[CallNode] = field(default_factory=list)
    id: str = ""
    """THREAD-POSITION for a step. It stays the same while the run goes on."""
    step: StepRecord | None = None
    """The row's own step, or else the step at which its group was awaited or its branch has raised an exception."""
    status: str = "COMPLETED"
    started: int = 0
    ended: int | None = None
    arguments: str = ""
    result: str = ""
    error: str = ""
    is_handled: bool = True
    """False if its failure has ended the run."""
    note: str = ""
    """What a person has done here, such as answering its form or supplying its result."""
    is_branch: bool = False
    """Whether it runs beside its caller."""
    is_current: bool = False
    """Whether a branch is in this call, even if none of its steps is open."""
    steps: int = 0
    """The number of the steps in it; 1 for a step. The next two fields count some of these."""
    failed: int = 0
    open: int = 0

    def add(self, kind: Kind, name: str, frame: Frame | None = None) -> CallNode:
        """Adds a row below this one, and returns it."""
        child = CallNode(kind, name, self, frame)
        self.children.append(child)
        return child

    def walk(self) -> Iterator[CallNode]:
        """Yields this row and all below it, each before its children. Calls may be deeper than Python's stack."""
        pending = [self]
        while pending:
            row = pending.pop()
            yield row
            pending += reversed(row.children)

    def ancestors(self) -> Iterator[CallNode]:
        """Yields the rows above this one, the nearest first."""
        row = self.parent
        while row is not None:
            yield row
            row = row.parent

    def counts(self) -> Counter[str]:
        """Returns how often each step, helper and thread was called here, also in inner loops and groups."""
        found = Counter[str]()
        pending = self.children[::-1]
        while pending:
            row = pending.pop()
            if row.kind in ("loop", "group"):
                pending += reversed(row.children)
            elif row.kind != "attempt":
                found[row.name] += 1
        return found


@dataclass(slots=True)
class CallTree:
    """The calls of a run."""

    root: CallNode
    by_step: dict[StepKey, CallNode] = field(default_factory=dict)
    """The row of each step, also of the waits and starts that have none of their own."""
    by_id: dict[str, CallNode] = field(default_factory=dict)
    work: list[Period] = field(default_factory=list)
    """When workers have executed the attempts of its tasks."""

    def find(self, id: str) -> CallNode | None:
        """Returns the row with an id, the row of the step THREAD-POSITION, or the first row of the thread THREAD."""
        if id in self.by_id:
            return self.by_id[id]
        thread, _, position = id.partition("-")
        if not all(part.isascii() and part.isdecimal() and len(part) < 10 for part in (thread, position or "0")):
            return None
        if position:
            return self.by_step.get((int(thread), int(position)))
        return next((row for key, row in self.by_step.items() if key[0] == int(thread)), None)
