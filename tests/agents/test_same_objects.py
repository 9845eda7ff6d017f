"""An object that is in two places of the dependencies stays one object, as in plain Python (11/E-6619)."""

import random
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pytest
from pydantic import BaseModel

from littlehorse.agents.run_data import RunData
from tests.agents.replays import Change, replay


@dataclass
class Order:
    items: list[int] = field(default_factory=list)


@dataclass
class Desk:
    orders: list[Order] = field(default_factory=lambda: [Order([-1])])
    by_name: dict[str, Order] = field(default_factory=dict)
    draft: Order | None = None
    basket: list[int] = field(default_factory=list)


class DeskModel(BaseModel):
    orders: list[Order] = [Order([-1])]
    by_name: dict[str, Order] = {}
    draft: Order | None = None
    basket: list[int] = []


class SlottedDesk:
    __slots__ = ("basket", "by_name", "draft", "orders")

    def __init__(self) -> None:
        self.orders, self.by_name, self.draft, self.basket = [Order([-1])], dict[str, Order](), None, list[int]()

    def __eq__(self, other: object) -> bool:
        return all(getattr(self, name) == getattr(other, name) for name in self.__slots__)


def change(kind: int, number: int, desk: Any) -> None:
    """Adds an order, puts one or its items in a further place, or changes what is in a place.

    No two lists are equal, because a step that replaces a value by an equal one has no change.
    """
    order = desk.orders[number % len(desk.orders)]
    match kind:
        case 0:
            desk.orders.append(Order([number]))
        case 1:
            desk.draft = order
        case 2:
            desk.by_name[f"a.{number % 3}"] = order
        case 3:
            desk.basket = order.items
        case 4:
            desk.basket.append(number)
        case 5:
            (desk.draft or order).items.append(number)
        case _:
            order.items.append(number)


def changes_of(seed: int) -> tuple[list[Change], list[Change]]:
    """Returns the steps before and after an interruption."""
    choices = random.Random(seed)
    steps: list[Change] = [partial(change, choices.randrange(7), number) for number in choices.sample(range(100), 12)]
    return steps[:7], steps[7:]


def after(desk: Any, steps: list[Change]) -> Any:
    for step in steps:
        step(desk)
    return desk


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("create", [Desk, DeskModel, SlottedDesk])
def test_a_replay_equals_plain_python(create: Any, is_built: bool) -> None:
    for seed in range(50):
        earlier, later = changes_of(seed)
        found = replay(create, *earlier, is_built=is_built)
        assert (after(found.deps, later), found.warnings) == (after(create(), earlier + later), []), seed


def test_a_later_turn_equals_plain_python() -> None:
    """11/E-6607."""
    from littlehorse.openai_agents.carried_context import CarriedContext

    for seed in range(50):
        earlier, later = changes_of(seed)
        first, second = Desk(), Desk()
        context = CarriedContext(RunData(first, Desk).with_whole_dicts(), shows_digests=True)
        after(first, earlier)
        fields = context.changes(None, [])
        assert CarriedContext(RunData(second, Desk).with_whole_dicts(), shows_digests=True).restore(fields, {}) == []
        assert after(second, later) == after(first, later), seed
