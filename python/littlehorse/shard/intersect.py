"""Finds the entries that several ordered sources have in common, by skipping all other entries."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator

from littlehorse.shard.scan import FoundEntry, Position

# Takes a start position, and yields the entries from there on in order, each position once.
Source = Callable[[Position], Iterator[FoundEntry]]
IsBehind = Callable[[Position, Position], bool]

# Number of entries that a cursor reads to catch up before it seeks instead: they cost about as much as a seek.
NEAR_ENTRIES = 32


def intersect(sources: list[Source], start: Position, *, newest_first: bool = False) -> Iterator[list[FoundEntry]]:
    """Yields the entries of each position from `start` on that all sources have, in the order of the sources.

    With `newest_first` the order is descending from `start`.

    A cursor that is behind skips to the position of the others, so the source with the fewest entries sets the cost:
    for each of its entries, at most about NEAR_ENTRIES steps in every other source. Nothing is read beyond the last
    result that the caller takes.
    """
    return (entries for _, entries in intersection_steps(sources, start, newest_first=newest_first) if entries)


def intersection_steps(
    sources: list[Source], start: Position, *, newest_first: bool = False
) -> Iterator[tuple[Position, list[FoundEntry]]]:
    """Like `intersect`, but yields pairs of a position and its entries, with no entries if some source lacks it.

    The caller can therefore stop after a bounded amount of work, even if the sources have little in common.
    """
    is_behind: IsBehind = operator.gt if newest_first else operator.lt
    cursors = [_Cursor(source, start, is_behind) for source in sources]
    entries: list[FoundEntry] = []
    target = start
    while True:
        entry = cursors[len(entries)].skip_to(target)
        if entry is None:
            return
        if entry.position != target and entries:
            yield target, []
            target = entry.position
            entries = []
            continue
        target = entry.position
        entries.append(entry)
        if len(entries) == len(cursors):
            yield target, entries
            next_entry = cursors[0].next()
            if next_entry is None:
                return
            target = next_entry.position
            entries = []


class _Cursor:
    """Current position in one source."""

    def __init__(self, source: Source, start: Position, is_behind: IsBehind) -> None:
        self._source = source
        self._is_behind = is_behind
        self._entries = source(start)
        self._entry = next(self._entries, None)

    def next(self) -> FoundEntry | None:
        """Moves to the next entry and returns it."""
        self._entry = next(self._entries, None)
        return self._entry

    def skip_to(self, target: Position) -> FoundEntry | None:
        """Returns the first entry at or after this position in the order of the search; None at the end."""
        for _ in range(NEAR_ENTRIES):
            if self._entry is None or not self._is_behind(self._entry.position, target):
                return self._entry
            self._entry = next(self._entries, None)
        self._entries = self._source(target)
        self._entry = next(self._entries, None)
        return self._entry
