"""Sums up the passages of sampled runs: how long each card takes and is waited at, and the share of each branch."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from littlehorse._web.dashboard.diagram.passage import CardId, Passage, Wait

USUAL, SLOW = 0.5, 0.9
"""The quantiles of the usual and the slow duration."""


@dataclass(slots=True)
class CardTimes:
    """The finished and the open visits of one card."""

    durations_ms: list[int] = field(default_factory=list)
    waits: list[Wait] = field(default_factory=list)

    def typical_ms(self, now_ms: int) -> int:
        """Returns the median of all visits. A step at which runs pile up is slow even before any of them has left."""
        return quantile([*self.durations_ms, *(now_ms - it.since_ms for it in self.waits)], USUAL) or 0


def quantile(values: Sequence[int], share: float) -> int | None:
    """Returns the least of the values that this share of them does not exceed."""
    return sorted(values)[math.ceil(share * len(values)) - 1] if values else None


def card_times(of_period: Sequence[Passage], of_open_runs: Sequence[Passage]) -> dict[CardId, CardTimes]:
    """Returns the durations in a period, and the waits of the runs that are open now."""
    times: dict[CardId, CardTimes] = defaultdict(CardTimes)
    for passage in of_period:
        for card, durations in passage.durations_ms.items():
            times[card].durations_ms += durations
    for wait in (it for passage in of_open_runs for it in passage.waits):
        times[wait.card].waits.append(wait)
    return dict(times)


def branch_shares(passages: Sequence[Passage]) -> dict[str, dict[str, float]]:
    """Returns, by decision and label, the share of the threads that have taken a link among those that have decided.

    A decision has no shares if the link of any run is unknown, because the known ones would give a wrong picture.
    """
    undecided = set[str]().union(*(it.undecided for it in passages))
    deciders = Counter[str]()
    takers: dict[str, dict[str, int]] = {}
    for decision in (it for passage in passages for it in passage.decisions if it.name not in undecided):
        deciders[decision.name] += 1
        counts = takers.setdefault(decision.name, dict.fromkeys(decision.labels, 0))
        for label in decision.taken:
            counts[label] += 1
    return {name: _shares(counts, deciders[name]) for name, counts in takers.items()}


def deciding_runs(passages: Sequence[Passage]) -> Counter[str]:
    """Returns the number of runs on which the shares of each decision are based."""
    undecided = set[str]().union(*(it.undecided for it in passages))
    return Counter(name for passage in passages for name in {it.name for it in passage.decisions} - undecided)


def _shares(counts: dict[str, int], total: int) -> dict[str, float]:
    """Returns the shares of links. If their whole percentages would not add up to 100, the largest takes the rest."""
    shares = {label: count / total for label, count in counts.items()}
    if sum(counts.values()) == total:  # otherwise a thread has taken several links, or none
        largest = max(counts, key=counts.__getitem__)
        rest = 100 - sum(_percentage(share) for label, share in shares.items() if label != largest)
        if rest != _percentage(shares[largest]) and rest > 0:
            shares[largest] = rest / 100
    return shares


def _percentage(share: float) -> int:
    """Rounds as `percent` in web/src/text.ts does."""
    whole = math.floor(100 * share + 0.5)
    return min(99, max(1, whole)) if 0 < share < 1 else whole
