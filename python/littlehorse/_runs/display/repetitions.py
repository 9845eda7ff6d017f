"""Folds the steps and threads that a loop repeats many times."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from itertools import groupby

_REPETITIONS_MAX = 10
"""Number of equal parts up to which all are shown: about a screen of them."""

_FIRST, _LAST = 2, 2
"""Numbers of the first and last ones that are shown otherwise."""


def folded[T](parts: Sequence[tuple[Hashable | None, T]]) -> Iterator[T | list[T]]:
    """Yields the parts to show, and lists of the consecutive others. Those with the key None are always shown."""
    totals, seen = Counter(key for key, _ in parts), Counter[Hashable]()

    def is_shown(part: tuple[Hashable | None, T]) -> bool:
        key = part[0]
        seen[key] += 1
        return key is None or totals[key] <= _REPETITIONS_MAX or not _FIRST < seen[key] <= totals[key] - _LAST

    for shown, group in groupby(parts, is_shown):
        members = [part for _, part in group]
        if shown or len(members) == 1:
            yield from members
        else:
            yield members
