"""Shows the progress of an upload or a download on standard error, if that is a terminal."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from littlehorse._runs.display.terminal import Screen, columns, one_line, truncate

_BAR_COLUMNS = 20
_REDRAW_SECONDS = 0.1


@contextmanager
def transfer_bar(name: str, size: int) -> Iterator[Callable[[int], None]]:
    """Provides a function that takes the bytes so far, and erases the bar at the end. A `size` of 0 is unknown."""
    screen, next_draw, drawn = Screen.of(sys.stderr), 0.0, 0

    def draw(done: int) -> None:
        nonlocal next_draw, drawn
        if screen.width is None or time.monotonic() < next_draw:
            return
        next_draw, text = time.monotonic() + _REDRAW_SECONDS, f"{done / (1 << 20):,.1f} MiB"
        if size:
            share = min(done / size, 1)
            text = f"[{'#' * int(share * _BAR_COLUMNS):{_BAR_COLUMNS}}] {share:4.0%} of {size / (1 << 20):,.1f} MiB"
        line = truncate(screen.finish(f"{text}  {one_line(name)}"), max(screen.width - 1, 2))
        drawn = max(drawn, columns(line))
        print(f"\r{screen.finish(line)}", end="", file=sys.stderr, flush=True)

    try:
        yield draw
    finally:
        if drawn:
            print(f"\r{' ' * drawn}\r", end="", file=sys.stderr, flush=True)
