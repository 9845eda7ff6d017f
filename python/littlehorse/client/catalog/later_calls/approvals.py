"""Holds the values of one signature, and finds those that the later calls have left out (06/E-8129)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Hashable, Iterator, Set
from itertools import islice

from littlehorse._runs.signatures import DECISION
from littlehorse.client.catalog.later_calls.names import SeenNames
from littlehorse.client.catalog.later_calls.parts import MASK, Leaf, items_of, kind_of, leaves_of
from littlehorse.client.catalog.later_calls.rows import Row

ANSWER, SIGNER = "(answer)", "(signer)"
"""The names of these among the values of a signature."""
_EQUAL_PATHS_MAX = 5
"""Number of the equal values that are named for an argument, so that an export stays linear in its size."""

type Target = tuple[str, str]
"""The name of a call, and the place of an item in its arguments."""


class Approval:
    """The values that one person has seen or entered."""

    def __init__(self, id: str, signer: str, values: dict[str, object], replaced_prefill: dict[str, object]) -> None:
        self.id, self.signer = id, signer
        self.targets: set[Target] = set()
        """What has got its values since."""
        self.places: dict[Hashable, dict[str, list[Leaf]]] = {}
        """Its leaves, by their values and places."""
        self.masked: list[Leaf] = []
        self._row = Row.of(items_of(values)[0])
        self._counts: Counter[Hashable] = Counter()
        leaves = []
        for name, value in values.items():
            own = list(leaves_of({name: value}))
            self._counts |= Counter(it.key for it in own)  # two variables may show one payment
            leaves += own
        for leaf in leaves:
            if leaf.data == MASK:
                self.masked.append(leaf)
            else:
                self.places.setdefault(leaf.key, {}).setdefault(leaf.place, []).append(leaf)
        self._offered = [it for it in leaves if it.data != MASK and not _is_act_of_signing(it)]
        self._offered += _empty_choices(values.get(ANSWER))
        self._by_kind: dict[type, dict[str, list[Leaf]]] = {}
        """The places from which every call so far has got a value, if it has got one of their kind."""
        for leaf in self._offered:
            self._by_kind.setdefault(kind_of(leaf.key), {}).setdefault(leaf.place, []).append(leaf)
        self.names = SeenNames(self._offered)
        self.swaps: dict[str, None] = {}
        """Names the arguments that may have got one of its values in place of another."""
        self.rivals: list[tuple[str, list[Leaf]]] = []
        """The name of a call, and the leaves of a place from which it has got nothing."""
        self.repeated_calls: dict[str, None] = {}
        """The names of the calls that have got its values more often than any one person has seen them."""
        self.opposed_calls: dict[str, None] = {}
        """Names the calls with its values that somebody has rejected."""
        kept = {(it.path, it.key) for it in leaves}
        self.replaced = [it for it in leaves_of({ANSWER: replaced_prefill}) if (it.path, it.key) not in kept]
        """What the form had in the parts of its fields that the signer has changed."""

    def count(self, leaves: list[Leaf], keys: frozenset[Hashable]) -> int:
        """Returns how often it has shown the leaves of an item. `keys` also has the values around the item."""
        if not self.places.keys() >= keys or not (rows := self._row.count(keys)):
            return 0
        count = min(self._counts[it.key] for it in leaves)
        return int(min(count, rows)) if len(keys) > 1 and keys == {it.key for it in leaves} else count

    def paths_of(self, key: Hashable) -> tuple[str, ...]:
        """Returns the paths of the leaves with a value. Several items of one list are named as `items[]`."""
        places = islice(self.places[key].items(), _EQUAL_PATHS_MAX)
        return tuple(leaves[0].path if len(leaves) == 1 else place for place, leaves in places)

    def note_rivals(self, call: str, keys: Set[Hashable]) -> None:
        """Adds the places from which a call has got nothing, although it has got another value of their kind."""
        fewer = keys if len(keys) < len(self.places) else self.places
        shared = [key for key in fewer if key in keys and key in self.places]
        used = {place for key in shared for place in self.places[key]}
        for kind in sorted(set(map(kind_of, shared)), key=str):
            places = self._by_kind.get(kind, {})
            self.rivals += ((call, places.pop(place)) for place in list(places) if place not in used)

    def unused(self, passed: Container[Hashable]) -> list[Leaf]:
        """Returns the leaves that equal no passed value, those of the answer first."""
        return sorted((it for it in self._offered if it.key not in passed), key=lambda it: not is_entered(it.path))

    def has_unused_rival(self, passed: Container[Hashable]) -> bool:
        """Returns whether an answer is unused, or a value of the same kind as a used one, or every value."""
        kinds = {kind_of(it.key) for it in self._offered if it.key in passed}
        return any(is_entered(it.path) or not kinds or kind_of(it.key) in kinds for it in self.unused(passed))


def is_entered(path: str) -> bool:
    """Returns whether a path is in the answer."""
    return path.startswith(f"{ANSWER}.")


def is_shown(path: str) -> bool:
    """Returns whether a path is in a shown value."""
    return path != SIGNER and not is_entered(path)


def _is_act_of_signing(leaf: Leaf) -> bool:
    """Returns whether a leaf is the signer's name, or the plain yes of 06/E-8119. No call needs to get these."""
    is_yes = leaf.data is True and is_entered(leaf.path) and DECISION.fullmatch(leaf.path.removeprefix(f"{ANSWER}."))
    return leaf.path == SIGNER or bool(is_yes)


def _empty_choices(answer: object) -> Iterator[Leaf]:
    """Yields a leaf that equals no argument for each empty list or mapping, because it may mean "none of these"."""
    for name, data in answer.items() if isinstance(answer, dict) else ():
        if data in ([], {}):
            yield Leaf(f"{ANSWER}.{name}", f"{ANSWER}.{name}", data, None)
