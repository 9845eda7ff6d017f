"""Finds the arguments whose names do not rule out that two seen values were swapped (06/E-8129).

Names can only raise a doubt here. They never make a value count as seen.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterable

from littlehorse.client.catalog.later_calls.parts import Leaf, kind_of

_WORD = re.compile(r"[A-Z]?[^\W\dA-Z_]+|[A-Z]+(?![a-z])|\d+")


def _words_of(place: str) -> frozenset[str]:
    return frozenset(map(str.casefold, _WORD.findall(place)))


class SeenNames:
    """The places of the values of one signature."""

    def __init__(self, leaves: Iterable[Leaf]) -> None:
        self._places: defaultdict[Hashable, set[str]] = defaultdict(set)
        """By value."""
        self._words: defaultdict[type, dict[str, frozenset[str]]] = defaultdict(dict)
        """Those of each place, by the kind of its values."""
        for leaf in leaves:
            self._places[leaf.key].add(leaf.place)
            if leaf.place not in (of_kind := self._words[kind_of(leaf.key)]):
                of_kind[leaf.place] = _words_of(leaf.place)
        self._closest: dict[tuple[type, str], frozenset[str]] = {}

    def doubtful(self, arguments: Iterable[Leaf]) -> list[Leaf]:
        """Returns the arguments of a call that are named like another value, or that could change places.

        One argument of a kind may have a name that says nothing, because the names of the others leave it no choice.
        """
        misnamed = []
        unnamed: defaultdict[type, list[Leaf]] = defaultdict(list)
        for leaf in arguments:
            # A flag equals only one of its own name.
            if not (own := self._places.get(leaf.key)) or isinstance(leaf.data, bool):
                continue
            closest = self._closest_places(leaf)
            if closest and closest.isdisjoint(own):
                misnamed.append(leaf)
            elif not (closest and closest <= own):
                unnamed[kind_of(leaf.key)].append(leaf)
        return misnamed + [leaf for leaves in unnamed.values() if _could_swap(leaves) for leaf in leaves]

    def _closest_places(self, argument: Leaf) -> frozenset[str]:
        """Returns the places of an argument's kind whose names are most like its own."""
        if (key := (kind_of(argument.key), argument.place)) not in self._closest:
            own = _words_of(argument.place)
            shared = {place: len(own & words) for place, words in self._words[key[0]].items()}
            most = max(shared.values())
            self._closest[key] = frozenset(place for place, count in shared.items() if count == most > 0)
        return self._closest[key]


def _could_swap(arguments: list[Leaf]) -> bool:
    return len({it.place for it in arguments}) > 1 and len({it.key for it in arguments}) > 1
