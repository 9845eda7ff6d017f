"""Draws plans of waits for events and answers, which arrive before, at and after their deadlines.

A plan has one or two branches, each a sequence of waits. Clients act at whole ticks. A deadline lies at a tick, so that
it just precedes what they do then, or some minutes later. A wait may also begin after its deadline, or have none left.
"""

import random
from dataclasses import dataclass
from typing import NamedTuple

from tests.durable.deadlines.plans import HOUR, LEAVING, RETURNING, Mode

END = 34
"""The tick at which a run collects the events that its waits have left."""

ADDRESSES = ("plain", "direct", "series")
"""An event goes to the run, to the run with a correlation key, or to the key."""

_FORMS = ("keyword", "keyword", "block", "wait_for", "drain", "ask", "ask")
_CONTENTS = (False, True, 7, 2.5, "false", [1], {"decision": "approve"})
"""A neighbour declares all these events as texts."""


@dataclass
class Wait:
    form: str
    address: str
    due: int | None
    """Seconds since tick 0; None for a timeout of zero."""


class Action(NamedTuple):
    """An event that a client sends. Without an address, it answers the form of the branch, if one is open."""

    tick: int
    branch: int
    address: str | None
    content: object


class EventPlan(NamedTuple):
    seed: int
    branches: list[list[Wait]]
    actions: list[Action]


def draw_event_plan(seed: int, mode: Mode) -> EventPlan:
    draw = random.Random(f"{seed}/{mode.value}")
    ticks = [tick for tick in range(1, END) if tick not in (LEAVING, RETURNING)]
    possible = {tick for tick in ticks if mode is not Mode.RESTARTED or not LEAVING < tick < RETURNING}
    branches: list[list[Wait]] = []
    actions: list[Action] = []
    for branch in range(draw.randint(1, 2)):
        addresses = draw.sample(ADDRESSES, 2)
        waits = []
        taken: set[int] = set()  # a client does one thing for a branch at each tick
        for deadline in sorted(draw.choices(ticks, k=draw.randint(2, 4))):
            form = draw.choice(_FORMS)
            is_zero = form == "drain" or draw.random() < 0.25
            wait = Wait(form, draw.choice(addresses), None if is_zero else deadline * HOUR + draw.choice((0, 0, 600)))
            waits.append(wait)
            moments = {deadline + draw.choice((-4, -2, -1, 0, 0, 1)) for _ in range(draw.randint(0, 3))}
            for tick in sorted(moments & possible - taken):
                taken.add(tick)
                actions.append(Action(tick, branch, None if form == "ask" else wait.address, draw.choice(_CONTENTS)))
        branches.append(waits)
    return EventPlan(seed, branches, sorted(actions, key=lambda action: action[:2]))


def event_of(seed: int, branch: int, address: str) -> tuple[str, str | None]:
    """Returns the name and the correlation key of the events for an address."""
    if address == "plain":
        return ("second" if branch else "first"), None
    return "keyed", f"{seed}-{branch}-{address}"
