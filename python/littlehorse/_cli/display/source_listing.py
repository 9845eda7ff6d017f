"""Shows the source of a Python workflow, with a mark at each line where a thread stands."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse._runs.display.terminal import ANYWHERE, Screen, faint, heading, one_line, problem, visible
from littlehorse._runs.story.model import Story
from littlehorse._runs.story.positions import Position, positions
from littlehorse._runs.story.program import Function, Program

# Of a longer function, only the lines around the marks are shown.
_LINES_MAX = 40
_CONTEXT_LINES = 4


@dataclass(slots=True)
class Listing:
    """Lines that keep their indentation, and are not wrapped. The caller must pass text that is `visible`."""

    lines: list[str]

    @classmethod
    def of_error(cls, text: str) -> Listing:
        """Returns a traceback in the colour of errors."""
        return cls([problem(visible(text))])

    def render(self, screen: Screen = ANYWHERE) -> str:
        """Returns the lines as text."""
        return screen.finish("\n".join(self.lines))


def listings(story: Story, has_all_lines: bool) -> Iterator[Listing]:
    """Yields the workflow function, and the helpers in which a thread stands; nothing without a source."""
    if story.program is None:
        return
    marks: dict[tuple[str, str], dict[int, list[Position]]] = defaultdict(lambda: defaultdict(list))
    for position in positions(story):
        for frame in position.frames:
            marks[frame.file, frame.function][frame.line].append(position)
    for number, function in enumerate(story.program.functions):
        own = marks.get((function.file, function.name), {})
        if number == 0 or own or has_all_lines:
            yield _listing(function, own, has_all_lines or len(function.lines) <= _LINES_MAX)


def whole_source(program: Program) -> list[Listing]:
    """Returns all functions, without marks."""
    return [_listing(function, {}, is_complete=True) for function in program.functions]


def _listing(function: Function, marks: dict[int, list[Position]], is_complete: bool) -> Listing:
    lines = [heading(one_line(f"{function.name} in {function.file}"))]
    width = len(str(function.first_line + len(function.lines) - 1))
    gap = faint(f"  {' ' * width}  … (--all shows these lines)")
    for number, text in enumerate(function.lines, function.first_line):
        if number in marks:
            lines.append(f"> {number:>{width}}  {heading(visible(text))}  {faint('<- ' + _threads(marks[number]))}")
        elif is_complete or any(abs(number - at) <= _CONTEXT_LINES for at in (function.first_line, *marks)):
            lines.append(f"  {faint(f'{number:>{width}}')}  {visible(text)}".rstrip())
        elif lines[-1] != gap:
            lines.append(gap)
    return Listing(lines)


def _threads(found: list[Position]) -> str:
    """Returns e.g. `running in 2 branches; failed`."""
    by_state: dict[str, list[int]] = defaultdict(list)
    for position in found:
        by_state[position.state].append(position.thread)
    parts = []
    for state, numbers in by_state.items():
        # The positions of an ended run are the path of one failure, through the threads that have passed it on.
        is_single = len(numbers) == 1 or state not in ("running", "stopped")
        parts.append(state if is_single else f"{state} in {len(numbers):,} branches")
    return "; ".join(parts)
