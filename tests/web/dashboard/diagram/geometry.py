"""Checks what must hold for every diagram, from its shapes alone."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from itertools import pairwise
from typing import Any

Shape = dict[str, Any]
Rectangle = tuple[int, int, int, int]
"""Left, top, right, bottom."""
_BAND = 128


def area(box: Shape) -> Rectangle:
    """Returns the edges of a box."""
    return box["x"], box["y"], box["x"] + box["width"], box["y"] + box["height"]


def overlaps(one: Rectangle, other: Rectangle) -> bool:
    """Returns whether two rectangles share more than an edge. One of them may be a line."""
    return one[0] < other[2] and other[0] < one[2] and one[1] < other[3] and other[1] < one[3]


def contains(outer: Rectangle, inner: Rectangle) -> bool:
    """Returns whether a rectangle is within another one, or on its edge."""
    return outer[0] <= inner[0] and outer[1] <= inner[1] and inner[2] <= outer[2] and inner[3] <= outer[3]


def boxes(diagram: Shape, title: str | None = None, shape: str | None = None) -> list[Shape]:
    """Returns the boxes with a title and of a shape, in the order of reading."""
    found = (it for it in diagram["shapes"] if it["shape"] != "line")
    return [it for it in found if title in (None, it["title"]) and shape in (None, it["shape"])]


def only(diagram: Shape, title: str, shape: str | None = None) -> Shape:
    """Returns the one box with a title."""
    found = boxes(diagram, title, shape)
    assert len(found) == 1, (title, [it["title"] for it in boxes(diagram)])
    return found[0]


def are_side_by_side(*parts: Shape) -> bool:
    """Returns whether boxes share a vertical range."""
    return max(area(it)[1] for it in parts) < min(area(it)[3] for it in parts)


def check(diagram: Shape) -> None:
    """Asserts that nothing overlaps, that lines join their ends, and that a line leads to each step that is reached."""
    everything = [(area(it), it) for it in boxes(diagram)]
    lines = [it for it in diagram["shapes"] if it["shape"] == "line"]
    segments = [(_between(*ends), line) for line in lines for ends in pairwise(line["points"])]
    for place, _ in (*everything, *segments):
        assert contains((0, 0, diagram["width"], diagram["height"]), place)
    near_box, near_line = _index(everything), _index(segments)
    for one, first in everything:
        for other, second in near_box(one):
            is_nested = contains(_content(first), other) or contains(_content(second), one)
            assert first is second or not overlaps(one, other) or is_nested, (first, second)
    for segment, line in segments:
        assert segment[0] == segment[2] or segment[1] == segment[3], line
        for place, box in near_box(segment):
            assert not overlaps(segment, place) or contains(_content(box), segment), (line, box)
    for line in lines:
        for x, y in (line["points"][0], line["points"][-1]):
            # The first point of a loop is on its line back, or at the top of its frame.
            touched = [
                place for place, box in near_box((x, y, x, y)) if box["shape"] != "frame" or _is_on_edge(box, x, y)
            ]
            touched += [segment for segment, other in near_line((x, y, x, y)) if other is not line]
            assert any(contains(place, (x, y, x, y)) for place in touched), line
    keys = [it["key"] for _, it in everything if "key" in it]
    assert len(keys) == len(set(keys))
    ends = {tuple(line["points"][-1]) for line in lines if line["isTaken"]}
    firsts = {_content(it)[1] + 6 for _, it in everything if it["shape"] == "frame"}
    for (left, top, right, _), box in everything:
        if box["shape"] == "card" and box.get("status", "plan") and top not in firsts:
            assert ((left + right) // 2, top) in ends or any(x == left and y > top for x, y in ends), box


def _index(parts: list[tuple[Rectangle, Shape]]) -> Callable[[Rectangle], list[tuple[Rectangle, Shape]]]:
    """Returns a function that finds the parts at about the height of a rectangle."""
    bands = defaultdict(list)
    for part in parts:
        for band in range(part[0][1] // _BAND, part[0][3] // _BAND + 1):
            bands[band].append(part)
    return lambda place: [it for band in range(place[1] // _BAND, place[3] // _BAND + 1) for it in bands[band]]


def _between(one: tuple[int, int], other: tuple[int, int]) -> Rectangle:
    return min(one[0], other[0]), min(one[1], other[1]), max(one[0], other[0]), max(one[1], other[1])


def _content(box: Shape) -> Rectangle:
    """Returns the part of a frame below its header; for other boxes, an area that contains nothing."""
    left, top, right, bottom = area(box)
    return (left, top + box["headerHeight"], right, bottom) if box["shape"] == "frame" else (0, 0, -1, -1)


def _is_on_edge(frame: Shape, x: int, y: int) -> bool:
    left, top, right, bottom = area(frame)
    return x in (left, right) or y in (top, bottom, top + frame["headerHeight"] + 6)
