"""Collects the sources of values after the interpretation has ended, visiting each `Datum` only once.

To find what must be masked, `derivation.py` interprets the workflow abstractly. A `Datum` stands for the objects that
one piece of code creates, and a value is a set of data. A *source* is where data enters a run, such as a parameter or
the result of a task.
"""

from __future__ import annotations

from littlehorse.durable.compiler.masking.derived_values import Datum, Value, union
from littlehorse.durable.format.flows import Source


class SourceIndex:
    """The set of sources that each datum derives from, cached as the bits of an integer.

    Data can refer to each other in cycles, and all members of a cycle have the same sources. The index therefore uses
    the path-based algorithm for strongly connected components, written without recursion.
    """

    def __init__(self) -> None:
        self._names: list[Source] = []
        self._bits: dict[Datum, int] = {}

    def sources_of(self, value: Value) -> list[Source]:
        """Returns the sources from which a value or any part of it derives."""
        bits = 0
        for datum in value:
            if datum not in self._bits:
                self._search(datum)
            bits |= self._bits[datum]
        return sorted(name for name, bit in zip(self._names, reversed(f"{bits:b}"), strict=False) if bit == "1")

    def _search(self, root: Datum) -> None:
        unfinished = [root]
        positions = {root: 0}
        component_starts = [0]
        path = [(root, iter(_predecessors(root)))]
        while path:
            datum, remaining = path[-1]
            for other in remaining:
                if other in self._bits:
                    continue
                if other not in positions:
                    positions[other] = len(unfinished)
                    component_starts.append(len(unfinished))
                    unfinished.append(other)
                    path.append((other, iter(_predecessors(other))))
                    break
                while component_starts[-1] > positions[other]:  # a cycle joins the components on it
                    component_starts.pop()
            else:
                path.pop()
                if component_starts[-1] == positions[datum]:
                    start = component_starts.pop()
                    self._finish(unfinished[start:])
                    del unfinished[start:]

    def _finish(self, component: list[Datum]) -> None:
        bits = 0
        for datum in component:
            if datum.source:
                bits |= 1 << len(self._names)
                self._names.append(datum.source)
        for other in union(map(_predecessors, component)):
            bits |= self._bits.get(other, 0)
        self._bits.update(dict.fromkeys(component, bits))


def _predecessors(datum: Datum) -> Value:
    return datum.inputs.union(*datum.parts.values())
