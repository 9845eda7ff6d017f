"""Returns the lanes of a timeline: the steps of each thread in a time window. Those too short to see are merged.

A lane is one horizontal line of the timeline, and a round is one iteration of a loop.

A lane consists of *items* of three kinds: a single step (`_step`), several short steps (`_merged`), or a whole loop
(`_loop`). A loop is *unfolded* into its steps if the window shows only a few of its rounds. Steps are addressed by
their positions in their thread, and nodes by their indexes in `recording.keys`. An end time of 0 means "not ended".
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._runs.calls.graph_loops import loops_of
from littlehorse._runs.fallback.names import is_generated, is_python, node_title
from littlehorse._runs.story.program import Program, step_info, thread_title
from littlehorse._web.dashboard.graph import title_of
from littlehorse._web.dashboard.timeline.folding import Folding, Loop
from littlehorse._web.dashboard.timeline.recording import DONE, FAILED, OPEN, Recording, ThreadTimes
from littlehorse.model import WfSpec

# The window is divided into this many equal intervals. Steps shorter than an interval are merged with their neighbours.
_PARTS = 500
# Replaces `_PARTS` in a lane that many threads share. There may be dozens of such lanes.
_SHARED_PARTS = 30
# Maximum number of lanes. Threads that find no lane are only counted. The maximum leaves room for the 65 threads that
# a run may have active at a time by default.
LANES_MAX = 80
# A zoom unfolds a loop of which at most this many rounds are visible.
_UNFOLDED_ROUNDS = 30
# The title of a loop names up to this many of its steps, which are searched among its first ones.
_TITLES_MAX = 3
_TITLE_STEPS = 50
# What a step waits for. `work` begins when a worker takes the task.
_WAITS = {
    "task": "queue",
    "user_task": "people",
    "external_event": "event",
    "wait_for_condition": "event",
    "sleep": "time",
    "wait_for_threads": "others",
    "wait_for_child_wf": "others",
}


@dataclass(frozen=True, slots=True)
class Window:
    """The visible times, in ms since the epoch. `now` ends steps that have not ended."""

    start: int
    end: int
    now: int

    def has(self, start: int, end: int) -> bool:
        """Returns whether a part of a step is visible. `end` 0 = it has not ended."""
        return start <= self.end and (end or self.now) >= self.start


class Timeline:
    """The timeline of one run: its threads in lanes, and the rounds of loops that the user has opened."""

    def __init__(self, recording: Recording, spec: WfSpec, window: Window, program: Program | None = None) -> None:
        self._program, self._is_resumable = program, is_resumable(spec)
        self._recording = recording
        self._window = window
        # The dashboard fetches a run's TaskRuns after its NodeRuns. Until the recording is complete, the time that a
        # task spent in the queue is unknown, so its whole duration counts as work.
        waits = _WAITS if recording.is_complete else _WAITS | {"task": "work"}
        # For each node, what its steps wait for. Steps for which this is empty are hidden once they are done.
        self._waits = [
            "others" if step_info(program, node, thread).role in ("join", "handler") else waits.get(kind, "")
            for thread, node, kind in recording.keys
        ]
        loops = {name: loops_of(thread) for name, thread in spec.thread_specs.items()}
        numbers = {(thread, node): number for number, (thread, node, _) in enumerate(recording.keys)}
        # For each node, the loops around it, the outermost first. A loop is identified by the number of its first node,
        # or by -1 if that node is not in the recording.
        self._chains = [
            tuple(numbers.get((thread, first), -1) for first in loops.get(thread, {}).get(node, ()))
            for thread, node, _ in recording.keys
        ]
        self.nodes = [_node(spec, *key) for key in recording.keys]

    def lanes(self) -> tuple[list[dict[str, Any]], int]:
        """Returns the lanes, and the number of threads that are left out. Threads of one kind share a lane if they ran
        one after the other."""
        window = self._window
        ends: dict[int, int] = {}
        lanes: list[dict[str, Any]] = []
        left_out = 0
        open_lanes: dict[tuple[int, str], list[int]] = {}
        parents = {thread.number: thread.parent_thread_id for thread in self._recording.run.thread_runs}
        depths: dict[int, int] = {}  # the number of ancestors of each thread
        for number, times in sorted(self._recording.threads.items()):
            parent = parents.get(number, 0)
            depths[number] = depths.get(parent, 0) + 1 if number else 0
            start, end = self._span(times)
            if not start or start > window.end or end < window.start:
                continue
            name = self._name(times)
            steps = (self.nodes[node]["title"] for node in times.nodes if self._waits[node])
            is_branch = number > 0 and self._is_resumable
            # A branch or a generated thread has no name in the source. Without a step, it has nothing to show.
            if (first := next(steps, None)) is None and (is_branch or is_generated(name)):
                continue
            # All branches have the same ThreadSpec, so a branch is named after its first step.
            name = first if is_branch and first else thread_title(self._program, name)
            shared = open_lanes.setdefault((parent if number else -1, name), [])
            index = next((index for index in shared if ends[index] <= start), None)
            if index is None and len(lanes) >= LANES_MAX:
                left_out += 1
                continue
            if index is None:
                index = len(lanes)
                shared.append(index)
                lanes.append({"name": name, "depth": depths[number], "threads": 0, "thread": number, "items": []})
            ends[index] = end
            lanes[index]["threads"] += 1
            lanes[index]["items"] += self._items(number, times, (0, len(times)), 0, window)
        for lane in lanes:
            if lane["threads"] > 1:
                lane["items"] = _merge_short_threads(lane["items"], window)
        return lanes, left_out

    def opened(self, thread: int, position: int, number: int) -> dict[str, Any] | None:
        """Returns a round of the loop that begins at this step; None if there is none. The window need not contain it.

        `number` 0 is the slowest round.
        """
        times = self._recording.threads.get(thread)
        found = None if times is None else self._folding(times).loop_at(position)
        if times is None or found is None:
            return None
        loop, depth = found
        durations = self._folding(times).round_times(loop, self._window.now)
        number = min(number or durations.slowest, len(loop.rounds))
        start = loop.rounds[number - 1]
        stop = loop.rounds[number] if number < len(loop.rounds) else loop.stop
        end = self._folding(times).end_of(start, stop) or self._window.now
        window = Window(times.arrived[start], max(end, times.arrived[start] + 1), self._window.now)
        return {
            "thread": thread,
            "position": position,
            "title": self._title(times, start, stop),
            "round": number,
            "rounds": len(loop.rounds),
            "slowest": durations.slowest,
            "from": window.start,
            "to": window.end,
            "items": list(self._items(thread, times, (start, stop), depth, window)),
        }

    def parts(self) -> dict[str, int]:
        """Splits the time of all threads into parts: the ms spent on work, and on each reason for waiting."""
        parts: Counter[str] = Counter()
        for times in self._recording.threads.values():
            parts.update(self._parts(times, range(len(times))))
        return dict(parts)

    def _folding(self, times: ThreadTimes) -> Folding:
        return Folding(self._recording, times, self._chains)

    def _span(self, times: ThreadTimes) -> tuple[int, int]:
        last = len(times) - 1
        return times.arrived[0], (times.ended[last] if times.states[last] != OPEN else 0) or self._window.now

    def _name(self, times: ThreadTimes) -> str:
        return self._recording.keys[times.nodes[0]][0] if times.nodes[0] >= 0 else ""

    def _items(
        self, thread: int, times: ThreadTimes, positions: tuple[int, int], depth: int, window: Window
    ) -> Iterator[dict[str, Any]]:
        """Yields the steps and loops in a window. Neighbours that are too short to see are one item.

        `depth` is the number of unfolded loops around `positions`.
        """
        shortest = max(1, (window.end - window.start) // _PARTS)
        merged: list[int] = []
        for entry in self._folding(times).entries(*positions, depth):
            if isinstance(entry, Loop):
                yield from self._merged(thread, times, merged)
                if window.has(times.arrived[entry.start], self._folding(times).end_of(entry.start, entry.stop)):
                    yield from self._loop_items(thread, times, entry, depth, window)
                continue
            wait, state = self._waits[times.nodes[entry]], times.states[entry]
            begin, end = times.arrived[entry], times.ended[entry]
            if (not wait and state == DONE) or not window.has(begin, end):
                continue
            if (end or window.now) - begin < shortest and state == DONE:
                if merged and begin - times.ended[merged[-1]] > shortest:
                    yield from self._merged(thread, times, merged)
                merged.append(entry)
                continue
            yield from self._merged(thread, times, merged)
            yield self._step(thread, times, entry)
        yield from self._merged(thread, times, merged)

    def _loop_items(
        self, thread: int, times: ThreadTimes, loop: Loop, depth: int, window: Window
    ) -> Iterator[dict[str, Any]]:
        """Yields one item for a loop; or its steps, if the window has only a few of its rounds."""
        first = max(0, bisect_left(loop.rounds, window.start, key=times.arrived.__getitem__) - 1)
        stop = bisect_right(loop.rounds, window.end, key=times.arrived.__getitem__)
        if stop - first > _UNFOLDED_ROUNDS or stop - first == len(loop.rounds):
            yield self._loop(thread, times, loop)
            return
        positions = loop.rounds[first], loop.rounds[stop] if stop < len(loop.rounds) else loop.stop
        yield from self._items(thread, times, positions, depth + 1, window)

    def _title(self, times: ThreadTimes, start: int, stop: int) -> str:
        """Returns the names of the first steps that do something."""
        nodes = dict.fromkeys(times.nodes[position] for position in range(start, min(stop, start + _TITLE_STEPS)))
        return ", ".join([self.nodes[node]["title"] for node in nodes if self._waits[node]][:_TITLES_MAX])

    def _merged(self, thread: int, times: ThreadTimes, positions: list[int]) -> Iterator[dict[str, Any]]:
        """Yields one item for these steps, and empties the list."""
        if len(positions) == 1:
            yield self._step(thread, times, positions[0])
        elif positions:
            yield {
                "thread": thread,
                "position": positions[0],
                "steps": len(positions),
                "wait": _largest(self._parts(times, positions)),
                "from": times.arrived[positions[0]],
                "to": times.ended[positions[-1]],
                "state": DONE,
            }
        positions.clear()

    def _step(self, thread: int, times: ThreadTimes, position: int) -> dict[str, Any]:
        step = {
            "thread": thread,
            "position": position,
            "node": times.nodes[position],
            "wait": self._waits[times.nodes[position]],
            "from": times.arrived[position],
            "begun": times.begun[position],
            "to": times.ended[position] if times.states[position] != OPEN else 0,
            "state": times.states[position],
        }
        attempts = self._recording.attempts.get((thread, position))
        return step if attempts is None else step | {"attempts": attempts}

    def _loop(self, thread: int, times: ThreadTimes, loop: Loop) -> dict[str, Any]:
        found = self._folding(times).round_times(loop, self._window.now)
        is_open = times.states[loop.stop - 1] == OPEN
        return {
            "thread": thread,
            "position": loop.start,
            "title": self._title(times, loop.start, loop.stop),
            "rounds": len(loop.rounds),
            "median": found.median,
            "longest": found.longest,
            "slowest": found.slowest,
            "failed": found.failed,
            "wait": _largest(self._parts(times, range(loop.start, loop.stop))),
            "from": times.arrived[loop.start],
            "to": 0 if is_open else times.ended[loop.stop - 1],
            "state": OPEN if is_open else FAILED if times.states[loop.stop - 1] == FAILED else DONE,
        }

    def _parts(self, times: ThreadTimes, positions: Iterable[int]) -> Counter[str]:
        """Returns how long steps worked and waited, in ms, by reason."""
        parts: Counter[str] = Counter()
        waits, nodes, arrived, begun, ended = self._waits, times.nodes, times.arrived, times.begun, times.ended
        for position in positions:
            wait = waits[nodes[position]]
            if not wait:
                continue
            end = ended[position] or self._window.now
            taken = begun[position]
            if taken:
                parts["work"] += end - taken
                end = taken
            parts[wait] += max(0, end - arrived[position])
        return parts


def _merge_short_threads(items: list[dict[str, Any]], window: Window) -> list[dict[str, Any]]:
    """Merges neighbours that are too short to see, although they belong to different threads of a lane."""
    shortest = max(1, (window.end - window.start) // _SHARED_PARTS)
    found: list[dict[str, Any]] = []
    is_last_short = False
    for item in items:
        is_short = item["state"] == DONE and not item.get("failed") and item["to"] - item["from"] < shortest
        if is_short and is_last_short and item["from"] - found[-1]["to"] <= shortest:
            last = found[-1]
            merged = {name: last[name] for name in ("thread", "position", "wait", "from", "state")}
            found[-1] = merged | {"to": item["to"], "steps": _steps_of(last) + _steps_of(item)}
        else:
            found.append(item)
        is_last_short = is_short
    return found


def _steps_of(item: dict[str, Any]) -> int:
    """Returns the number of steps in an item; each round of a loop counts as one."""
    return int(item.get("steps") or item.get("rounds") or 1)


def _largest(parts: Counter[str]) -> str:
    """Returns the reason with the largest part. Work counts first among equal ones."""
    return max(parts, key=lambda name: (parts[name], name == "work"), default="work")


def _node(spec: WfSpec, thread: str, name: str, kind: str) -> dict[str, str]:
    threads = spec.thread_specs
    # Reading a missing key of a protobuf map would insert it.
    is_known = thread in threads and name in threads[thread].nodes
    title = title_of(name, kind, threads[thread].nodes[name]) if is_known and not is_python(spec) else None
    title = title or node_title(name, spec.id.name)
    return {"thread": thread, "node": name, "title": title, "kind": kind}
