"""The shares of a decision's links are shown as whole percentages."""

import math

import pytest

from littlehorse._web.dashboard.diagram.passage import Decision, Passage
from littlehorse._web.dashboard.diagram.statistics import branch_shares


@pytest.mark.parametrize(
    ("counts", "percentages"), [((1, 7), [13, 87]), ((1, 1, 1), [34, 33, 33]), ((1, 3), [25, 75]), ((0, 2), [0, 100])]
)
def test_the_percentages_of_a_decision_add_up(counts: tuple[int, ...], percentages: list[int]) -> None:
    labels = tuple(map(str, range(len(counts))))
    taken = (label for label, count in zip(labels, counts, strict=True) for _ in range(count))
    passages = [Passage(decisions=[Decision("if", labels, frozenset([label]))]) for label in taken]
    assert [math.floor(100 * share + 0.5) for share in branch_shares(passages)["if"].values()] == percentages
