"""Lays out a graph without cycles from top to bottom.

The blocks stand in rows. The graph is split into paths, each of which gets a straight column: the usual way through the
graph is on the axis, and all others are to its right. Lines change their column only in the gaps between rows, so they
never cross a block. Vertical positions are counted in "slots": row `r` is slot `2r`, and the gap below it is `2r + 1`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._web.dashboard.diagram.blocks import SPACE, Block

# The vertical distance between two horizontal lines in one gap.
_LEVEL = 10


@dataclass(frozen=True, slots=True)
class Arrow:
    """An edge between two blocks, by their indexes. `source` is less than `target`."""

    source: int
    target: int
    is_taken: bool
    is_failure: bool = False


@dataclass(eq=False, slots=True)
class _Column:
    """Blocks below each other, or only a line, from the slot `first` to the slot `last`."""

    first: int
    last: int
    members: list[int] = field(default_factory=list)
    x: int = 0


class _Level(NamedTuple):
    """A horizontal line between two rows, which leads from a block or to it."""

    direction: str
    block: int
    is_failure: bool = False


def layered(blocks: Sequence[Block], arrows: Sequence[Arrow], end: int | None) -> Block:
    """Returns the graph as one block. It is entered at the first block, and left at `end`, which has no successor."""
    rows = [0] * len(blocks)
    for arrow in sorted(arrows, key=lambda it: it.source):
        rows[arrow.target] = max(rows[arrow.target], rows[arrow.source] + 1)
    if end:
        rows[end] = max(row for at, row in enumerate(rows) if at != end) + 1
    columns = _paths(rows, arrows, end)
    column_of = {member: column for column in columns for member in column.members}
    tracks = _tracks(arrows, rows, column_of)
    _place_columns([*columns, *(it for it in dict.fromkeys(tracks) if not it.members)], blocks, rows)

    # A level is a height within a gap at which horizontal lines run. A gap has one for each block that lines leave
    # sideways, and below those one for each block that lines reach sideways.
    routes = list(zip(arrows, tracks, strict=True))
    levels: dict[int, dict[_Level, int]] = defaultdict(dict)
    for arrow, track in routes:
        if track is not column_of[arrow.source]:
            gap = levels[rows[arrow.source]]
            gap.setdefault(_Level("from", arrow.source, arrow.is_failure), len(gap))
    for arrow, track in routes:
        if track is not column_of[arrow.target]:
            gap = levels[rows[arrow.target] - 1]
            gap.setdefault(_Level("to", arrow.target), len(gap))
    tops, bottoms = _row_positions(blocks, rows, {row: len(gap) for row, gap in levels.items()})

    def level(row: int, key: _Level) -> int:
        return bottoms[row] + (_LEVEL + 2 + _LEVEL * levels[row][key] if key in levels[row] else 0)

    graph = Block(has_exit=end is not None, takes_arrow=blocks[0].takes_arrow)
    for at, block in enumerate(blocks):
        graph.add(block, column_of[at].x, tops[rows[at]])
    for arrow, track in routes:
        source, target = arrow.source, arrow.target
        leaves = level(rows[source], _Level("from", source, arrow.is_failure))
        arrives = max(leaves, level(rows[target] - 1, _Level("to", target)))
        x, to = column_of[source].x, column_of[target].x
        start, stop = (x, tops[rows[source]] + blocks[source].exit), (to, tops[rows[target]])
        graph.connect(
            [start, (x, leaves), (track.x, leaves), (track.x, arrives), (to, arrives), stop],
            is_taken=arrow.is_taken,
            has_arrow=blocks[target].takes_arrow,
            style="failure" if arrow.is_failure else "flow",
        )
        graph.right = max(graph.right, track.x + 2)
    graph.overhang = 0 if end is None else blocks[end].overhang
    return graph


def _paths(rows: Sequence[int], arrows: Sequence[Arrow], end: int | None) -> list[_Column]:
    """Splits the graph into paths. The first follows the longest way to the end on which nothing fails."""
    following: list[list[int]] = [[] for _ in rows]
    for arrow in arrows:
        if not arrow.is_failure:
            following[arrow.source].append(arrow.target)
    # For each block: whether a way without failures leads from it to the end, and the length of its best way.
    merits = [(False, 0)] * len(rows)
    for at in reversed(range(len(rows))):
        reaches_end, length = max((merits[it] for it in following[at]), default=(at == end, 0))
        merits[at] = reaches_end, length + 1
    columns, used = [], {end}
    for first in range(len(rows)):
        if first and first in used:
            continue
        members = [first]
        while free := [it for it in following[members[-1]] if it not in used]:
            members.append(max(free, key=merits.__getitem__))
        members += [end] if end and not first else []
        used.update(members)
        columns.append(_Column(2 * rows[first], 2 * rows[members[-1]], members))
    return columns


def _tracks(arrows: Sequence[Arrow], rows: Sequence[int], column_of: dict[int, _Column]) -> list[_Column]:
    """Returns the column in which each arrow runs down, and extends it. Arrows with one target share a column."""
    next_in_column = {
        one: other
        for column in dict.fromkeys(column_of.values())
        for one, other in zip(column.members, column.members[1:], strict=False)
    }
    shared: dict[tuple[int, bool], _Column] = {}
    tracks = []
    for arrow in arrows:
        first, last = 2 * rows[arrow.source] + 1, 2 * rows[arrow.target] - 1
        if next_in_column.get(arrow.source) == arrow.target:
            track = column_of[arrow.source]
        elif column_of[arrow.target].members[0] == arrow.target:
            track = column_of[arrow.target]
        elif arrow.source not in next_in_column and not arrow.is_failure:
            track = column_of[arrow.source]
            next_in_column[arrow.source] = arrow.target
        else:
            track = shared.setdefault((arrow.target, arrow.is_failure), _Column(first, last))
        track.first, track.last = min(track.first, first), max(track.last, last)
        tracks.append(track)
    return tracks


def _place_columns(columns: Sequence[_Column], blocks: Sequence[Block], rows: Sequence[int]) -> None:
    """Moves each column as far left as those before it allow. Short ones come first, so that lines seldom cross.

    The first column is the axis. `taken` has, for each slot, the x up to which it is occupied.
    """
    taken = [0] * (2 * max(rows) + 1)
    for column in (columns[0], *sorted(columns[1:], key=lambda it: it.last - it.first)):
        own = {2 * rows[it]: blocks[it] for it in column.members}
        slots = range(column.first, column.last + 1)
        if column is not columns[0]:
            column.x = SPACE + max(taken[slot] + (own[slot].left if slot in own else 0) for slot in slots)
        for slot in slots:
            taken[slot] = column.x + (own[slot].right if slot in own else 0)


def _row_positions(blocks: Sequence[Block], rows: Sequence[int], levels: dict[int, int]) -> tuple[list[int], list[int]]:
    """Returns the top and the bottom of each row. `levels` has the number of horizontal lines below a row."""
    heights, has_arrow = [0] * (max(rows) + 1), [False] * (max(rows) + 2)
    for block, row in zip(blocks, rows, strict=True):
        heights[row] = max(heights[row], block.height)
        has_arrow[row] |= block.takes_arrow
    tops, bottoms, y = [], [], 0
    for row, height in enumerate(heights):
        tops.append(y)
        bottoms.append(y + height)
        y += height + (SPACE - 2 if has_arrow[row + 1] else SPACE // 2) + _LEVEL * levels.get(row, 0)
    return tops, bottoms
