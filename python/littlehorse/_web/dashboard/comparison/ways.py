"""Puts the steps of all threads of a run into one order that does not depend on timing, so that runs can be compared.

The steps in this order are the run's way. The steps of a thread follow the step that started it, or whose failure it
handles. Interrupts come last.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse._runs.fallback.names import node_title
from littlehorse._web.dashboard.comparison.recording import EXCEPTED, FAILED, Recording
from littlehorse._web.dashboard.comparison.step_totals import PASSING

# The state of the end of a thread, which is no step.
END = -1


@dataclass(frozen=True, slots=True)
class Visit:
    """A step of a thread, or its end. `depth` is the number of threads above; `is_first` marks its first step."""

    thread: int
    position: int
    depth: int
    title: str
    kind: str
    state: int
    is_first: bool = False

    def is_like(self, other: Visit) -> bool:
        """Returns whether a visit of another run is the same step with the same outcome."""
        return (self.depth, self.title, self.state) == (other.depth, other.title, other.state)


def way_of(recording: Recording) -> list[Visit]:
    """Returns the steps of a run, without those that only pass on. The last visit is the end of its first thread."""
    started: dict[tuple[int, int], list[int]] = defaultdict(list)
    for number in sorted(recording.threads.keys() - {0}):
        started[recording.origins.get(number, (0, END))].append(number)
    way: list[Visit] = []
    # Threads can be nested more deeply than calls of Python.
    pending = [_visits(recording, 0, started, 0)]
    while pending:
        found = next(pending[-1], None)
        if found is None:
            pending.pop()
        elif isinstance(found, Visit):
            way.append(found)
        else:
            pending.append(_visits(recording, found, started, len(pending)))
    return way


def _visits(
    recording: Recording, thread: int, started: dict[tuple[int, int], list[int]], depth: int
) -> Iterator[Visit | int]:
    """Yields the visits of a thread, and the numbers of the threads whose visits belong between them.

    A failed step that an operator has retried counts once, with its latest state.
    """
    times = recording.threads.get(thread)
    nodes, states = ((), b"") if times is None else (times.nodes, times.states)
    is_first = True
    for position, (node, state) in enumerate(zip(nodes, states, strict=True)):
        is_retried = state == FAILED and position + 1 < len(nodes) and nodes[position + 1] == node
        if node >= 0 and not is_retried:
            _, name, kind = recording.keys[node]
            if kind not in PASSING or state in (FAILED, EXCEPTED):
                yield Visit(thread, position, depth, node_title(name), kind, state, is_first)
                is_first = False
        yield from started.get((thread, position), ())
    yield from started.get((thread, END), ())
    if not (is_first and thread):
        yield Visit(thread, len(nodes), depth, "", "", END)
