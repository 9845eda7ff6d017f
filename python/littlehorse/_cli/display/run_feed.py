"""Prints the steps of a run and the progress of its tasks while they happen."""

from __future__ import annotations

import json
from typing import TextIO

from littlehorse._cli.errors import CliError
from littlehorse._runs.display.terminal import Screen, faint, one_line, status, truncate, visible
from littlehorse.client import Client, ClientError, Progress, StepChange
from littlehorse.config import LHConfig

_BAR_COLUMNS = 20
_FINAL = ("COMPLETED", "ERROR", "EXCEPTION")
# The number of a thread, and the position of a step in it.

StepKey = tuple[int, int]


def print_news(config: LHConfig, run: str, stream: TextIO | None) -> None:
    """Prints steps and progress of a run until it ends; without a stream, only waits. Raises CliError."""
    feed = None if stream is None else RunFeed(stream)
    try:
        for news in Client(config).run_by_id(run).follow():
            if feed is not None:
                feed.show(news)
    except ClientError as error:
        raise CliError(f"{error.message}. The run continues.") from error
    finally:
        if feed is not None:
            feed.close()


class RunFeed:
    """Prints to a terminal, with a progress bar at its bottom, or to a file, with a line for each event.

    The text that a task reports continues on the same line, as language models write it.
    """

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._screen = Screen.of(stream)
        # The step whose unfinished text is on the last line, if any.
        self._writer: StepKey | None = None
        self._writer_attempt = 0
        self._bars: dict[StepKey, tuple[str, float]] = {}
        self._has_bars = False

    def show(self, news: StepChange | Progress) -> None:
        """Prints a change of a step or a report of a task."""
        if isinstance(news, StepChange):
            self._show_step(news)
        else:
            self._show_progress(news)
        self._stream.flush()

    def close(self) -> None:
        """Ends the last line."""
        self._end_line()
        self._stream.flush()

    def _show_step(self, step: StepChange) -> None:
        if step.status in _FINAL:
            self._bars.pop((step.thread, step.position), None)
        error = f"  {one_line(step.error)}" if step.error else ""
        self._write_line(f"{status(step.status)} {one_line(step.name)}{error}")
        self._draw_bars()

    def _show_progress(self, progress: Progress) -> None:
        step_key = progress.thread, progress.position
        if self._writer == step_key and progress.attempt != self._writer_attempt:  # the task starts its report again
            self._end_line()
        if isinstance(progress.value, str):
            self._writer_attempt = progress.attempt
            self._write_text(step_key, progress.task, progress.value)
        elif progress.value is not None:
            value = json.dumps(progress.value, default=str, ensure_ascii=False)
            self._write_line(f"{faint(one_line(progress.task))} {visible(value)}")
        if progress.fraction is not None:
            self._set_fraction(step_key, progress.task, progress.fraction)
        self._draw_bars()

    def _write_text(self, step_key: StepKey, task: str, text: str) -> None:
        """Continues the text of a task. Text of another task begins on a line of its own."""
        self._erase_bars()
        if self._writer != step_key:
            self._end_line()
            gap = "" if text[:1].isspace() else " "
            self._stream.write(self._screen.finish(f"{faint(one_line(task))}{gap}"))
        self._stream.write(self._screen.finish(visible(text)))
        self._writer = step_key

    def _set_fraction(self, step_key: StepKey, task: str, fraction: float) -> None:
        _, before = self._bars.get(step_key, ("", -1.0))
        self._bars[step_key] = task, fraction
        # A file or a pipe gets a line for each tenth of the work.
        if self._screen.width is None and round(before * 100) // 10 != round(fraction * 100) // 10:
            self._write_line(f"{faint(one_line(task))} {fraction:.0%}")

    def _draw_bars(self) -> None:
        """Draws the bars of the running tasks on the last line, unless it has the unfinished text of a task."""
        if self._screen.width is None or not self._bars or self._writer is not None:
            return
        bars = "   ".join(f"{one_line(task)} {_bar(fraction)} {fraction:.0%}" for task, fraction in self._bars.values())
        self._stream.write("\r\x1b[K" + self._screen.finish(truncate(bars, self._screen.width - 1)))
        self._has_bars = True

    def _erase_bars(self) -> None:
        if self._has_bars:
            self._stream.write("\r\x1b[K")
            self._has_bars = False

    def _end_line(self) -> None:
        self._erase_bars()
        if self._writer is not None:
            self._stream.write("\n")
            self._writer = None

    def _write_line(self, text: str) -> None:
        self._end_line()
        self._stream.write(self._screen.finish(text) + "\n")


def _bar(fraction: float) -> str:
    done = round(fraction * _BAR_COLUMNS)
    return "█" * done + "─" * (_BAR_COLUMNS - done)
