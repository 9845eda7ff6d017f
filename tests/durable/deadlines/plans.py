"""Draws plans: trees of timeouts, task groups, races, shields and cleanups over tasks, child runs and forms.

Time passes in *ticks* of an hour, so that the seconds of a real server do not matter. Each node has a *slot* of its
own, and ends or expires only at the ticks of that slot. So no two things race while the workers are present.
"""

import enum
import random
from dataclasses import dataclass, field
from typing import NamedTuple

HOUR = 3600
PERIOD = 48
"""The ticks after which a slot comes again."""

LEAVING = 10
RETURNING = 24
"""The workers are away between these ticks. Tasks that are queued, limited or paused can begin from then on."""

GATED_TASKS = ("queued", "limited", "paused")

_TASKS = ("retrying", "threaded", *GATED_TASKS)
_SAFE_LEAVES = (*_TASKS, "sleep")
_LEAVES = (*_SAFE_LEAVES, "retrying", "threaded", "declining", "form", "form", "shielded")
_PAIRS = ("sequence", "group", "group", "gather", "race", "wait", "fallback")
_WRAPPERS = ("timeout", "timeout", "timeout", "child", "child", "finally", "shield")


class Mode(enum.Enum):
    PRESENT = "present"
    ABSENT = "absent"
    RESTARTED = "restarted"
    """The server is down too, so clients can do nothing meanwhile."""


@dataclass
class Node:
    kind: str
    slot: int
    parts: list["Node"] = field(default_factory=list)

    def __repr__(self) -> str:
        return f"{self.kind}@{self.slot}{self.parts or ''}"


class Effect(NamedTuple):
    """An attempt that has waited and then begun, or an answer that was accepted."""

    slot: int
    tick: int


@dataclass
class Outcome:
    ending: object = None
    effects: set[Effect] = field(default_factory=set)


def next_tick(slot: int, now: int) -> int:
    return now + (slot - now - 1) % PERIOD + 1


def draw_plan(draw: random.Random) -> Node:
    """The root says what a client does at its slot: nothing, cancel the run, or send an event whose handler cancels."""
    slots = [slot for slot in range(1, PERIOD) if slot not in (LEAVING, RETURNING)]
    draw.shuffle(slots)

    def safe() -> Node:
        """A cancelled run ends as cancelled whatever it raises, so cleanups do not fail."""
        leaf = Node(draw.choice(_SAFE_LEAVES), slots.pop())
        return Node("child", slots.pop(), [leaf]) if draw.random() < 0.3 else leaf

    def node(depth: int) -> Node:
        is_leaf = len(slots) < 20 or draw.random() < (0, 0.15, 0.4, 0.7, 1)[depth]
        kind = draw.choice(_LEAVES if is_leaf else _PAIRS + _WRAPPERS)
        parts = [node(depth + 1) for _ in range(2 if kind in _PAIRS else kind in _WRAPPERS)]
        if kind in ("finally", "shielded"):
            parts.append(safe())
        return Node(kind, slots.pop(), parts)

    return Node(draw.choice(("untouched", "untouched", "cancel", "event")), slots.pop(), [node(0)])


def failing_group_plans() -> list[Node]:
    """Returns plans in which the error of a TaskGroup replaces a cancellation. Random plans hardly ever do that.

    The group is cancelled at tick 5, and a cleanup in it fails at tick 8. A handler catches the group's error and calls
    a task. The cancellation must spare that task, and prevent the task after the handler.
    """
    failing = Node("finally", 41, [Node("sleep", 30), Node("declining", 8)])
    sleeping = Node("sleep", 31)
    plans = []
    for parts in ([failing, sleeping], [sleeping, failing]):  # the cleanup is in a branch, or in the group's own block
        handled = Node("fallback", 42, [Node("group", 40, parts), Node("retrying", 12)])
        work = Node("sequence", 44, [handled, Node("threaded", 15)])
        plans.append(Node("cancel", 5, [work]))
        plans.append(Node("event", 5, [work]))
        plans.append(Node("untouched", 45, [Node("timeout", 5, [work])]))
    return plans
