"""Composes rectangles of shapes. Each has an axis at x = 0, along which the flow enters at the top and leaves below.

All lengths are CSS pixels. The page draws texts within the sizes that are estimated here, and shortens longer ones.
"""

from __future__ import annotations

import textwrap
import unicodedata
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any, NamedTuple

Shape = dict[str, Any]
"""A box with `shape`, `x`, `y`, `width` and `height`, or a line with `points`."""
Point = tuple[int, int]

CARD_WIDTH = 192
# The card of a workflow also has the times of its runs.
_TIMED_CARD_WIDTH = 272
HEADER_HEIGHT = 30
PADDING = 12
SPACE = 24
"""The distance between neighbours, and the length of a short line."""
_TITLE_LETTERS = 20
_TITLE_LINES_MAX = 5
_TEXT_WIDTH_MAX = 264
_LETTER_WIDTH, _BROAD_LETTER_WIDTH, _LINE_HEIGHT = 7, 10, 16
_TEXT_LINES_MAX = 4
_CARD_MARGINS, _PILL_MARGINS, _LABEL_MARGINS = 30, 44, 12
_SHARE_TEXT = " · 100 %"
_BAR_HEIGHT = 4


class _PlacedBlock(NamedTuple):
    """A block, and the position of the top of its axis."""

    x: int
    y: int
    block: Block


@dataclass(slots=True)
class Block:
    """Shapes that reach `left` and `right` from the axis. Without `has_exit`, the flow ends inside."""

    left: int = 0
    right: int = 0
    height: int = 0
    has_exit: bool = True
    overhang: int = 0
    """How far something beside the axis reaches below the point at which the flow leaves."""
    takes_arrow: bool = False
    """Whether a line that leads to it ends in an arrowhead."""
    shapes: list[Shape] = field(default_factory=list)
    parts: list[_PlacedBlock] = field(default_factory=list)

    @property
    def exit(self) -> int:
        """The y at which the flow leaves."""
        return self.height - self.overhang

    def add(self, part: Block, x: int, y: int) -> None:
        """Places the top of another block's axis, and grows around it."""
        self.parts.append(_PlacedBlock(x, y, part))
        self.left, self.right = max(self.left, part.left - x), max(self.right, x + part.right)
        self.height = max(self.height, y + part.height)

    def connect(self, points: Sequence[Point], *, is_taken: bool, has_arrow: bool = False, style: str = "flow") -> None:
        """Adds a line. Points at which the line does not turn are left out."""
        corners = [points[0]]
        for point in points[1:]:
            if len(corners) > 1 and any(corners[-2][at] == corners[-1][at] == point[at] for at in (0, 1)):
                corners.pop()
            if point != corners[-1]:
                corners.append(point)
        if len(corners) > 1:
            line = {"shape": "line", "points": corners, "style": style, "isTaken": is_taken, "hasArrow": has_arrow}
            self.shapes.append(line)

    def placed(self, x: int, y: int) -> Iterator[Shape]:
        """Yields all shapes with their final positions, in the order of reading."""
        pending = [_PlacedBlock(x, y, self)]
        while pending:
            x, y, block = pending.pop()
            for shape in block.shapes:
                if "points" in shape:
                    yield shape | {"points": [(x + dx, y + dy) for dx, dy in shape["points"]]}
                else:
                    yield shape | {"x": x + shape["x"], "y": y + shape["y"]}
            pending += [_PlacedBlock(x + dx, y + dy, part) for dx, dy, part in reversed(block.parts)]


def text_width(text: str, margin: int) -> int:
    """Estimates the width of one line of small text with its margins."""
    return min(_TEXT_WIDTH_MAX, sum(map(_letter_width, text[:_TEXT_WIDTH_MAX])) + margin)


def _letter_width(letter: str) -> int:
    if unicodedata.east_asian_width(letter) in "WF":
        return 2 * _LETTER_WIDTH
    return _BROAD_LETTER_WIDTH if letter.isupper() or letter in "mw<=>+%@" else _LETTER_WIDTH


def box(shape: Shape, width: int, height: int, *, takes_arrow: bool = True) -> Block:
    """Returns one shape, centred on the axis."""
    half = (width + 1) // 2
    placed = shape | {"x": -half, "y": 0, "width": 2 * half, "height": height}
    return Block(half, half, height, takes_arrow=takes_arrow, shapes=[placed])


def card(shape: Shape) -> Block:
    """Returns the box of a step, with room for its title, its description, and its times if it has a `card` name."""
    is_timed = "card" in shape
    width = _TIMED_CARD_WIDTH if is_timed else CARD_WIDTH
    lines = textwrap.wrap(shape["title"], _TITLE_LETTERS * width // CARD_WIDTH, max_lines=_TITLE_LINES_MAX) or [""]
    about_lines = _count_lines(shape.get("about", ""), width - _CARD_MARGINS) if is_timed else 1
    height = _LINE_HEIGHT * (1 + len(lines) + about_lines + is_timed)
    return box(shape | {"lines": len(lines), "aboutLines": about_lines}, width, height)


def pill(shape: Shape) -> Block:
    """Returns a box with a short text."""
    return _text_box(shape, shape["title"], _PILL_MARGINS, padding=10)


def label(text: str, is_taken: bool, decision: str = "", workflow: str = "") -> Block:
    """Returns the text on a line. That of a workflow's `decision` has room for its share of the runs."""
    shape: Shape = {"shape": "label", "title": text, "isTaken": is_taken}
    if decision:
        shape |= {"decision": decision, "workflow": workflow}
    block = _text_box(shape, text + _SHARE_TEXT if decision else text, _LABEL_MARGINS, padding=2)
    block.takes_arrow = False
    return block


def _text_box(shape: Shape, text: str, margins: int, padding: int) -> Block:
    lines = _count_lines(text, _TEXT_WIDTH_MAX - margins)
    return box(shape | {"lines": lines}, text_width(text, margins), _LINE_HEIGHT * lines + padding)


def _count_lines(text: str, width: int) -> int:
    text = text[: _TEXT_LINES_MAX * _TEXT_WIDTH_MAX] or " "
    letters_per_line = width * len(text) // sum(map(_letter_width, text))
    return len(textwrap.wrap(text, letters_per_line, max_lines=_TEXT_LINES_MAX, break_on_hyphens=False)) or 1


def frame(shape: Shape, content: Block, header_rows: int = 1, header_width: int = 0) -> Block:
    """Returns a box with a header around a block."""
    left, right = content.left + PADDING, content.right + PADDING
    spare = max(0, max(header_width, text_width(shape["title"], 48)) - left - right + 1) // 2
    top = header_rows * HEADER_HEIGHT + 6
    block = Block(left + spare, right + spare, top + content.height + PADDING, content.has_exit, takes_arrow=True)
    size = {"x": -block.left, "y": 0, "width": block.left + block.right, "height": block.height}
    block.shapes.append(shape | size | {"shape": "frame", "headerHeight": header_rows * HEADER_HEIGHT})
    block.add(content, 0, top)
    return block


def repeated(body: Block, is_repeated: bool) -> Block:
    """Returns the body of a loop with the line from its end back to its start."""
    block, x, top = Block(), -body.left - 16, 6
    block.add(body, 0, top)
    points = [(0, block.height), (x, block.height), (x, top), (0, top)]
    block.connect(points, is_taken=is_repeated, has_arrow=True, style="loop")
    block.left, block.height = -x, block.height + 2
    return block


@dataclass(frozen=True, slots=True)
class Lane:
    """A block beside others, and whether the run has entered and left it."""

    block: Block
    is_entered: bool
    is_left: bool


def side_by_side(lanes: Sequence[Lane]) -> Block:
    """Returns lanes between a bar that forks and one that joins. A single lane needs no bars."""
    if len(lanes) == 1:
        return lanes[0].block
    axes = [0]
    for before, lane in pairwise(lanes):
        axes.append(axes[-1] + before.block.right + 16 + lane.block.left)
    block, top = Block(), _BAR_HEIGHT + SPACE - 4
    bottom = top + max(lane.block.height for lane in lanes) + SPACE - 8
    width = axes[-1] + 2 * SPACE
    fork = {"shape": "bar", "title": f"{len(lanes)} in parallel", "isTaken": any(it.is_entered for it in lanes)}
    block.add(box(fork, width, _BAR_HEIGHT), 0, 0)
    for axis, lane in zip(axes, lanes, strict=True):
        x = axis - axes[-1] // 2
        block.add(lane.block, x, top)
        block.connect([(x, _BAR_HEIGHT), (x, top)], is_taken=lane.is_entered, has_arrow=lane.block.takes_arrow)
        if lane.block.has_exit:
            block.connect([(x, top + lane.block.exit), (x, bottom)], is_taken=lane.is_left)
    join = {"shape": "bar", "title": "", "isTaken": any(it.is_left for it in lanes)}
    block.add(box(join, width, _BAR_HEIGHT), 0, bottom)
    return block


def beside(main: Block, others: Sequence[tuple[Lane, str]]) -> Block:
    """Returns a block with lanes to its right, one below the other, each with the style of the line to it."""
    if not others:
        return main
    block = Block(has_exit=main.has_exit, takes_arrow=main.takes_arrow)
    block.add(main, 0, 0)
    y, start, turn = 0, (main.right, min(main.height // 2, HEADER_HEIGHT // 2)), main.right + 14
    for lane, style in others:
        edge = main.right + 36
        block.add(lane.block, edge + lane.block.left, y)
        points = [start, (turn, start[1]), (turn, y + start[1]), (edge, y + start[1])]
        block.connect(points, is_taken=lane.is_entered, has_arrow=True, style=style)
        y += lane.block.height + PADDING
    block.overhang = block.height - main.exit
    return block


def with_margin(main: Block, lanes: Sequence[Lane]) -> Block:
    """Returns a block with lanes at its upper right that no line leads to."""
    block, y = Block(has_exit=main.has_exit, takes_arrow=main.takes_arrow), 0
    block.add(main, 0, 0)
    bottom = sum(lane.block.height + PADDING for lane in lanes)
    shapes = main.placed(0, 0) if lanes else ()
    corners = (it for shape in shapes for it in shape.get("points") or [(shape["x"] + shape["width"], shape["y"])])
    edge = max((x for x, top in corners if top < bottom), default=0) + SPACE + PADDING
    for lane in lanes:
        block.add(lane.block, edge + lane.block.left, y)
        y += lane.block.height + PADDING
    block.overhang = block.height - main.exit
    return block


def stacked(blocks: Sequence[Block], is_taken: bool) -> Block:
    """Returns blocks one below the other, joined by lines."""
    block = Block(has_exit=blocks[-1].has_exit, takes_arrow=blocks[0].takes_arrow)
    block.add(blocks[0], 0, 0)
    block.overhang = blocks[0].overhang
    for part in blocks[1:]:
        top = block.height + SPACE
        block.connect([(0, block.exit), (0, top)], is_taken=is_taken, has_arrow=part.takes_arrow)
        block.add(part, 0, top)
        block.overhang = part.overhang
    return block
