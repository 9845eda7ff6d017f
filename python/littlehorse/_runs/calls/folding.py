"""Chooses the rows of a tree that people see. Their number does not depend on the size of the run.

Each row shows some of its first children and its last ones, and always those that have failed or are still open. A gap
stands for each series of hidden children.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import groupby, islice

from littlehorse._runs.calls.model import CallNode

WHOLE_MAX = 30
"""A row with up to this many children shows all of them: about a screen."""
FIRST, LAST = 3, 2
"""The numbers of the first and the last children that a row with more of them shows."""
REPEATED_STEPS_MAX = 12
"""If the children of a row have more steps than this, repeated calls among them are collapsed at first."""
NOTABLE_MAX = 5
"""Number of the failed children of a row, and of the open ones, that it shows in any case."""


@dataclass(frozen=True, slots=True)
class ShownRow:
    """A row at a depth. `limit` is the number of its first children that it shows; 0 if it is closed."""

    row: CallNode
    depth: int
    limit: int


@dataclass(frozen=True, slots=True)
class Gap:
    """Consecutive children of a row that are not shown. `index` is the position of the first among all children."""

    parent: CallNode
    depth: int
    index: int
    rows: list[CallNode]


def shown_rows(
    root: CallNode, limits: Mapping[CallNode, int] | None = None, wanted: Iterable[CallNode] = ()
) -> Iterator[ShownRow | Gap]:
    """Yields the rows in their order. `limits` has the viewer's choices of `ShownRow.limit`; `wanted` rows show."""
    limits = limits or {}
    needed: set[CallNode] = set()
    for row in wanted:
        needed.add(row)
        needed.update(row.ancestors())
    pending: list[ShownRow | Gap] = [ShownRow(root, 0, limits.get(root, _default_limit(root)))]
    while pending:
        yield (shown := pending.pop())
        if isinstance(shown, ShownRow) and shown.row.children:
            pending += reversed(list(_children(shown, limits, needed)))


def _default_limit(row: CallNode) -> int:
    if row.kind == "step":  # its attempts
        return 0
    return len(row.children) if len(row.children) <= WHOLE_MAX else FIRST


def _children(parent: ShownRow, limits: Mapping[CallNode, int], needed: set[CallNode]) -> Iterator[ShownRow | Gap]:
    children = parent.row.children
    visible = {child for child in children if child in needed}
    # The failure that has ended the run comes before those that the workflow has handled.
    visible.update(islice((child for child in children if not child.is_handled), NOTABLE_MAX))
    visible.update(islice((child for child in children if child.failed), NOTABLE_MAX))
    visible.update(islice((child for child in children if child.open), NOTABLE_MAX))
    if parent.limit:
        visible.update([child for child in children if child.kind == "intervention"][-WHOLE_MAX:])
        visible.update(children[: parent.limit], children[-LAST:])
    if not visible:
        return
    names = Counter((child.name, child.frame) for child in children if child.children)
    index = 0
    for is_visible, series in groupby(children, visible.__contains__):
        rows = list(series)
        if is_visible or (len(rows) == 1 and parent.limit):
            for row in rows:
                is_repeated = names[row.name, row.frame] > 1 and parent.row.steps > REPEATED_STEPS_MAX
                is_closed = is_repeated and row.is_handled and row.steps > row.failed + row.open
                yield ShownRow(row, parent.depth + 1, limits.get(row, 0 if is_closed else _default_limit(row)))
        else:
            yield Gap(parent.row, parent.depth + 1, index, rows)
        index += len(rows)


def summary(row: CallNode) -> str:
    """Returns what is in a row, e.g. `5 × fetch-page, 40 × sync-item, 2 failed`; nothing if that is evident."""
    if row.note:
        return row.note
    if row.kind == "step":
        return f"{len(row.children):,} attempts" if row.children else ""
    if row.kind in ("loop", "group"):
        return _with_states(_counts_text(row.counts()), [row])
    if row.kind == "attempt":
        return ""
    return _with_states(f"{row.steps:,} steps" if row.steps > 1 else "", [row] if row.steps > 1 else [])


def gap_summary(gap: Gap) -> str:
    """Returns what a gap stands for, e.g. `35 × sync-item`."""
    if gap.parent.kind == "step":
        return f"{len(gap.rows):,} attempts"
    return _with_states(_counts_text(CallNode("group", "", children=gap.rows).counts()), gap.rows)


def _counts_text(counts: Counter[str]) -> str:
    named = [f"{count:,} × {name}" for name, count in islice(counts.items(), NOTABLE_MAX)]
    if others := sum(islice(counts.values(), NOTABLE_MAX, None)):
        named.append(f"{others:,} more")
    return ", ".join(named)


def _with_states(text: str, rows: list[CallNode]) -> str:
    parts = [text]
    if failed := sum(row.failed for row in rows):
        parts.append(f"{failed:,} failed")
    if (still_open := sum(row.open for row in rows)) and sum(row.steps for row in rows) > 1:
        parts.append(f"{still_open:,} open")
    return ", ".join(parts)
