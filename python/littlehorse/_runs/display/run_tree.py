"""Draws a run description as trees: each thread with its steps, and below a step the threads that it started."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._runs.display.repetitions import folded
from littlehorse._runs.display.step_tree import draw_step, short_value
from littlehorse._runs.display.terminal import faint, one_line, problem, status, visible
from littlehorse._runs.display.tree import Branch
from littlehorse._runs.fallback.names import is_internal
from littlehorse._runs.story.model import Step, Story, Thread, ThreadOrigin
from littlehorse._values.readers.durations import after, between

_ROLES = {"INTERRUPT": "interrupt handler ", "FAILURE_HANDLER": "failure handler "}


def clock(story: Story, start: Timestamp, end: Timestamp | None = None) -> str:
    """Returns the time of a moment relative to the start of a run, and the duration if there is an end."""
    text = after(story.started, start)
    return text if end is None else f"{text}, took {between(start, end)}"


def unclaimed_events(story: Story) -> Iterator[Branch]:
    """Yields a tree with the events that no step has claimed, if there are any."""
    if story.unclaimed_events:
        tree = Branch("events that no step has taken yet")
        for event in story.unclaimed_events:
            head = f"{one_line(event.name)} {faint(one_line(event.guid))}"
            tree.add(f"{head}  {clock(story, event.came)}  {short_value(event.content)}")
        yield tree


class RunTree:
    """Draws a run description. Times are relative to the start of the run."""

    def __init__(self, story: Story, has_all_steps: bool, folds_loops: bool = False) -> None:
        """`has_all_steps` False hides steps that do nothing themselves; `folded` is their number after drawing."""
        self.folded = 0
        self._folds_loops = folds_loops
        self._story = story
        self._has_all_steps = has_all_steps
        self._below: dict[int, list[Thread]] = {}
        self._started: dict[ThreadOrigin, list[Thread]] = defaultdict(list)
        for thread in story.threads:
            if thread.origin is not None:
                self._started[thread.origin].append(thread)

    def trees(self) -> Iterator[Branch]:
        """Yields a tree for each thread without a parent, then one with the events that no step has claimed."""
        for thread in self._story.threads:
            if thread.origin is None:
                yield self._tree(thread)
        yield from unclaimed_events(self._story)

    def clock(self, start: Timestamp, end: Timestamp | None = None) -> str:
        """Returns the time of a moment relative to the start of the run, and the duration if there is an end."""
        return clock(self._story, start, end)

    def _tree(self, root: Thread) -> Branch:
        top = Branch("")
        # Iterative: threads may be nested deeper than Python's recursion limit, see `Branch.render`.
        pending = [(root, top)]
        while pending:
            thread, branch = pending.pop()
            pending.extend(self._draw_thread(thread, branch))
        return top

    def _draw_thread(self, thread: Thread, branch: Branch) -> Iterator[tuple[Thread, Branch]]:
        """Draws a thread in its branch; yields the threads that it started, with their branches."""
        role = _ROLES.get(thread.role, "")
        branch.text = f"{role}thread {thread.number} {one_line(thread.title)}  {status(thread.shown_status)}  "
        branch.text += self.clock(thread.started, thread.ended)
        failure_messages = {failure.problem.message for step in thread.steps for failure in step.failures}
        if thread.error is not None and thread.error.message not in failure_messages:
            branch.add(problem(visible(f"error: {thread.error.told}")))
        if thread.raised is not None:
            branch.add(problem(visible(f"raised {thread.raised.told}")))
        for reason in thread.halted_by:
            branch.add(f"stopped: {one_line(reason)}")
        for variable in thread.variables:
            branch.add(f"{one_line(variable.name)} = {short_value(variable.value)}")
        if thread.output is not None:
            branch.add(f"output: {short_value(thread.output)}")
        yield from self._draw_parts(list(self._parts(thread)), branch)

    def _parts(self, thread: Thread) -> Iterator[Step | Thread]:
        """Yields the steps that are shown, and the threads that the hidden ones have started."""
        for step in thread.steps:
            started = self._started[ThreadOrigin(thread.number, step.position)]
            is_wanted = self._has_all_steps and step.role == "activation"
            if step.passes_on and (is_internal(step.node) or self._story.program) and not is_wanted:
                yield from started
            elif step.passes_on and not started and not self._has_all_steps:
                self.folded += 1
            else:
                self._below[id(step)] = started
                yield step
        yield from self._started[ThreadOrigin(thread.number, None)]

    def _draw_parts(self, parts: Sequence[Step | Thread], branch: Branch) -> Iterator[tuple[Thread, Branch]]:
        for part in folded([(self._key(it), it) for it in parts]) if self._folds_loops else parts:
            if isinstance(part, list):
                branch.add(faint(self._repetitions(part)))
            elif isinstance(part, Thread):
                yield part, branch.add("")
            else:
                below = branch.add(self._step_text(part))
                draw_step(part, below, self.clock)
                yield from self._draw_parts(self._below[id(part)], below)

    def _key(self, part: Step | Thread) -> Hashable:
        """Returns what the repetitions of a step or thread have in common, including the ways in which they failed."""
        if isinstance(part, Thread):
            ends = frozenset(it.status for it in part.steps if not it.passes_on)
            return part.title, part.shown_status, ends
        return part.node, part.frames, part.status, frozenset(map(self._key, self._below[id(part)]))

    def _repetitions(self, parts: list[Step | Thread]) -> str:
        """Returns the line that stands for repeated steps or threads."""
        counts = Counter(
            (it.place, it.status) if isinstance(it, Step) else (f"thread {it.title}", it.shown_status) for it in parts
        )
        named = "; ".join(
            f"{count:,} × {one_line(name)}" + ("" if state == "COMPLETED" else f" ({status(state)})")
            for (name, state), count in counts.items()
        )
        first = parts[0].arrived if isinstance(parts[0], Step) else parts[0].started
        return f"… {named}  {self.clock(first, parts[-1].ended)}  (--all shows them)"

    def _step_text(self, step: Step) -> str:
        return (
            f"[{step.position}] {one_line(step.place)}  {status(step.status)}  {self.clock(step.arrived, step.ended)}"
        )
