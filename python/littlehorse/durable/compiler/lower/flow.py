"""Defines what is known at a place of the graph, the constructs around it, and what passes pass on to each other."""

from __future__ import annotations

import ast
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from littlehorse.durable.compiler.graph import Edge, Line
from littlehorse.durable.compiler.lower.scopes import UNBOUND, Frame, Position, Variable
from littlehorse.durable.compiler.lower.value import Share, Value
from littlehorse.durable.values.types import Type

NOT_ASSIGNED = frozenset((UNBOUND,))


@dataclass
class State:
    """What may be true at a place, whichever way a run has come."""

    assignments: dict[Variable, frozenset[Position]] = field(default_factory=dict)
    """The assignments that a read may see."""
    links: dict[str, frozenset[Share]] = field(default_factory=dict)
    """The objects that each variable has in common with others."""
    outdated: dict[str, str] = field(default_factory=dict)
    """The variables whose objects were changed in a way that their stored values lack, with the reason."""

    def copy(self) -> State:
        """Returns a state that changes independently."""
        return State(dict(self.assignments), dict(self.links), dict(self.outdated))

    def merge(self, other: State) -> State:
        """Returns the state behind two ways that meet."""
        mine, theirs = self.assignments, other.assignments
        assignments = mine | theirs
        for variable in assignments:
            first, second = mine.get(variable, NOT_ASSIGNED), theirs.get(variable, NOT_ASSIGNED)
            if first is not second:
                assignments[variable] = first | second
        links = other.links | self.links
        for name, shares in other.links.items():
            if links[name] is not shares:
                links[name] |= shares
        return State(assignments, links, other.outdated | self.outdated)


@dataclass
class Path:
    """A place of the graph: the edges that lead to it and have no sink yet. Without edges, no run reaches it."""

    edges: list[Edge] = field(default_factory=list)
    state: State = field(default_factory=State)


@dataclass
class Loop:
    """The body of a loop."""

    breaks: list[Path] = field(default_factory=list)
    continues: list[Path] = field(default_factory=list)


@dataclass
class Catch:
    """The body of `try`. The paths of its failures have the exception in `variable`."""

    variable: str
    paths: list[Path] = field(default_factory=list)


@dataclass
class Cleanup:
    """Code before `finally`. `lower` adds the clause to a jump that leaves it."""

    lower: Callable[[], None]


@dataclass
class Handling:
    """Code that runs because of an exception. `variable` is that of `as`."""

    error: Value
    variable: Variable | None = None


@dataclass
class Body:
    """The body of an inlined function, with the place, the value and the lines of each `return`."""

    returns: list[tuple[Path, Value]] = field(default_factory=list)
    lines: list[tuple[Line, ...]] = field(default_factory=list)


@dataclass
class Cancellation:
    """Code that is cancelled once, at its next `await`, when the variable `source` is true or a time that has come."""

    source: str
    failure: str
    """The variable in which the server stores the CancelledError."""
    is_raised: str
    count: str
    """The variable that counts the cancellations of the thread, like `asyncio.Task.cancelling`."""


@dataclass
class Branch:
    """The code of a thread other than the main one."""

    is_catchable: bool
    """Whether code of the workflow may run because of its exceptions."""
    may_outlast: bool
    """Whether it may still wait when the workflow returns."""


Block = Loop | Catch | Cleanup | Handling | Body | Cancellation | Branch


class Change(NamedTuple):
    """A change of an object in a variable."""

    name: str
    type: Type
    is_whole: bool
    """Whether it is the variable's outermost object."""
    reason: str


class Callee(NamedTuple):
    """A function that a variable may hold: an inner function with its frame, or any other callable."""

    target: Any
    frame: Frame | None
    keywords: tuple[str, ...]
    """The names of the last bound arguments."""


@dataclass
class Facts:
    """What a pass has found out. The graph of a pass is right if the pass has not changed them."""

    frames: dict[tuple[Any, ...], Frame] = field(default_factory=dict)
    frame_counts: Counter[str] = field(default_factory=Counter)
    loops: dict[tuple[Frame, Position], State] = field(default_factory=dict)
    """The states in which loops begin another round."""
    callees: dict[str, Callee] = field(default_factory=dict)
    tags: dict[tuple[Any, ...], str] = field(default_factory=dict)
    shared_changes: dict[tuple[Change, str], None] = field(default_factory=dict)
    """The changes of variables that several threads use, each with the thread that makes it."""
    rewritten: dict[ast.stmt, ast.stmt] = field(default_factory=dict)
    """Statements that are lowered in place of others, and must be the same object in each pass."""
    has_changed: bool = False


InnerFunction = ast.Lambda | ast.FunctionDef | ast.AsyncFunctionDef
