"""Says whether a signature has shown some values together (06/E-8128).

A table is a list or a mapping, and a row is its item at one position.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Hashable, Iterator, Set

from littlehorse.client.catalog.later_calls.parts import Collection, Item


class Row:
    """Values that belong together, and the tables among them."""

    def __init__(self, own: set[Hashable], tables: list[_Table]) -> None:
        self.own, self.tables = own, tables

    @classmethod
    def of(cls, item: Item) -> Row:
        """Returns the row of an item, with those of its inner items."""
        return cls({leaf.key for leaf in item.leaves}, [_Table(it) for it in item.collections])

    def count(self, keys: Set[Hashable]) -> float:
        """Returns in how many inner rows some of its values are together; infinity if no row limits them."""
        if not (inner := keys - self.own):
            return math.inf
        tables = [it for it in self.tables if not it.positions.keys().isdisjoint(inner)]
        if whole := [it for it in tables if it.positions.keys() >= inner]:
            return max(_count_side_by_side([it], inner) for it in whole)
        return _count_side_by_side(tables, inner)


class _Table:
    def __init__(self, collection: Collection) -> None:
        self.rows = {position: Row.of(item) for position, item in collection.items()}
        self.positions: dict[Hashable, set[int | str]] = {}
        """Those of the rows that have a value, at any depth."""
        for position, row in self.rows.items():
            for key in row.own.union(*(it.positions for it in row.tables)):
                self.positions.setdefault(key, set()).add(position)


def _count_side_by_side(tables: list[_Table], keys: Set[Hashable]) -> float:
    """Counts the positions at which each table has all of the values that it has at all."""
    found = sorted((it.positions[key] for it in tables for key in keys if key in it.positions), key=len)
    total = 0.0
    for position in set.intersection(*found):
        rows = [it.rows[position] for it in tables]
        joined = Row({key for key in keys for it in rows if key in it.own}, [it for row in rows for it in row.tables])
        total += 1 if (count := joined.count(keys)) == math.inf else count
    return total


def parallel_items(item: Item) -> Iterator[list[Item]]:
    """Yields for each position the items of a call's lists or mappings that have the same positions.

    One that only has the values of an earlier one, such as a sorted copy, is left out.
    """
    groups: defaultdict[Hashable, dict[Hashable, Collection]] = defaultdict(dict)
    for collection in item.collections:
        values = frozenset(leaf.key for it in collection.values() for leaf in it.leaves)
        groups[frozenset(collection)].setdefault(values, collection)
    for group in groups.values():
        first, *others = group.values()
        for position in first if others else ():
            yield [it[position] for it in group.values()]
