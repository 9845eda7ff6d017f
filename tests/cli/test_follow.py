"""Following a run in a terminal."""

from __future__ import annotations

import dataclasses
import io
import re
from datetime import UTC, datetime
from typing import Any

from littlehorse._cli.display.run_feed import RunFeed
from littlehorse.client import Progress, StepChange

NOW = datetime(2026, 12, 24, tzinfo=UTC)


def report(value: Any = None, fraction: float | None = None, task: str = "write", position: int = 1) -> Progress:
    """Returns the progress of a task."""
    return Progress(task, value, fraction, 0, 1, 0, position, NOW)


def step(status: Any, name: str = "write", position: int = 1, error: str = "") -> StepChange:
    """Returns a change of a step."""
    return StepChange(name, "task", status, error, 0, position, NOW)


class Terminal(io.StringIO):
    """A terminal that is 80 columns wide."""

    def isatty(self) -> bool:
        """Says that it is one."""
        return True

    def lines(self) -> list[str]:
        """Returns what the user sees in the end."""
        return [re.sub(r"^.*\x1b\[K", "", line) for line in self.getvalue().split("\n")]


def shown(stream: io.StringIO, *news: StepChange | Progress) -> io.StringIO:
    """Shows all news on the stream."""
    feed = RunFeed(stream)
    for each in news:
        feed.show(each)
    feed.close()
    return stream


def test_text_continues_on_its_line() -> None:
    """Steps and other tasks begin a new one. Text cannot control the terminal."""
    news = (
        step("RUNNING"), report("once "), report("upon\x1b[2J"), report("other", task="read", position=2),
        report({"page": 1}), step("ERROR", error="no\nink"),
    )  # fmt: skip
    expected = 'running write\nwrite once upon\\x1b[2J\nread other\nwrite {"page": 1}\nfailed write  no ink\n'
    assert shown(io.StringIO(), *news).getvalue() == expected


def test_the_text_of_another_attempt_begins_a_new_line() -> None:
    """11/E-6615."""
    news = report("rude"), dataclasses.replace(report("polite"), attempt=1000)
    assert shown(io.StringIO(), *news).getvalue() == "write rude\nwrite polite\n"


def test_progress_bars(monkeypatch: Any) -> None:
    """A terminal has a line with the bars of all running tasks; a file gets a line for each tenth."""
    monkeypatch.setenv("NO_COLOR", "1")
    monkeypatch.setenv("LC_ALL", "C.UTF-8")
    monkeypatch.setenv("COLUMNS", "80")
    news = [step("RUNNING"), *(report(fraction=part / 100) for part in range(51)), report(fraction=0.1, position=2)]
    terminal = Terminal()
    shown(terminal, *news)
    assert "write ██████████────────── 50%   write ██" in terminal.getvalue()
    assert terminal.lines() == ["running write", ""]
    assert shown(io.StringIO(), *news).getvalue().count("%") == 7
