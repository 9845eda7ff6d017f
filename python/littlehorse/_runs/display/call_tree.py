"""Draws the tree of calls of a run, and its log, as text."""

from __future__ import annotations

from functools import partial

from littlehorse._runs.calls.folding import Gap, gap_summary, shown_rows, summary
from littlehorse._runs.calls.log import LogEntry
from littlehorse._runs.calls.model import CallNode
from littlehorse._runs.display.run_tree import clock
from littlehorse._runs.display.step_tree import draw_step
from littlehorse._runs.display.terminal import faint, one_line, problem, status, visible
from littlehorse._runs.display.tree import Branch
from littlehorse._runs.story.model import Story
from littlehorse._values.readers.durations import duration_text
from littlehorse._values.readers.timestamps import from_milliseconds, time_text


def folded_tree(root: CallNode, hint: str = "") -> Branch:
    """Returns one line for each visible row. `hint` says how to see those that are left out."""
    path: list[Branch] = []
    for shown in shown_rows(root):
        text = faint(one_line(f"… {gap_summary(shown)}") + hint) if isinstance(shown, Gap) else _line(shown.row)
        del path[shown.depth :]
        path.append(path[-1].add(text) if path else Branch(text))
    return path[0]


def whole_tree(root: CallNode, story: Story) -> Branch:
    """Returns all rows, with the details that a run description has of each step."""
    steps = {(thread.number, step.position): step for thread in story.threads for step in thread.steps}
    branches = {root: Branch(_line(root))}
    for row in root.walk():
        if row.parent is None or row.kind == "attempt":  # the details have the attempts
            continue
        branches[row] = branches[row.parent].add(_line(row))
        if row.kind == "step" and row.step is not None and row.step.key in steps:
            draw_step(steps[row.step.key], branches[row], partial(clock, story))
    return branches[root]


def _line(row: CallNode) -> str:
    """Returns e.g. `charge(cents=4500) → "paid"  3 attempts  120 ms  line 12`."""
    head = f"{row.name}({row.arguments})" if row.arguments else row.name
    parts = [one_line(f"{head} → {row.result}" if row.result else head)]
    if row.status != "COMPLETED":
        parts.append(status(row.status))
    notes = [summary(row) if row.kind != "workflow" else ""]
    if row.kind == "intervention":
        notes.append(time_text(from_milliseconds(row.started)))
    elif row.ended is not None:
        notes.append(duration_text((row.ended - row.started) / 1000))
    if row.step is not None and row.step.child_run:
        notes.append(f"run {row.step.child_run}")
    if row.frame is not None and row.kind not in ("workflow", "attempt"):
        notes.append(f"line {row.frame.line}")
    parts += [faint(one_line(note)) for note in notes if note]
    text = "  ".join(parts)
    return f"{text}\n{problem(one_line(row.error))}" if row.error else text


def log_line(entry: LogEntry, workflow: str) -> str:
    """Returns an entry with its time and its origin. Further lines of its text are indented."""
    origin = entry.task or workflow
    if entry.attempt > 1 and entry.task:
        origin += f", attempt {entry.attempt}"
    level = problem(entry.level) if entry.level in ("ERROR", "CRITICAL") else entry.level
    head = f"{faint(time_text(from_milliseconds(entry.time)))}  {one_line(origin)}  {level}".rstrip()
    return f"{head}  {visible(entry.text)}".replace("\n", "\n    ")
