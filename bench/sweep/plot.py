"""Draws the sweep as an SVG with one panel for each row. A line that does not rise means that there is no cliff."""

import math
from collections.abc import Iterator, Mapping
from html import escape

from bench.sweep.costs import Costs
from bench.sweep.rows import ROWS

_COLUMNS = 4
_WIDTH = 210
_HEIGHT = 150
_MARGIN = 28
_DOUBLINGS = 4
"""A panel shows costs from a sixteenth to sixteen times that of the middle size."""
_SERIES = {
    "bytes": ("bytes written", "#0969da"),
    "syncs": ("syncs", "#bc4c00"),
    "cpu_us": ("processor time", "#1a7f37"),
    "instructions": ("instructions", "#8250df"),
}


def plot(results: Mapping[str, Mapping[int, Costs]]) -> str:
    """Returns the picture of the costs per unit, by row and size. Both axes are logarithmic."""
    height = _HEIGHT * math.ceil(len(results) / _COLUMNS) + _MARGIN
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH * _COLUMNS}" height="{height}" '
        'font-family="sans-serif" font-size="11">',
        '<rect width="100%" height="100%" fill="white"/>',
    ]
    for number, (label, colour) in enumerate(_SERIES.values()):
        parts.append(f'<text x="{_MARGIN + 120 * number}" y="16" fill="{colour}">{label}</text>')
    for number, (name, by_size) in enumerate(results.items()):
        line, column = divmod(number, _COLUMNS)
        parts += [
            f'<g transform="translate({column * _WIDTH} {line * _HEIGHT + _MARGIN})">',
            *_panel(name, by_size),
            "</g>",
        ]
    return "\n".join([*parts, "</svg>\n"])


def _panel(name: str, by_size: Mapping[int, Costs]) -> Iterator[str]:
    sizes = list(by_size)
    width, height = _WIDTH - _MARGIN - 10, _HEIGHT - 2 * _MARGIN + 6
    top = _MARGIN - 10
    yield f'<text x="{_MARGIN}" y="12" font-weight="bold">{escape(name)}, per {escape(ROWS[name].unit)}</text>'
    yield f'<rect x="{_MARGIN}" y="{top}" width="{width}" height="{height}" fill="none" stroke="#d0d7de"/>'
    for share, label in ((0, f"{2**_DOUBLINGS}"), (0.5, "1"), (1, f"1/{2**_DOUBLINGS}")):
        yield f'<text x="{_MARGIN - 3}" y="{top + share * height + 4}" text-anchor="end" fill="#57606a">{label}</text>'
    yield f'<text x="{_MARGIN}" y="{top + height + 13}">{sizes[0]:,}</text>'
    yield f'<text x="{_MARGIN + width}" y="{top + height + 13}" text-anchor="end">{sizes[-1]:,}</text>'
    for field, (_, colour) in _SERIES.items():
        values = [getattr(costs, field) for costs in by_size.values()]
        middle = values[len(values) // 2]
        points = []
        for step, value in enumerate(values):
            if value > 0 and middle > 0:
                doublings = max(-_DOUBLINGS, min(_DOUBLINGS, math.log2(value / middle)))
                x = _MARGIN + width * step / max(len(values) - 1, 1)
                points.append(f"{x:.0f},{top + height * (1 - doublings / _DOUBLINGS) / 2:.0f}")
        yield f'<polyline points="{" ".join(points)}" fill="none" stroke="{colour}" stroke-width="1.5"/>'
